//! The origins that each plugin may call.

use std::collections::BTreeSet;
use std::fmt;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex, PoisonError};

use aedile_clock::SharedClock;
use aedile_control::RuntimeError;
use aedile_control::model::error::chain;
use aedile_control::node::pattern::JobPattern;
use reqwest::{Client, Url};
use tower::util::MapFutureLayer;

use super::proxy::{HttpProxy, Server};
use super::secret::{Secret, Secrets};
use crate::secret_source::READ_TIMEOUT;
use crate::secrets::SecretValue;

/// The origins that each plugin may call, with their secret headers. The default lists none.
#[derive(Clone, Debug, Default)]
pub struct HttpAccess {
    policy: Policy,
    /// What a reload has put in its place. Clones share it.
    reloaded: Arc<Mutex<Option<Policy>>>,
    pub(super) admin: Option<SocketAddr>,
}

/// What a reload replaces.
#[derive(Clone, Debug, Default)]
pub(super) struct Policy {
    pub(super) rules: Vec<Arc<Rule>>,
    pub(super) proxy: Arc<HttpProxy>,
}

/// Sets the proxy for all origins.
pub fn set_http_proxy(access: &mut HttpAccess, proxy: HttpProxy) {
    access.policy.proxy = Arc::new(proxy);
}

impl HttpAccess {
    /// Adds an entry of the form `PLUGIN=ORIGIN [HEADER=file:PATH | HEADER=env:VARIABLE]...`.
    /// `@url` in place of a header names a secret URL. The secrets are read for each request, not here.
    ///
    /// `PLUGIN` may be `NAME.*` for a module's instances. An instance's own entry for the origin takes
    /// precedence, and inherits no secret.
    ///
    /// # Errors
    /// The entry is malformed or repeats an earlier one. The error does not quote the entry,
    /// which may contain a secret by mistake.
    pub fn allow(&mut self, entry: &str) -> Result<(), RuntimeError> {
        let rules = &mut self.policy.rules;
        let invalid = |reason: &str| RuntimeError::Option {
            option: "http-allow",
            reason: format!("entry {}: {reason}", rules.len() + 1),
        };
        let rule = Rule::parse(entry).map_err(invalid)?;
        if rules
            .iter()
            .any(|other| other.plugin == rule.plugin && other.origin == rule.origin)
        {
            return Err(invalid(
                "the origin is already listed for this job; put all its headers in one entry",
            ));
        }
        rules.push(Arc::new(rule));
        Ok(())
    }

    /// Sets the address of this node's admin listener, which no plugin may call.
    pub fn protect_admin(&mut self, address: SocketAddr) {
        self.admin = Some(address);
    }

    /// Replaces the origins with those of `new`, also in every clone that a running node has.
    /// Requests in flight keep the old ones.
    pub fn reload(&self, new: &Self) {
        let policy = new.policy();
        *self.reloaded.lock().unwrap_or_else(PoisonError::into_inner) = Some(policy);
    }

    /// The plugins that have an origin.
    pub fn plugins(&self) -> BTreeSet<JobPattern> {
        let rules = self.policy().rules;
        rules.iter().map(|rule| rule.plugin.clone()).collect()
    }

    /// The current secrets of the plugin's origins, to mask them in its text. One that cannot be
    /// read is left out: no request can send it either.
    pub async fn secrets_of(&self, plugin: &str, clock: &SharedClock) -> Vec<SecretValue> {
        let mut rules = self.policy().rules;
        rules.retain(|rule| rule.plugin.matches(plugin) && !rule.secrets.is_empty());
        if rules.is_empty() {
            return Vec::new();
        }
        let read = clock.workers().run(move || {
            let mut values = Vec::new();
            for secrets in rules
                .iter()
                .flat_map(|rule| Secrets::read(&rule.secrets, &rule.origin))
            {
                let parts = secrets.parts().into_iter().map(String::from_utf8_lossy);
                values.extend(parts.map(|part| SecretValue(part.into_owned())));
            }
            values
        });
        let read = clock.timeout(READ_TIMEOUT, read).await;
        read.ok().and_then(Result::ok).unwrap_or_default()
    }

    pub(super) fn policy(&self) -> Policy {
        let reloaded = self.reloaded.lock().unwrap_or_else(PoisonError::into_inner);
        reloaded.as_ref().unwrap_or(&self.policy).clone()
    }
}

/// Where a client connects.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Route {
    pub(super) proxy: Option<Server>,
    /// Those of the proxy, or else of the origin.
    pub(super) addresses: Vec<SocketAddr>,
}

