//! PostgreSQL's URLs and connections, as libpq understands them.

mod driver;
pub(crate) mod locate;
pub(crate) mod login;
mod pgpass;
pub(crate) mod route;
pub(crate) mod security;
pub(crate) mod server;

use std::fmt;
use std::sync::{Arc, OnceLock};

use self::security::Security;
use self::server::PostgresServer;
use crate::parameters::{self, Query};
use crate::{DatabaseUrl, UrlError, login_file, mask};

/// A parsed PostgreSQL URL. Clones share the choice of schema.
#[derive(Clone)]
pub struct PostgresUrl(pub(crate) Arc<Parsed>);

pub(crate) struct Parsed {
    pub(crate) text: String,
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
    let mut named = query
        .0
        .iter()
        .filter(|(key, _)| parameters::SCHEMA.contains(&key.as_str()));
    let (key, path) = named
        .next_back()
        .filter(|(_, path)| !overridden && !path.is_empty())?;
    // Prisma's `schema` is an exact name, but the server folds the letters of a search path.
    let is_name = key == "schema" && !path.contains(['"', ',']);
    if is_name && path.contains(|c: char| c.is_ascii_uppercase()) {
        return Some(format!("\"{path}\",{path}"));
    }
    Some(path.clone())
}

/// The first schema that the URL or `PGOPTIONS` names. The log may be found in another.
pub fn named_schema(url: &PostgresUrl) -> Option<String> {
    let path = url.0.search_path.clone().or_else(|| {
        let options = url.servers().ok()?.pop()?.options()?;
        let (_, path) = options.rsplit_once("search_path=")?;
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
    !parameters::is_ignored(key)
        || (key == "target_session_attrs" && matches!(value, "any" | "primary" | "read-write"))
}

fn tls_advice(value: &str) -> &'static str {
    if parameters::means_no(value) {
        "write sslmode=verify-full to verify the server, sslmode=require only to encrypt, or \
         sslmode=disable for no TLS"
    } else {
        "write sslmode=verify-full, with sslrootcert=FILE or sslrootcert=system"
    }
}

impl PostgresUrl {
    pub(crate) fn parse(text: &str) -> Result<Self, UrlError> {
        let (_, query) = Query::split(text);
        let known: Vec<_> = parameters::of_postgres().collect();
        query.refuse_unknown_tls(text, &known, tls_advice)?;
        servers(text)?;
        let mut warnings = query.ignored(text, is_used);
        warnings.dedup();
        Ok(Self(Arc::new(Parsed {
            text: text.to_owned(),
            search_path: search_path(&query),
            sets_search_path: OnceLock::new(),
            warnings,
        })))
    }

    /// The current settings for each host. The files with the login may have changed since the last call.
    pub(crate) fn servers(&self) -> Result<Vec<PostgresServer>, sqlx::Error> {
        let read = |text| servers(text).map_err(|error| sqlx::Error::Configuration(error.into()));
        let mut found = read(&self.0.text)?;
        if let Some(DatabaseUrl::Postgres(current)) = &login_file::current(&self.0.text) {
            for (server, current) in found.iter_mut().zip(read(&current.0.text)?) {
                // The database is named after the user by default, and must stay the same.
                if server.user != current.user {
                    server.database.get_or_insert_with(|| server.user.clone());
                }
                (server.user, server.password) = (current.user, current.password);
                server.security = current.security;
            }
        }
        Ok(found)
    }

    /// Where the URL does less than it would in libpq, and what to do about it.
    pub fn warnings(&self) -> &[String] {
        &self.0.warnings
    }
}

/// Expands comma-separated hosts and ports.
fn servers(url: &str) -> Result<Vec<PostgresServer>, UrlError> {
    const LISTS: [&str; 3] = ["host", "hostaddr", "port"];
    let (base, query) = Query::split(url);
    let rest = base.split_once("://").map_or(base, |(_, rest)| rest);
    let (authority, path) = rest.split_at(rest.find('/').unwrap_or(rest.len()));
    let (login, hosts) = authority.split_at(authority.rfind('@').map_or(0, |at| at + 1));
    let lists = LISTS
        .iter()
        .filter_map(|key| query.get(&[key]))
        .chain([hosts]);
    let count = lists.fold(1, |count, list| count.max(list.split(',').count()));
    let security = Security::of(&query)?;
    (0..count)
        .map(|index| {
            let mut parameters = Vec::new();
            for (key, value) in &query.0 {
                if LISTS.contains(&key.as_str()) {
                    parameters.push((key.as_str(), item(value, index, count)?));
                } else {
                    parameters.push((key, value));
                }
            }
            let host = item(hosts, index, count)?;
            PostgresServer::read((login, host, path), &parameters, security.clone())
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
            let servers = parsed.servers().unwrap();
            let hosts = servers.iter().map(|server| (&*server.host, server.port));
            assert!(hosts.eq(expected), "{url}");
        }
        for url in ["postgres://a,b,c/d?port=1,2", "postgres://a,/d"] {
            assert!(PostgresUrl::parse(url).is_err(), "{url}");
        }
    }

    #[test]
    fn a_login_needs_no_host() {
        let url = "postgresql://a%2Cb:p%40@:7/d?host=/run/pg&sslmode=require&options[x]=a b";
        let server = PostgresUrl::parse(url)
            .unwrap()
            .servers()
            .unwrap()
            .remove(0);
        assert_eq!(server.password.as_deref(), Some("p@"));
        assert_eq!(server.socket(), Some("/run/pg".as_ref()));
        let driver = server.driver_options().unwrap();
        assert_eq!(
            (
                driver.get_username(),
                driver.get_port(),
                driver.get_database()
            ),
            ("a,b", 7, Some("d"))
        );
        assert_eq!(driver.get_options(), Some(r"-c x=a\ b"));
        assert_eq!(server.options().as_deref(), driver.get_options());
    }

    #[test]
    fn a_plus_in_a_login_is_no_space() {
        for text in [
            "postgres://h/d?user=a+b&password=c+d%20e&options=-c+x%3D1",
            "host=h user=a+b password='c+d e' options='-c x=1'",
        ] {
            let Ok(DatabaseUrl::Postgres(url)) = text.parse() else {
                panic!("{text}");
            };
            let server = url.servers().unwrap().remove(0);
            assert_eq!(server.options().as_deref(), Some("-c x=1"));
            assert_eq!(
                (&*server.user, server.password.as_deref()),
                ("a+b", Some("c+d e"))
            );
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
