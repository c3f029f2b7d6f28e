//! A connection limit that no single peer can exhaust.

use std::collections::HashMap;
use std::net::{IpAddr, Ipv6Addr};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

/// Counts open connections per peer against a shared capacity.
#[derive(Debug)]
pub(crate) struct ConnectionLimit {
    capacity: usize,
    open: Mutex<HashMap<IpAddr, usize>>,
}

impl ConnectionLimit {
    pub(crate) fn new(capacity: usize) -> Arc<Self> {
        let open = Mutex::default();
        Arc::new(Self { capacity, open })
    }

    /// Grants a permit unless the peer already holds as many as remain free. A few flooding
    /// peers therefore cannot lock out a health probe.
    pub(crate) fn try_acquire(self: &Arc<Self>, peer: IpAddr) -> Option<Permit> {
        let peer = network(peer);
        let mut open = self.open();
        let free = self.capacity.saturating_sub(open.values().sum());
        let own = open.get(&peer).copied().unwrap_or(0);
        if own >= free {
            return None;
        }
        open.insert(peer, own + 1);
        drop(open);
        let limit = self.clone();
        Some(Permit { limit, peer })
    }

    fn open(&self) -> MutexGuard<'_, HashMap<IpAddr, usize>> {
        self.open.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// A permit for one connection, released on drop.
#[derive(Debug)]
pub(crate) struct Permit {
    limit: Arc<ConnectionLimit>,
    peer: IpAddr,
}

impl Drop for Permit {
    fn drop(&mut self) {
        let mut open = self.limit.open();
        if let Some(own) = open.get_mut(&self.peer) {
            *own -= 1;
            if *own == 0 {
                open.remove(&self.peer);
            }
        }
    }
}

/// Groups IPv6 addresses by /64, because one host can use the whole prefix.
fn network(peer: IpAddr) -> IpAddr {
    match peer.to_canonical() {
        IpAddr::V6(peer) => Ipv6Addr::from_bits(peer.to_bits() >> 64 << 64).into(),
        peer @ IpAddr::V4(_) => peer,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn all_for(limit: &Arc<ConnectionLimit>, peer: &str) -> Vec<Permit> {
        let peer = peer.parse().expect("an address");
        std::iter::from_fn(|| limit.try_acquire(peer)).collect()
    }

    #[test]
    fn greedy_peers_leave_permits_for_others() {
        let limit = ConnectionLimit::new(512);
        // Each takes half of what is left.
        let greedy: Vec<_> = (1..=9)
            .map(|host| all_for(&limit, &format!("10.0.0.{host}")))
            .collect();
        assert_eq!(greedy[0].len(), 256);
        assert_eq!(all_for(&limit, "127.0.0.1").len(), 1);
        // Released permits become available to other peers.
        drop(greedy);
        assert!(limit.open().is_empty());
        assert_eq!(all_for(&limit, "127.0.0.1").len(), 256);
    }

    #[test]
    fn the_addresses_of_one_host_are_one_peer() {
        for (one, other, same) in [
            ("2001:db8::1", "2001:db8::ffff:0:0:2", true),
            ("2001:db8::1", "2001:db8:0:1::1", false),
            ("::ffff:10.0.0.1", "10.0.0.1", true),
            ("10.0.0.1", "10.0.0.2", false),
        ] {
            let [one, other] = [one, other].map(|peer| network(peer.parse().expect("an address")));
            assert_eq!(one == other, same, "{one} {other}");
        }
    }
}