/// The access of one plugin, or of a module's instances, to one origin.
#[derive(Debug)]
pub(super) struct Rule {
    pub(super) plugin: JobPattern,
    pub(super) origin: Origin,
    /// The origin as listed. Its trailing dot, if any, turns off DNS search domains.
    pub(super) listed: Url,
    pub(super) secrets: Vec<Secret>,
    /// The latest client and its route. Building one reads the system's certificates.
    client: Mutex<Option<(Route, Client)>>,
}

impl Rule {
    pub(super) fn covers(&self, plugin: &str, origin: &Origin) -> bool {
        self.plugin.matches(plugin) && self.origin == *origin
    }

    fn parse(entry: &str) -> Result<Self, &'static str> {
        let mut words = entry.split_whitespace();
        let (plugin, origin) = words
            .next()
            .and_then(|word| word.split_once('='))
            .and_then(|(plugin, origin)| Some((JobPattern::parse(plugin)?, origin)))
            .ok_or("expected PLUGIN=ORIGIN, such as http.*=https://hooks.example.com")?;
        let (origin, listed) = Origin::parse(origin).ok_or(
            "expected http://HOST[:PORT] or https://HOST[:PORT] as the origin, with no path, \
                 query, login or wildcard",
        )?;
        let mut secrets: Vec<Secret> = Vec::new();
        for word in words {
            let secret = Secret::parse(word)?;
            if secrets.iter().any(|other| other.header == secret.header) {
                return Err("a header is given twice");
            }
            secrets.push(secret);
        }
        Ok(Self {
            plugin,
            origin,
            listed,
            secrets,
            client: Mutex::default(),
        })
    }

    /// A client that connects only to the route's addresses, so that DNS cannot change the
    /// destination after it was checked. Blocks.
    pub(super) fn client(&self, route: Route) -> Result<Client, String> {
        let mut cached = self.client.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some((_, client)) = cached.as_ref().filter(|(known, _)| *known == route) {
            return Ok(client.clone());
        }
        let proxy = route.proxy.as_ref();
        let peer = proxy.map_or(&self.origin, |proxy| &proxy.origin);
        let mut builder = super::direct_client()
            .resolve_to_addrs(&peer.host, &route.addresses)
            .user_agent(concat!("aedile/", env!("CARGO_PKG_VERSION")))
            .connector_layer(MapFutureLayer::new(super::delivery::connect))
            // Without retries, a connection that the server has closed would fail a request.
            .pool_max_idle_per_host(0);
        if let Some(proxy) = proxy {
            builder = builder.proxy(proxy.for_client().map_err(|error| chain(&error))?);
        }
        if !self.origin.tls && !peer.tls {
            // Plain HTTP must work on a machine without root certificates.
            builder = builder.tls_certs_only([]);
        }
        let client = builder.build().map_err(|error| chain(&error))?;
        *cached = Some((route, client.clone()));
        Ok(client)
    }
}

/// A normalised scheme, host and port. Messages show no other part of a URL, because the
/// path or query of a webhook is often its credential.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Origin {
    pub(super) tls: bool,
    pub(super) host: String,
    pub(super) port: u16,
}

impl Origin {
    /// Returns `None` for a text with a path, a query, a login or a wildcard.
    pub(super) fn parse(text: &str) -> Option<(Self, Url)> {
        let url = Url::parse(text).ok()?;
        let is_bare = url.as_str() == format!("{}/", url.origin().ascii_serialization());
        let origin = Self::of(&url).filter(|origin| is_bare && !origin.host.contains('*'))?;
        Some((origin, url))
    }

    /// Returns `None` unless the URL is `http` or `https`.
    pub(super) fn of(url: &Url) -> Option<Self> {
        let tls = match url.scheme() {
            "http" => false,
            "https" => true,
            _ => return None,
        };
        // The parser has normalised case, international names and the notations of addresses.
        let host = url.host_str()?;
        Some(Self {
            tls,
            host: host.strip_suffix('.').unwrap_or(host).to_owned(),
            port: url.port_or_known_default()?,
        })
    }
}

impl fmt::Display for Origin {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (scheme, default_port) = if self.tls {
            ("https", 443)
        } else {
            ("http", 80)
        };
        write!(f, "{scheme}://{}", self.host)?;
        if self.port != default_port {
            write!(f, ":{}", self.port)?;
        }
        Ok(())
    }
}
