//! Holder names of Aedile and PicoMQ nodes.

use aedile_clock::{Clock, Workers};

use crate::LeaseError;

/// The alphabet of the random suffix. It has no digits, so a holder name can never look
/// like PicoMQ's, and 16 letters, so a byte selects two without bias.
const LETTERS: &[u8; 16] = b"abcdefghjkmnpqrs";

/// The holder prefix that marks a frozen lease.
const FROZEN: &str = "frozen by ";

/// The holder of a lease that any Aedile node may take at once, and no PicoMQ node.
pub const RESERVED: &str = "reserved for Aedile";

/// The holder name of a lease frozen by the given operator.
pub(crate) fn frozen(by: &str) -> String {
    format!("{FROZEN}{by}")
}

/// Returns who froze the lease, if the holder name marks it as frozen.
pub fn frozen_by(holder: &str) -> Option<&str> {
    holder.strip_prefix(FROZEN)
}

/// Random bytes from the operating system, or from the clock of a simulation.
pub(crate) fn random(clock: &dyn Clock) -> Result<[u8; 8], LeaseError> {
    let mut bytes = [0; 8];
    match clock.workers() {
        Workers::Threads => getrandom::fill(&mut bytes).map_err(LeaseError::Randomness)?,
        Workers::Tasks => clock.random(&mut bytes),
    }
    Ok(bytes)
}

/// Generates a holder name that is unique across processes and restarts.
pub(crate) fn unique(node: &str, clock: &dyn Clock) -> Result<String, LeaseError> {
    let letters = random(clock)?
        .into_iter()
        .flat_map(|byte| [byte >> 4, byte & 15])
        .map(|nibble| char::from(LETTERS[usize::from(nibble)]));
    let mut holder = format!("{node}-");
    holder.extend(letters);
    Ok(holder)
}

/// Whether this is a PicoMQ node's holder name: `node-<id>-<epoch>`, with two integers.
pub fn is_native(holder: &str) -> bool {
    // The id may be negative: `node--1-7`.
    holder
        .strip_prefix("node-")
        .and_then(|rest| rest.rsplit_once('-'))
        .is_some_and(|(id, epoch)| id.parse::<i32>().is_ok() && digits(epoch))
        && !holder.contains('+')
}

fn digits(text: &str) -> bool {
    text.parse::<i64>().is_ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn native_names_are_exactly_those_of_picomq() {
        for native in ["node-1-1796191747112", "node-0-0", "node--1-7"] {
            assert!(is_native(native), "{native}");
        }
        for other in [
            "",
            "node",
            "node-1",
            "node-1-",
            "node--1",
            "node-a-1",
            "node-1-b",
            "node-1-1-x",
            "xnode-1-1",
            "node-+1-1",
            "node-1-+1",
            "node-1-1 ",
            "Node-1-1",
        ] {
            assert!(!is_native(other), "{other}");
        }
    }

    #[test]
    fn oban_py_32_one_node_name_gives_different_holders_and_never_a_native_one() {
        for node in ["node-1", "node-1-2", "node", "a"] {
            let [one, two] =
                [(); 2].map(|()| unique(node, &aedile_clock::SystemClock).expect("random"));
            assert_ne!(one, two);
            assert!(one.starts_with(node));
            assert!(!is_native(&one), "{one}");
        }
    }
}
