//! Chooses the proxy of a request.

use std::fmt;

use aedile_engine::value::boolean;
use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use hyper_util::client::proxy::matcher::Matcher;
use percent_encoding::percent_decode_str;
use reqwest::Url;
use reqwest::header::HeaderValue;

use super::access::Origin;

/// In each list, the first variable that is set applies.
const FOR_HTTP: [&str; 4] = ["http_proxy", "HTTP_PROXY", "all_proxy", "ALL_PROXY"];
const FOR_HTTPS: [&str; 4] = ["https_proxy", "HTTPS_PROXY", "all_proxy", "ALL_PROXY"];
const FOR_EXCEPTIONS: [&str; 2] = ["no_proxy", "NO_PROXY"];

/// How plugins reach their origins. By default they connect directly.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct HttpProxy {
    http: Option<Server>,
    https: Option<Server>,
    /// Domains, addresses and networks, or `*`.
    exceptions: Vec<String>,
    /// Why an operator may expect a proxy where there is none.
    hint: Option<String>,
}

impl HttpProxy {
    /// Parses the setting `http-proxy`. `variable` looks one up in the node's environment.
    ///
    /// # Errors
    /// A URL is invalid. The error does not quote it, because it may have a password.
    pub fn new(
        setting: Option<&str>,
        variable: impl Fn(&str) -> Option<String>,
    ) -> Result<Self, String> {
        let first = |names: &[&'static str]| {
            let value = |name| variable(name).filter(|value| !value.trim().is_empty());
            names.iter().find_map(|&name| Some((name, value(name)?)))
        };
        let server = |found: &Option<(&str, String)>| {
            let parse = |(name, url): &(&str, String)| {
                Server::parse(url).map_err(|reason| format!("the variable {name}: {reason}"))
            };
            found.as_ref().map(parse).transpose()
        };
        let (http, https) = (first(&FOR_HTTP), first(&FOR_HTTPS));
        let mut proxy = Self::default();
        match setting.map(str::trim) {
            None => {
                proxy.hint = https.or(http).map(|(name, _)| {
                    format!(
                        "{name} is set, but jobs do not use it; set `http-proxy` to \"env\", or to \
                         \"off\" if they need no proxy"
                    )
                });
            }
            Some(word) if means_no_proxy(word) => {}
            Some(word) if boolean(word).is_ok() => {
                return Err(format!(
                    "`{word}` names no proxy; write its URL, or \"env\""
                ));
            }
            Some(word) if word.eq_ignore_ascii_case("env") => {
                (proxy.http, proxy.https) = (server(&http)?, server(&https)?);
                let listed = first(&FOR_EXCEPTIONS).unwrap_or_default().1;
                proxy.exceptions = exceptions(&listed.replace(char::is_whitespace, ",")).collect();
                let unset = match (http, https) {
                    (Some(_), Some(_)) => None,
                    (None, Some(_)) => Some("HTTP_PROXY is"),
                    (Some(_), None) => Some("HTTPS_PROXY is"),
                    (None, None) => Some("HTTP_PROXY and HTTPS_PROXY are"),
                };
                proxy.hint =
                    unset.map(|names| format!("`http-proxy` is \"env\", but {names} not set"));
            }
            Some(url) => {
                let server = Server::parse(url)?;
                (proxy.http, proxy.https) = (Some(server.clone()), Some(server));
            }
        }
        Ok(proxy)
    }

    /// Adds the setting `http-proxy-except`.
    ///
    /// # Errors
    /// An entry could match no host.
    pub fn except(&mut self, list: &str) -> Result<(), String> {
        for entry in exceptions(list) {
            if !is_exception(&entry) {
                return Err(
                    "expected domains, addresses or networks without a scheme or port, such as \
                     example.com,10.0.0.0/8"
                        .to_owned(),
                );
            }
            self.exceptions.push(entry);
        }
        Ok(())
    }

    /// The proxy for an origin, unless requests go directly.
    pub(super) fn server(&self, origin: &Origin) -> Option<&Server> {
        self.for_scheme(origin)
            .filter(|_| !self.is_excepted(origin))
    }

