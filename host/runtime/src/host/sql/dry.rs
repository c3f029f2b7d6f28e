//! What a dry run shows of a SQL call, and what its result proves.

use aedile_app_db::{Origin, Reply};
use aedile_control::PREPARED_WRITES;
use aedile_control::model::not_exercised::{DataSource, NotExercised};
use aedile_engine::credentials::masked_text;
use aedile_engine::wit::{SqlError, SqlErrorKind};
use aedile_engine::{Fatal, SqlCall};
use aedile_guard::backend::{Backend, Dry, Effect, Evidence, fingerprint};

use super::open::Mode;
use super::tally::{CallKind, STATEMENT, TRANSACTION};
use super::{Checked, Response, Sql};
use crate::host::PluginHost;
use crate::host::outside::{DryAnswer, Returned, Service as _};

/// How much of a statement a plan shows.
const SHOWN_CHARS: usize = 100;

/// A job that deletes until its query finds nothing would load the database up to its wall limit.
const MAX_SKIPPED: usize = 1000;

impl Sql {
    pub(super) async fn dry_run<B: Backend>(
        &mut self,
        host: &PluginHost<B>,
        dry: &Dry,
        request: Checked,
    ) -> Result<DryAnswer<Returned<Self>>, Fatal> {
        let (position, step) = (request.position, CallKind::of(&request.call));
        let open = &self.databases[position];
        let (mode, name) = (open.mode, open.name.escape_debug().to_string());
        let text = text(&request.call);
        let subject = fingerprint(format!("{name} {text}").as_bytes());
        let mut detail = format!("{name}: {}", beginning(&masked_text(text)));
        let content = format!("{:?}", request.call);
        let gap = |reason: String| NotExercised::new(DataSource::Sql, reason);

        let (result, evidence) = if step.is_statement() && open.skipped >= MAX_SKIPPED {
            let reason = format!("a dry run ends after {MAX_SKIPPED} writes to `{name}`");
            let subject = fingerprint(reason.as_bytes());
            let evidence = Evidence::Invented(gap(reason.clone()), subject);
            (Err(self.refuse(reason).await), evidence)
        } else {
            let result = self.perform(host, request).await?;
            let evidence = match (&result, step) {
                _ if mode == Mode::Executes => Evidence::None,
                (Err(error), _) => judge(error, &name),
                // A live `begin` can have the same result, so it excuses no failure.
                (Ok(_), CallKind::Begin | CallKind::Rollback) => Evidence::None,
                (Ok((_, Origin::Real)), _) => Evidence::Real,
                (Ok(_), _) => {
                    let is_skipped = mode == Mode::Prepares && step.is_statement();
                    self.databases[position].skipped += usize::from(is_skipped);
                    Evidence::Invented(gap(why_invented(host, mode, &name)), subject)
                }
            };
            (result.map(|(response, _)| response), evidence)
        };
        for remark in self.databases[position].session.take_remarks() {
            let subject = if remark.concerns_statement() {
                &detail
            } else {
                &name
            };
            dry.note_answers(&host.plugin, |answers| {
                answers.remark(format!("{subject}: {remark}"))
            });
        }
        match &result {
            Ok(Response::Session(Reply::Rows(rows))) if mode == Mode::Executes => {
                detail += &format!(" (rows changed: {})", rows.changed);
            }
            Ok(Response::Session(Reply::Redundant(_))) => detail += " (redundant)",
            Ok(_) => {}
            Err(_) => detail += " (failed)",
        }
        let is_shown = !matches!(step, CallKind::Dialect | CallKind::Query)
            || matches!(evidence, Evidence::Invented(..) | Evidence::Outage(_));
        let command = match step {
            CallKind::Begin | CallKind::Commit | CallKind::Rollback => TRANSACTION,
            _ => STATEMENT,
        };
        let effect = is_shown.then(|| Effect::new(command, detail).content(content.as_bytes()));
        Ok(DryAnswer {
            result,
            effect,
            evidence,
        })
    }
}

fn why_invented<B: Backend>(host: &PluginHost<B>, mode: Mode, name: &str) -> String {
    if mode == Mode::Prepares {
        PREPARED_WRITES.to_owned()
    } else if host.guards.backend.dry().is_some_and(Dry::is_test) {
        format!("every result was empty; `plugin test --database {name}=URL` runs the statements")
    } else {
        format!("this command has no entry for the database `{name}`, so every result was empty")
    }
}

/// What the error of a dry session says about the plugin.
fn judge(error: &SqlError, database: &str) -> Evidence {
    /// The class of errors about values, which may stem from an invented result.
    const DATA_EXCEPTION: &str = "22";
    let sqlstate = error.sqlstate.as_deref().unwrap_or_default();
    // The host logs this, so it cannot have the database's message.
    let problem = match error.kind {
        SqlErrorKind::Statement if sqlstate.starts_with(DATA_EXCEPTION) => return Evidence::None,
        SqlErrorKind::Statement | SqlErrorKind::Denied => return Evidence::Mistake,
        // The host gives a SQLSTATE only if it refuses a statement's text.
        SqlErrorKind::InvalidArgument if !sqlstate.is_empty() => return Evidence::Mistake,
        SqlErrorKind::Conflict => "is locked by another transaction",
        SqlErrorKind::Timeout => "did not answer in time",
        SqlErrorKind::Unavailable | SqlErrorKind::OutcomeUnknown => "is unavailable",
        _ => return Evidence::None,
    };
    let reason = format!("the database `{database}` {problem}");
    Evidence::Outage(NotExercised::new(DataSource::Sql, reason))
}

/// A call without its parameters, key or result.
fn text(call: &SqlCall) -> &str {
    match call {
        SqlCall::Query(text, _) | SqlCall::Execute(text, _) | SqlCall::Autocommit(text, _) => text,
        SqlCall::Begin(None) => "BEGIN",
        SqlCall::Begin(Some(_)) => "BEGIN with a key",
        SqlCall::Commit(_) => "COMMIT",
        SqlCall::Rollback => "ROLLBACK",
        other => other.function(),
    }
}

/// The start of a statement, as one line that is safe on a terminal.
fn beginning(statement: &str) -> String {
    let words = statement.split_whitespace();
    let mut characters = words
        .flat_map(|word| " ".chars().chain(word.chars()))
        .skip(1);
    let mut line = String::new();
    for character in characters.by_ref().take(SHOWN_CHARS) {
        match character {
            '\'' | '"' | '\\' => line.push(character),
            _ => line.extend(character.escape_debug()),
        }
    }
    line.extend(characters.next().map(|_| '…'));
    line
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_statement_is_shown_as_one_short_line() {
        assert_eq!(beginning("\n SELECT\n\t'\x1b' "), "SELECT '\\u{1b}'");
        assert_eq!(beginning(&"é".repeat(500)), "é".repeat(SHOWN_CHARS) + "…");
    }
}
