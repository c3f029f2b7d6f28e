//! Runs statements outside a transaction, so that no write starts twice.
//!
//! They run in one tick, and so in one session. The run's mark names each write before it starts.

use aedile_marks::Marker;
use aedile_plugin::{Host, Report, sql};

use crate::config::Config;
use crate::progress::{Progress, declare_statement};
use crate::results::Count;
use crate::run::Run;
use crate::step::{Role, Step};
use crate::{Failed, completed, execute_one, former_session, outcome};

/// Replays the settings that `progress` includes, and runs the statements after it.
pub(crate) fn continue_at(
    host: &mut impl Host,
    config: &Config,
    run: &Run,
    steps: &[Step],
    mut marker: Marker<Progress>,
    mut progress: Progress,
) -> Result<Report, Failed> {
    let (database, first) = (sql::database(&config.database), progress.next());
    // While the tick connects, or waits for a connection, the mark must show that no write is running.
    marker.save(host, &progress)?;
    let dialect = outcome::probe(host, database)?;
    former_session::identify(host, database, dialect, &run.id);
    let mut changed = 0;
    for (index, (statement, step)) in config.statements().iter().zip(steps).enumerate() {
        if index < first && step.role != Role::Setting {
            continue;
        }
        // A write that is cut off would be in doubt.
        if host.current_attempt().is_stopping && progress.lost_state(steps).is_none() {
            marker.save(host, &progress)?;
            return Ok(Report {
                summary: format!("stopped before statement {}", index.max(first) + 1),
                more: true,
                ..Report::idle()
            });
        }
        let during = (step.role == Role::Write).then(|| progress.during(config, index));
        marker.announce(host, &progress, &during.unwrap_or(progress))?;
        let result = execute_one(index, statement, run, |text, values| {
            database.autocommit(host, text, values)
        });
        let error = match result {
            Ok(rows) => {
                changed += rows;
                progress = during.map_or(progress, Progress::committed);
                continue;
            }
            Err(error) => error,
        };
        let in_doubt =
            during.filter(|_| outcome::may_have_committed(statement.text(), &error, dialect));
        return Err(if let Some(during) = in_doubt {
            let reason = format!("{error}; {}", declare_statement(index + 1));
            marker.give_up(host, &during, reason).into()
        } else if let Some(obstacle) = progress.lost_state(steps) {
            let reason = format!("{error}; {obstacle}");
            marker.give_up(host, &progress, reason).into()
        } else {
            marker.note(host, &progress);
            error.into()
        });
    }
    marker.finish(host, &progress);
    let mut report = completed(config, changed);
    if first > 0 {
        let rows = Count::LowerBound.describe(changed);
        let rows = rows.map(|rows| format!(", and changed {rows}"));
        report.summary = format!(
            "continued after statement {first}{}",
            rows.unwrap_or_default()
        );
    }
    Ok(report)
}