    /// What an operator should know if the origin cannot be reached directly.
    pub(super) fn hint(&self, origin: &Origin) -> Option<&str> {
        let hint = self.hint.as_deref()?;
        (self.for_scheme(origin).is_none() && !self.is_excepted(origin)).then_some(hint)
    }

    /// The text to mask in responses, because a proxy's error page can quote the request.
    pub(super) fn logins(&self) -> Vec<Vec<u8>> {
        let servers = self.http.iter().chain(&self.https);
        servers.filter_map(|server| server.login.clone()).collect()
    }

    fn for_scheme(&self, origin: &Origin) -> Option<&Server> {
        if origin.tls { &self.https } else { &self.http }.as_ref()
    }

    fn is_excepted(&self, origin: &Origin) -> bool {
        // The matcher does not apply `*` to addresses.
        let is_everything = self.exceptions.iter().any(|entry| entry == "*");
        let matcher = Matcher::builder().all("http://any");
        let matcher = matcher.no(self.exceptions.join(",")).build_lossy();
        let uri = origin.to_string().parse();
        is_everything || uri.is_ok_and(|uri| matcher.intercept(&uri).is_none())
    }
}

/// Has no login.
impl fmt::Display for HttpProxy {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let name = |server: &Option<Server>| {
            (server.as_ref()).map_or("none".to_owned(), |server| server.origin.to_string())
        };
        match (name(&self.https), name(&self.http)) {
            (https, http) if https == http => f.write_str(&https),
            (https, http) => write!(f, "{https} for HTTPS, and {http} for HTTP"),
        }
    }
}

/// `*.example.com`, `.example.com` and `example.com` all cover that domain and those below it.
fn exceptions(list: &str) -> impl Iterator<Item = String> {
    list.split(',')
        .map(str::trim)
        .map(|entry| entry.strip_prefix("*.").unwrap_or(entry))
        .map(|entry| entry.trim_matches(['.', '[', ']']).to_owned())
        .filter(|entry| !entry.is_empty())
}

fn is_exception(entry: &str) -> bool {
    let is_address = |text: &str| text.parse::<std::net::IpAddr>().is_ok();
    let is_in_name = |c: char| c.is_ascii_alphanumeric() || ".-_".contains(c);
    match entry.split_once('/') {
        Some((address, bits)) => is_address(address) && bits.parse::<u8>().is_ok(),
        None => entry == "*" || is_address(entry) || entry.chars().all(is_in_name),
    }
}

/// A proxy. Neither `Debug` nor its origin shows the login.
#[derive(Clone, PartialEq, Eq)]
pub(super) struct Server {
    pub(super) origin: Origin,
    pub(super) url: Url,
    /// `USER:PASSWORD`.
    login: Option<Vec<u8>>,
}

/// As a URL, each of these words would be a host.
fn means_no_proxy(word: &str) -> bool {
    let others = ["none", "direct", "disable", "disabled", "never", "null"];
    boolean(word) == Ok(false) || others.iter().any(|other| word.eq_ignore_ascii_case(other))
}

impl Server {
    fn parse(text: &str) -> Result<Self, String> {
        let text = text.trim();
        let (scheme, rest) = text.split_once("://").unwrap_or(("http", text));
        // A URL parser would take a password with `/` or `#` for the host, which messages show.
        let (login, address) = rest.rsplit_once('@').unwrap_or(("", rest));
        let (origin, url) = Origin::parse(&format!("{scheme}://{address}"))
            .ok_or("expected a URL such as http://USER:PASSWORD@proxy.example.com:3128")?;
        let colon = if login.contains(':') { "" } else { ":" };
        let login =
            (!login.is_empty()).then(|| percent_decode_str(login).chain(colon.bytes()).collect());
        Ok(Self { origin, url, login })
    }

    /// For the error of a request. Some proxies answer a wrong login with another status than 407.
    pub(super) fn note(&self) -> String {
        let origin = &self.origin;
        format!("through the proxy {origin}; check it, its login and its rules")
    }

