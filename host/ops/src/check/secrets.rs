//! Reads the secrets that plugins may use.
//!
//! No finding is a failure: a node works without them, so they must not keep a service from starting.

use aedile_clock::SharedClock;
use aedile_outbound::{SecretAccess, check_secrets};

use super::Findings;

const TOPIC: &str = "secrets";

/// A shorter value is likely to occur in ordinary text.
const MIN_BYTES: usize = 8;

pub(super) async fn check(access: &SecretAccess, clock: &SharedClock, findings: &mut Findings) {
    for (name, length) in check_secrets(access, clock).await {
        match length {
            Ok(MIN_BYTES..) => findings.ok(TOPIC, format!("the secret `{name}` is readable")),
            Ok(_) => findings.warn(
                TOPIC,
                format!("the secret `{name}` has fewer than {MIN_BYTES} bytes"),
                "masking it can garble logs and reveal it; use a longer value",
            ),
            Err(reason) => findings.warn(
                TOPIC,
                reason,
                &format!("its jobs fail on a node without an earlier value; check [secrets.{name}] as the node's user"),
            ),
        }
    }
}
