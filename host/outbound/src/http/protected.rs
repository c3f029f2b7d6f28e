//! Listeners that plugins cannot call even if they are listed. A request to one could destroy
//! data without the host's checks.

use std::net::{IpAddr, Ipv4Addr, SocketAddr, UdpSocket};

use aedile_engine::wit::{CallError, ErrorKind};
use aedile_state::State;
use reqwest::Url;

use super::access::Origin;

const PICOMQ: &str = "PicoMQ's API";
const ADMIN: &str = "Aedile's admin listener";

/// The protected listeners, each with its description.
#[derive(Clone, Debug)]
pub(super) struct Protected(Vec<(Url, &'static str)>);

impl Protected {
    pub(super) fn new(api: Option<&Url>, admin: Option<SocketAddr>, state: &State) -> Self {
        // Include fenced nodes, which can return at the same address.
        let nodes = state.nodes_after(None).flat_map(|(id, node)| {
            let details = state.node_details(id).into_iter();
            details
                .flat_map(|details| details.protocol_addresses.values().map(String::as_str))
                .chain([&*node.http_address])
        });
        let picomq = nodes.filter_map(parse_address).chain(api.cloned());
        let admin = admin.and_then(|address| parse_address(&address.to_string()));
        Self(
            picomq
                .map(|url| (url, PICOMQ))
                .chain(admin.map(|url| (url, ADMIN)))
                .collect(),
        )
    }

    /// Refuses an origin that can be recognised without DNS.
    pub(super) fn check_name(&self, target: &Origin) -> Result<(), CallError> {
        self.check(target, |url| {
            let host = url.host_str().unwrap_or_default().trim_end_matches('.');
            let addresses = literal(host).zip(literal(&target.host));
            host == target.host || addresses.is_some_and(|(a, b)| same_machine(a, b))
        })
    }

    /// Refuses an origin that shares an address with a protected listener. Blocks on DNS.
    pub(super) fn check_addresses(
        &self,
        target: &Origin,
        addresses: &[SocketAddr],
    ) -> Result<(), CallError> {
        self.check(target, |url| {
            // The catalog keeps retired nodes, whose names no longer resolve.
            let resolved = url.socket_addrs(|| None).unwrap_or_default();
            resolved
                .iter()
                .any(|a| addresses.iter().any(|b| same_machine(a.ip(), b.ip())))
        })
    }

    /// Whether an address could make the origin protected.
    pub(super) fn has_port_of(&self, target: &Origin) -> bool {
        let mut ports = self.0.iter().map(|(url, _)| url.port_or_known_default());
        ports.any(|port| port == Some(target.port))
    }

    fn check(&self, target: &Origin, same_host: impl Fn(&Url) -> bool) -> Result<(), CallError> {
        for (url, listener) in &self.0 {
            if url.port_or_known_default() == Some(target.port) && same_host(url) {
                return Err(CallError::new(
                    ErrorKind::Denied,
                    format!("{target} is an address of {listener}, which jobs may not call"),
                ));
            }
        }
        Ok(())
    }
}

/// Parses a URL or `HOST:PORT`.
fn parse_address(address: &str) -> Option<Url> {
    if address.contains("://") {
        Url::parse(address).ok()
    } else {
        Url::parse(&format!("http://{address}")).ok()
    }
}

/// The address of a host that needs no lookup.
fn literal(host: &str) -> Option<IpAddr> {
    if host.rsplit('.').next() == Some("localhost") {
        return Some(Ipv4Addr::LOCALHOST.into());
    }
    host.trim_matches(['[', ']']).parse().ok()
}

/// All addresses of this machine count as one, because a listener may be bound to all of them.
fn same_machine(a: IpAddr, b: IpAddr) -> bool {
    let a = a.to_canonical();
    let b = b.to_canonical();
    a == b || (is_local(a) && is_local(b))
}

fn is_local(address: IpAddr) -> bool {
    // Binding succeeds only for an address of a local interface, and sends nothing.
    address.is_loopback() || address.is_unspecified() || UdpSocket::bind((address, 0)).is_ok()
}
