//! How a stream is addressed in PicoMQ's HTTP API.

use aedile_state::{Registry, State, StreamId};
use reqwest::Url;

/// A stream's name and, for a topic, its partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Route {
    path: String,
    partition: Option<u32>,
}

impl Route {
    /// The route by this name, if the name leads to this stream in `state`.
    pub(crate) fn of(state: &State, name: &str, stream: StreamId) -> Result<Self, String> {
        let partition = Registry::partition(state, name, stream)
            .ok_or_else(|| format!("the name {name:?} does not lead to stream {stream}"))?;
        let mut path = name.strip_prefix('/').unwrap_or(name).to_owned();
        if partition.is_some() && !is_unambiguous(&path) {
            // A topic such as `a..b` has an empty segment only when it is spelled with slashes.
            path = path.replace('/', ".");
        }
        if !is_unambiguous(&path) {
            return Err(format!(
                "the name {name:?} of stream {stream} cannot be sent safely in a URL"
            ));
        }
        Ok(Self { path, partition })
    }

    /// A name that no cluster has yet, given a random `nonce`.
    pub(crate) fn probe(nonce: [u8; 16]) -> Self {
        Self {
            path: format!("aedile-probe-{:032x}", u128::from_be_bytes(nonce)),
            partition: None,
        }
    }

    /// The name without its leading slash.
    pub(crate) fn name(&self) -> &str {
        &self.path
    }

    /// The partition, if the name is a topic's.
    pub(crate) fn partition(&self) -> Option<u32> {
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

/// Some PicoMQ versions percent-decode the path and others do not, clients and proxies
/// normalise segments, and `/_…` is for control routes. Each could select another target.
fn is_unambiguous(path: &str) -> bool {
    !path.starts_with('_')
        && path
            .split('/')
            .all(|segment| !matches!(segment, "" | "." | ".."))
        && path
            .chars()
            .all(|c| c.is_ascii_alphanumeric() || "/-._~:@=+,".contains(c))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_that_a_url_would_change_is_refused() {
        assert!(is_unambiguous("logs/api-1.eu_west"));
        for path in [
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
            assert!(!is_unambiguous(path), "{path}");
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
