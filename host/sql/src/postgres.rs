//! PostgreSQL URLs, including the libpq features that the driver lacks.

use std::fmt;
use std::sync::{Arc, OnceLock};

use sqlx::ConnectOptions as _;
use sqlx::postgres::PgConnectOptions;
use url::form_urlencoded;

use crate::parameters::{self, Query};
use crate::{UrlError, mask, tls};

/// A parsed PostgreSQL URL. Clones share the choice of schema.
#[derive(Clone)]
pub struct PostgresUrl(pub(crate) Arc<Parsed>);

pub(crate) struct Parsed {
    pub(crate) text: String,
    /// The driver's URL for each host, in the order given.
    urls: Vec<String>,
    query: Query,
    pub(crate) search_path: Option<String>,
    /// Whether connections set `search_path`. Decided on first contact.
    pub(crate) sets_search_path: OnceLock<bool>,
    warnings: Vec<String>,
}

/// The schema parameter, unless `options` sets the search path, which takes precedence.
fn search_path(query: &Query) -> Option<String> {
    let overridden = query.0.iter().any(|(key, value)| {
        key == "options[search_path]" || (key == "options" && value.contains("search_path"))
    });
    query
        .get(parameters::SCHEMA)
        .filter(|path| !overridden && !path.is_empty())
        .map(str::to_owned)
}

/// The first schema that the URL or `PGOPTIONS` names. The log may be found in another.
pub fn named_schema(url: &PostgresUrl) -> Option<String> {
    let path = url.0.search_path.clone().or_else(|| {
        let host = url.hosts().ok()?.pop()?;
        let (_, path) = host.get_options()?.rsplit_once("search_path=")?;
        Some(path.to_owned())
    })?;
    match path.trim_start().strip_prefix('"') {
        Some(quoted) => quoted.split('"').next().map(str::to_owned),
        None => path
            .trim_start()
            .split([',', ' '])
            .next()
            .map(str::to_ascii_lowercase),
    }
}

fn is_used(key: &str, value: &str) -> bool {
    parameters::is_for_driver(key)
        || parameters::SCHEMA.contains(&key)
        || (key == "target_session_attrs" && matches!(value, "any" | "primary" | "read-write"))
}

impl PostgresUrl {
    pub(crate) fn parse(text: &str) -> Result<Self, UrlError> {
        let (base, query) = Query::split(text);
        let mut warnings = query.ignored(text, is_used, tls::POSTGRES_ADVICE);
        warnings.extend(tls::ignored_variables());
        let urls = single_host_urls(base, &query)?;
        for url in &urls {
            let (_, warning) = tls::configure(url.parse()?, &query)?;
            warnings.extend(warning.map(str::to_owned));
        }
        warnings.dedup();
        Ok(Self(Arc::new(Parsed {
            text: text.to_owned(),
            urls,
            search_path: search_path(&query),
            query,
            sets_search_path: OnceLock::new(),
            warnings,
        })))
    }

    /// New driver options for each host. The driver reads the password file once for each set
    /// of options and caches the client certificate in it, so reusing one would miss a rotation.
    pub(crate) fn hosts(&self) -> Result<Vec<PgConnectOptions>, sqlx::Error> {
        let options = |url: &String| {
            let (options, _) = tls::configure(url.parse()?, &self.0.query)
                .map_err(|error| sqlx::Error::Configuration(error.into()))?;
            // The driver would log slow statements, and their text contains rows.
            let options = options.disable_statement_logging();
            // Poolers may reject this startup parameter, and no query uses floats.
            Ok(options.extra_float_digits(None))
        };
        self.0.urls.iter().map(options).collect()
    }

    /// Where the URL does less than it would in libpq, and what to do about it.
    pub fn warnings(&self) -> &[String] {
        &self.0.warnings
    }
}

/// Expand comma-separated hosts and ports into one URL per host, for the driver.
fn single_host_urls(base: &str, query: &Query) -> Result<Vec<String>, UrlError> {
    const LISTS: [&str; 3] = ["host", "hostaddr", "port"];
    let rest = base.split_once("://").map_or(base, |(_, rest)| rest);
    let (authority, path) = rest.split_at(rest.find('/').unwrap_or(rest.len()));
    let (login, hosts) = authority.split_at(authority.rfind('@').map_or(0, |at| at + 1));
    let lists = LISTS
        .iter()
        .filter_map(|key| query.get(&[key]))
        .chain([hosts]);
    let count = lists.fold(1, |count, list| count.max(list.split(',').count()));
    (0..count)
        .map(|index| {
            let mut encoded = form_urlencoded::Serializer::new(String::new());
            for (key, value) in &query.0 {
                if LISTS.contains(&key.as_str()) {
                    encoded.append_pair(key, item(value, index, count)?);
                } else if parameters::is_for_driver(key) {
                    encoded.append_pair(key, value);
                }
            }
            let host = item(hosts, index, count)?;
            Ok(format!(
                "postgres://{login}{host}{path}?{}",
                encoded.finish()
            ))
        })
        .collect()
}

/// The entry for one of `count` hosts. A single entry applies to all.
fn item(list: &str, index: usize, count: usize) -> Result<&str, UrlError> {
    let items: Vec<&str> = list.split(',').collect();
    match items[..] {
        [only] => Ok(only),
        _ if items.len() == count && !items.contains(&"") => Ok(items[index]),
        _ => Err(UrlError::Form(
            "give one port, or one for each host, and leave no entry empty",
        )),
    }
}

impl fmt::Debug for PostgresUrl {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&mask(&self.0.text))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn host_lists_are_expanded() {
        for (url, expected) in [
            ("postgres://u:p,q@a:1,[::1]:2/d", [("a", 1), ("[::1]", 2)]),
            ("postgres:///d?host=a,b&port=1,2", [("a", 1), ("b", 2)]),
            ("postgres://a,b/d?port=7", [("a", 7), ("b", 7)]),
        ] {
            let parsed = PostgresUrl::parse(url).unwrap();
            let hosts = parsed.hosts().unwrap();
            let hosts = hosts.iter().map(|host| (host.get_host(), host.get_port()));
            assert!(hosts.eq(expected), "{url}");
        }
        for url in ["postgres://a,b,c/d?port=1,2", "postgres://a,/d"] {
            assert!(PostgresUrl::parse(url).is_err(), "{url}");
        }
    }

    /// The benchmarks rely on this to stay out of the cluster's schema.
    #[test]
    fn options_override_the_schema_parameter() {
        let parsed =
            PostgresUrl::parse("postgres://h/d?search_path=pico&options[search_path]=bench")
                .unwrap();
        assert_eq!(parsed.0.search_path, None);
    }
}
