//! How a stream is addressed in PicoMQ's HTTP API.

use aedile_state::{Registry, State, StreamId};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_decode_str, utf8_percent_encode};
use reqwest::Url;

/// Kafka's limit for the name of a topic.
const MAX_NEW_NAME: usize = 249;
const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC
    .remove(b'/')
    .remove(b'-')
    .remove(b'.')
    .remove(b'_')
    .remove(b'~')
    .remove(b':')
    .remove(b'@')
    .remove(b'=')
    .remove(b'+')
    .remove(b',');

/// A stream's name and, for a topic, its partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Route {
    path: String,
    partition: Option<u32>,
}

impl Route {
    /// The route by this name, if the name leads to this stream in `state`.
    pub fn of(state: &State, name: &str, stream: StreamId) -> Result<Self, String> {
        let partition = Registry::partition(state, name, stream)
            .ok_or_else(|| format!("the name {name:?} does not lead to stream {stream}"))?;
        let path = path_of(state, name)?;
        Ok(Self { path, partition })
    }

    /// The route for creating a stream. Its name must mean the same to every PicoMQ version.
    pub fn new_stream(name: &str) -> Result<Self, String> {
        let path = name.strip_prefix('/').unwrap_or(name);
        if !is_normalized(path) || encode(path) != path || path.len() > MAX_NEW_NAME {
            return Err(format!(
                "{name:?} is not a valid name for a new stream: use up to {MAX_NEW_NAME} letters, digits \
                 and `/-._~:@=+,`, without a leading `_` or an empty, `.` or `..` segment"
            ));
        }
        Ok(Self {
            path: path.to_owned(),
            partition: None,
        })
    }

    /// A name that no cluster has yet, given a random `nonce`.
    pub fn probe(nonce: [u8; 16]) -> Self {
        Self {
            path: format!("aedile-probe-{:032x}", u128::from_be_bytes(nonce)),
            partition: None,
        }
    }

    /// The name without its leading slash.
    pub fn name(&self) -> &str {
        &self.path
    }

    /// The partition, if the name is a topic's.
    pub fn partition(&self) -> Option<u32> {
        self.partition
    }

    pub(super) fn url(&self, node: &Url) -> Url {
        let mut url = node.clone();
        url.set_path(&format!(
            "{}/{}",
            node.path().trim_end_matches('/'),
            self.path
        ));
        url.set_query(
            self.partition
                .map(|index| format!("partition={index}"))
                .as_deref(),
        );
        url
    }
}

fn encode(name: &str) -> String {
    utf8_percent_encode(name, ESCAPED).to_string()
}

/// The path that selects a registered name and can select no other.
///
/// Older PicoMQ versions store a path with its percent escapes, and those with topics decode it. If
/// that rule is wrong for a node, the request finds nothing.
fn path_of(state: &State, name: &str) -> Result<String, String> {
    let is_topic = state.kv_get(name).is_none();
    let mut stored = name.strip_prefix('/').unwrap_or(name).to_owned();
    if is_topic && !is_normalized(&stored) {
        // A topic such as `a..b` has an empty segment only when it is spelled with slashes.
        stored = stored.replace('/', ".");
    }
    let is_path = stored
        .chars()
        .all(|c| c.is_ascii_graphic() && !"\"#<>?\\^`{|}".contains(c));
    let path = if is_path && !is_topic {
        stored.clone()
    } else {
        encode(&stored)
    };
    let decoded = percent_decode_str(&path).decode_utf8_lossy();
    let is_other = |reading: &str| reading != stored && Registry::contains(state, reading);
    if !is_normalized(&decoded) || is_other(&decoded) || is_other(&path) {
        return Err(format!("the name {name:?} cannot be sent safely in a URL"));
    }
    Ok(path)
}

/// Clients and proxies normalise segments, and `/_…` is for control routes. Either could select
/// another target.
fn is_normalized(path: &str) -> bool {
    !path.starts_with('_')
        && path
            .split('/')
            .all(|segment| !matches!(segment, "" | "." | ".."))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_new_name_that_a_url_would_change_is_refused() {
        assert!(Route::new_stream("/logs/api-1.eu_west").is_ok());
        for name in [
            "",
            "a/../b",
            "a//b",
            "a/",
            "a%2Fb",
            "a b",
            "a?b",
            "a#b",
            "a\\b",
            "é",
            "_groups/a",
        ] {
            assert!(Route::new_stream(name).is_err(), "{name}");
        }
    }

    #[test]
    fn a_name_is_escaped_as_its_server_expects_unless_that_is_ambiguous() {
        for (keys, name, expected) in [
            (&["/a%20b"][..], "/a%20b", Some("a%20b")),
            (&["/a(1)"], "/a(1)", Some("a(1)")),
            (&["topic/a%20b"], "/a%20b", Some("a%2520b")),
            (&["topic/é ?#"], "/é ?#", Some("%C3%A9%20%3F%23")),
            (&["topic/a..b"], "/a//b", Some("a..b")),
            (&["/a%2Fb", "/a/b"], "/a%2Fb", None),
            (&["/a/%2e%2e/b"], "/a/%2e%2e/b", None),
            (&["/%5Fsys"], "/%5Fsys", None),
            (&["/a//b"], "/a//b", None),
        ] {
            let mut state = State::new();
            for &key in keys {
                let put = aedile_state::Command::PutKv {
                    key: key.to_owned(),
                    value: vec![1],
                };
                state.apply(&put).expect("a key");
            }
            assert_eq!(path_of(&state, name).ok().as_deref(), expected, "{name}");
        }
    }

    #[test]
    fn the_path_of_a_node_behind_a_gateway_is_kept() {
        let route = Route {
            path: "a/b".to_owned(),
            partition: Some(1),
        };
        for (node, expected) in [
            ("http://pico", "http://pico/a/b?partition=1"),
            ("https://gateway/one", "https://gateway/one/a/b?partition=1"),
            (
                "https://gateway/one/",
                "https://gateway/one/a/b?partition=1",
            ),
        ] {
            assert_eq!(route.url(&node.parse().expect("a URL")).as_str(), expected);
        }
    }
}
