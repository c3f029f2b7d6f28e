//! Tries the databases that plugins may use.
//!
//! No finding is a failure: a node works without them, so they must not keep a service from starting.

use aedile_app_db::ErrorKind as DatabaseErrorKind;
use aedile_clock::SharedClock;
use aedile_outbound::{DatabaseAccess, check_databases};

use super::{Findings, exposure};

const TOPIC: &str = "sql";

pub(super) async fn check(access: &DatabaseAccess, clock: &SharedClock, findings: &mut Findings) {
    for (name, checked) in Box::pin(check_databases(access, clock)).await {
        let subject = format!("database `{name}`");
        match checked {
            Ok(report) => {
                findings.ok(TOPIC, format!("{subject}: {} {}", report.dialect.name(), report.version));
                for limit in report.replaced_limits {
                    findings.warn(TOPIC, format!("{subject}: {limit}"), "");
                }
                if let Some(warning) = report.login_warning {
                    findings.warn(TOPIC, format!("{subject}: {warning}"), "");
                }
                exposure::of_key_table(&subject, report.key_users, findings);
                if let Err(error) = report.keys {
                    findings.warn(TOPIC, format!("{subject}: transaction keys cannot be stored or expired: {error}"), "");
                }
            }
            // A refusal has its own remedy.
            Err(error) if error.kind == DatabaseErrorKind::Denied => {
                findings.warn(TOPIC, format!("{subject} is refused: {error}"), "");
            }
            Err(error) => findings.warn(
                TOPIC,
                format!("{subject} is unavailable: {error}"),
                &format!("its jobs fail meanwhile; check `databases.{name}.url`, the server and the login"),
            ),
        }
    }
}