    pub(super) fn for_client(&self) -> reqwest::Result<reqwest::Proxy> {
        let proxy = reqwest::Proxy::all(self.url.clone())?;
        let Some(login) = &self.login else {
            return Ok(proxy);
        };
        let value = format!("Basic {}", BASE64_STANDARD.encode(login));
        let mut value = HeaderValue::try_from(value).expect("Base64 is valid in a header");
        value.set_sensitive(true);
        Ok(proxy.custom_http_auth(value))
    }
}

impl fmt::Debug for Server {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.origin)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn proxy(setting: Option<&str>, variables: &[(&str, &str)]) -> Result<HttpProxy, String> {
        HttpProxy::new(setting, |name| {
            let found = variables.iter().find(|(own, _)| *own == name);
            found.map(|(_, value)| (*value).to_owned())
        })
    }

    /// The proxy's host, `hint` or `direct`.
    fn route(proxy: &HttpProxy, url: &str) -> String {
        let (origin, _) = Origin::parse(url).unwrap();
        match (proxy.server(&origin), proxy.hint(&origin)) {
            (Some(server), _) => server.origin.host.clone(),
            (None, Some(_)) => "hint".to_owned(),
            (None, None) => "direct".to_owned(),
        }
    }

    #[test]
    fn variables_apply_only_with_env() {
        let https = [("HTTPS_PROXY", "s:3128"), ("http_proxy", " ")];
        let all = [("ALL_PROXY", "http://a"), ("https_proxy", "http://s")];
        let none = [("ALL_PROXY", "http://a"), ("NO_PROXY", "x:80, y *")];
        for (setting, variables, expected) in [
            (None, &[][..], ["direct", "direct"]),
            (None, &https, ["hint", "hint"]),
            (Some("off"), &https, ["direct", "direct"]),
            (Some("false"), &https, ["direct", "direct"]),
            (Some("No"), &https, ["direct", "direct"]),
            (Some("none"), &https, ["direct", "direct"]),
            (Some("env"), &[], ["hint", "hint"]),
            (Some("env"), &https, ["hint", "s"]),
            (Some(" ENV"), &all, ["a", "s"]),
            (Some("env"), &none, ["direct", "direct"]),
            (Some("HTTP://P:3128/"), &none, ["p", "p"]),
        ] {
            let proxy = proxy(setting, variables).unwrap();
            let routes = ["http://10.0.0.1", "https://x"].map(|url| route(&proxy, url));
            assert_eq!(routes, expected, "{setting:?} {variables:?}");
        }
    }

    #[test]
    fn exceptions_cover_subdomains_and_networks() {
        let mut proxy = proxy(Some("p:3128"), &[]).unwrap();
        proxy.except("*.Corp, a.example.,10.0.0.0/8,[::1]").unwrap();
        for host in ["corp", "x.y.corp.", "b.a.example", "10.1.2.3:8080", "[::1]"] {
            assert_eq!(route(&proxy, &format!("https://{host}")), "direct");
        }
        for host in ["notcorp", "example", "11.0.0.1", "localhost"] {
            assert_eq!(route(&proxy, &format!("https://{host}")), "p");
        }
        for entry in [
            "https://a.example",
            "a.example:443",
            "10.*",
            "10.0.0.0/x",
            "a b",
        ] {
            proxy.except(entry).expect_err(entry);
        }
    }

    #[test]
    fn a_password_is_taken_as_typed_and_never_shown() {
        for (typed, meant) in [
            ("s3cret", "s3cret"),
            ("1/s3cret#?@:", "1/s3cret#?@:"),
            ("s3cret%40%", "s3cret@%"),
        ] {
            let parsed = proxy(Some(&format!("http://me:{typed}@p:3128")), &[]).unwrap();
            assert_eq!(route(&parsed, "https://x"), "p");
            assert_eq!(parsed.logins()[0], format!("me:{meant}").as_bytes());
            assert!(!format!("{parsed:?}").contains("s3cret"));
        }
        for url in [
            "socks5://me:s3cret@p",
            "me:s3cret",
            "p/s3cret",
            "me:s3cret@",
        ] {
            assert!(!proxy(Some(url), &[]).unwrap_err().contains("s3cret"));
            let error = proxy(Some("env"), &[("HTTPS_PROXY", url)]).unwrap_err();
            assert!(error.contains("HTTPS_PROXY") && !error.contains("s3cret"));
        }
    }
}
