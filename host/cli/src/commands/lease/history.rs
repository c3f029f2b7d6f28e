//! `aedile lease history`: leadership terms and why they ended.

use std::time::Duration;

use aedile_control::TermStatus;

use super::{find, with_terms};
use crate::commands::list_limit;
use crate::config::Config;
use crate::exit::Exit;
use crate::output::table::{Align, Table};
use crate::output::{self, format};
use crate::settings;

/// List the terms, newest first.
pub(crate) async fn history(config: &Config, name: Option<&str>) -> anyhow::Result<Exit> {
    let (now, rows, mut terms) = with_terms(config).await?;
    if let Some(name) = name {
        // A lease that is no longer used may still have a history.
        if !terms.iter().any(|term| term.lease == name) {
            find(&rows, name)?;
        }
        terms.retain(|term| term.lease == name);
    }
    if config.switch(settings::JSON)? {
        output::json(&serde_json::json!({ "now": now, "terms": terms }))?;
        return Ok(Exit::Ok);
    }
    if terms.is_empty() {
        output::line("no terms are recorded yet; PicoMQ nodes do not record theirs");
        return Ok(Exit::Ok);
    }
    let limit = list_limit(config)?;
    let (shown, more) = output::cut(&terms, limit);
    print(shown, now);
    if let Some(more) = more {
        output::line(&more);
    }
    Ok(Exit::Ok)
}

/// Print terms as a table.
pub(super) fn print(terms: &[TermStatus], now: i64) {
    let mut table = Table::new(&[
        ("started", Align::Left),
        ("lease", Align::Left),
        ("epoch", Align::Right),
        ("holder", Align::Left),
        ("duration", Align::Left),
        ("outcome", Align::Left),
    ]);
    for term in terms {
        let who = match term.node.as_str() {
            "" => format!("frozen by {}", term.holder),
            node => node.to_owned(),
        };
        let lasted = match term.state.as_str() {
            "silent" => "?".to_owned(),
            _ => {
                let until = term.ended.unwrap_or(now);
                format::span(Duration::from_millis(until.abs_diff(term.began)))
            }
        };
        table.row([
            format::time(term.began),
            term.lease.clone(),
            term.epoch.to_string(),
            who,
            lasted,
            end(term),
        ]);
    }
    table.print(0);
}

fn end(term: &TermStatus) -> String {
    match (term.state.as_str(), term.reason.as_str()) {
        ("leads", _) => "still leading".to_owned(),
        ("frozen", _) => "still frozen".to_owned(),
        ("silent", _) => "end not recorded: killed or disconnected".to_owned(),
        (state, "") => state.to_owned(),
        (state, reason) => format!("{state}: {reason}"),
    }
}
