//! The id of a run. Services keep it as an idempotency key, so its derivation must not change.

use aedile_clock::{SharedClock, UnixMillis};
use serde::{Deserialize, Serialize};

/// The length of an id, in hexadecimal digits.
const DIGITS: usize = 32;

/// What all ticks of a run have in common.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RunIdentity {
    /// The id that the plugin sees.
    pub id: String,
    /// In Unix milliseconds by the database clock.
    pub scheduled_at: Option<i64>,
}

impl RunIdentity {
    /// The run for a cron time.
    pub fn of_cron_time(cluster: &[u8], plugin: &str, time: UnixMillis) -> Self {
        let run = format!("cron {plugin} {} ", time.0);
        Self {
            scheduled_at: Some(time.0),
            ..Self::derive(&[run.as_bytes(), cluster].concat())
        }
    }

    /// The run on an interval that follows the run or the deploy at `time`.
    pub fn of_interval_after(cluster: &[u8], plugin: &str, time: UnixMillis) -> Self {
        let run = format!("interval {plugin} {} ", time.0);
        Self::derive(&[run.as_bytes(), cluster].concat())
    }

    /// The run for the request with this key, which contains its time and a random number.
    pub fn of_request(key: &str) -> Self {
        Self::derive(format!("request {key}").as_bytes())
    }

    /// A run that nothing else identifies.
    pub fn random(clock: &SharedClock) -> Self {
        let mut bytes = [0; DIGITS / 2];
        clock.random(&mut bytes);
        Self::derive(&bytes)
    }

    fn derive(source: &[u8]) -> Self {
        let mut id = aedile_supply::sha256_hex(source);
        id.truncate(DIGITS);
        Self {
            id,
            scheduled_at: None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_replayed_run_has_the_same_id_in_every_release() {
        let cron = RunIdentity::of_cron_time(b"00ff", "mail.eu", UnixMillis(60_000));
        assert_eq!(cron.id, "cc3ed88a824c1035456fb71e59202390");
        let interval = RunIdentity::of_interval_after(b"00ff", "mail.eu", UnixMillis(60_000));
        assert_eq!(interval.id, "0c8c64215df00938f01d76bf1ed26424");
        let request = RunIdentity::of_request("aedile/plugin/mail/run/1-2");
        assert_eq!(request.id, "f06c0b876c8c2dee34b265dfce2b6c63");
    }
}
