//! The command that carries out a previewed restore.

use std::time::{Duration, UNIX_EPOCH};

use aedile_ops::recovery::{Consent, Diagnosis, Restore, RestoreOutcome, RestoreReport};

use crate::config::{Config, Source};
use crate::output::shell::quoted;
use crate::{secrets, settings};

/// Whether a preview beside a running cluster is taken for the first step of a rehearsal.
pub(super) fn is_rehearsal(request: &Restore, report: &RestoreReport) -> bool {
    request.rehearsal || (report.running.is_some() && report.diagnosis == Diagnosis::Empty)
}

/// `None` if nothing is left to do. Passwords are masked.
pub(super) fn command(
    config: &Config,
    request: &Restore,
    report: &RestoreReport,
) -> Option<String> {
    let has_choice = request.chain.is_some() || request.at.or(request.until).is_some();
    let is_healthy = report.running.is_some() && report.diagnosis == Diagnosis::Current;
    if report.outcome != RestoreOutcome::Preview
        || (is_healthy && (!has_choice || report.repeats.is_some()))
    {
        return None;
    }
    let mut words = vec!["aedile restore".to_owned()];
    for setting in [
        settings::CONFIG,
        settings::META_URL,
        settings::STORAGE,
        settings::WAL,
        settings::DIALECT,
    ] {
        if let (Some(Source::Flag), Some(text)) = (config.source(setting), config.text(setting)) {
            words.push(format!(
                "--{}={}",
                setting.name,
                quoted(&secrets::mask(text))
            ));
        }
    }
    words.extend(
        request
            .chain
            .iter()
            .map(|chain| format!("--chain {}", quoted(chain))),
    );
    words.extend(request.at.map(|time| format!("--at {}", exact(time))));
    words.extend(request.until.map(|time| format!("--until {}", exact(time))));
    words.push("--yes".to_owned());
    let flags = match report.consent {
        _ if is_rehearsal(request, report) => [Some("--rehearsal"), None],
        consent => [
            consent.map(|given| {
                if given == Consent::CopyRecords {
                    "--copy-records"
                } else {
                    "--accept-loss"
                }
            }),
            report.needs_trim_gaps.then_some("--trim-gaps"),
        ],
    };
    words.extend(flags.into_iter().flatten().map(str::to_owned));
    Some(words.join(" "))
}

/// A time in UTC, with its milliseconds if it has any.
pub(super) fn exact(unix_ms: i64) -> String {
    let time = UNIX_EPOCH + Duration::from_millis(unix_ms.try_into().unwrap_or(0));
    humantime::format_rfc3339_millis(time)
        .to_string()
        .replace(".000Z", "Z")
}
