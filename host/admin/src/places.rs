//! A connection limit that no single peer can exhaust.

use std::collections::HashMap;
use std::net::{IpAddr, Ipv6Addr};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

/// Counts open connections per peer against a shared capacity.
#[derive(Debug)]
pub(crate) struct Places {
    all: usize,
    taken: Mutex<HashMap<IpAddr, usize>>,
}

impl Places {
    pub(crate) fn new(all: usize) -> Arc<Self> {
        let taken = Mutex::default();
        Arc::new(Self { all, taken })
    }

    /// Grants a permit unless the peer already holds as many as remain free. A few flooding
    /// peers therefore cannot lock out a health probe.
    pub(crate) fn take(self: &Arc<Self>, peer: IpAddr) -> Option<Place> {
        let peer = network(peer);
        let mut taken = self.taken();
        let free = self.all.saturating_sub(taken.values().sum());
        let own = taken.get(&peer).copied().unwrap_or(0);
        if own >= free {
            return None;
        }
        taken.insert(peer, own + 1);
        drop(taken);
        let places = self.clone();
        Some(Place { places, peer })
    }

    fn taken(&self) -> MutexGuard<'_, HashMap<IpAddr, usize>> {
        self.taken.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// A permit for one connection, released on drop.
#[derive(Debug)]
pub(crate) struct Place {
    places: Arc<Places>,
    peer: IpAddr,
}

impl Drop for Place {
    fn drop(&mut self) {
        let mut taken = self.places.taken();
        if let Some(own) = taken.get_mut(&self.peer) {
            *own -= 1;
            if *own == 0 {
                taken.remove(&self.peer);
            }
        }
    }
}

/// Groups IPv6 addresses by /64, because one host can use the whole prefix.
fn network(peer: IpAddr) -> IpAddr {
    match peer.to_canonical() {
        IpAddr::V6(peer) => Ipv6Addr::from_bits(peer.to_bits() >> 64 << 64).into(),
        peer => peer,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn all_for(places: &Arc<Places>, peer: &str) -> Vec<Place> {
        let peer = peer.parse().expect("an address");
        std::iter::from_fn(|| places.take(peer)).collect()
    }

    #[test]
    fn greedy_peers_leave_permits_for_others() {
        let places = Places::new(512);
        // Each takes half of what is left.
        let greedy: Vec<_> = (1..=9)
            .map(|host| all_for(&places, &format!("10.0.0.{host}")))
            .collect();
        assert_eq!(greedy[0].len(), 256);
        assert_eq!(all_for(&places, "127.0.0.1").len(), 1);
        // Released permits become available to other peers.
        drop(greedy);
        assert!(places.taken().is_empty());
        assert_eq!(all_for(&places, "127.0.0.1").len(), 256);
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
