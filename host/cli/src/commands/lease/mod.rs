//! `aedile lease`. This module implements `ls` and `show`.

mod freeze;
mod history;
mod step_down;

use aedile_control::{LeaseStatus, TermStatus, nearest};
use aedile_log::Reader;
use aedile_ops::Error;
use aedile_ops::controls::find_lease;
pub(crate) use aedile_ops::format::lease as line;
pub(crate) use freeze::{freeze, unfreeze};
pub(crate) use history::history;
pub(crate) use step_down::step_down;

use crate::commands::control::refused;
use crate::commands::{self, SHARED_LEASE};
use crate::config::Config;
use crate::exit::Exit;
use crate::output::style::Style;
use crate::output::table::{Align, Table};
use crate::output::{self, format};
use crate::settings;

/// Maximum number of term records to read.
const MAX_TERMS: u32 = 2000;
/// Terms that `show` lists.
const SHOWN_TERMS: usize = 5;

/// The database's time, and every lease row.
async fn rows(config: &Config) -> anyhow::Result<(i64, Vec<LeaseStatus>)> {
    commands::with_reader(config, read_rows).await
}

/// Like [`rows`], plus the recorded terms, newest first.
async fn with_terms(config: &Config) -> anyhow::Result<(i64, Vec<LeaseStatus>, Vec<TermStatus>)> {
    commands::with_reader(config, async |reader| {
        let (now, rows) = read_rows(reader).await?;
        let records = reader.terms(MAX_TERMS).await?;
        let terms = aedile_control::terms(&records, &rows);
        Ok((now, rows, terms))
    })
    .await
}

async fn read_rows(reader: &Reader) -> anyhow::Result<(i64, Vec<LeaseStatus>)> {
    let now = reader.database_now().await?.0;
    let rows = reader.lease_rows().await?.into_iter();
    Ok((now, rows.map(|row| LeaseStatus::new(row, now)).collect()))
}

/// Finds a lease by name, suggesting alternatives if it does not exist.
fn find<'a>(rows: &'a [LeaseStatus], name: &str) -> anyhow::Result<&'a LeaseStatus> {
    find_lease(rows, name).map_err(with_hint)
}

/// Adds the alternatives to an error about an unknown lease.
fn with_hint(error: Error) -> anyhow::Error {
    let Error::UnknownLease { name, known } = &error else {
        return error.into();
    };
    refused(match nearest(name, known.iter().map(String::as_str)) {
        Some(near) => format!("{error}; did you mean `{near}`?"),
        None if known.is_empty() => "no lease exists yet; `aedile run` creates it".to_owned(),
        None => format!("{error}; known leases: {}", known.join(", ")),
    })
}

/// Prints a prominent notice if the leases are frozen.
fn print_frozen(rows: &[LeaseStatus], now: i64) {
    if let Some(row) = rows.iter().find(|row| row.frozen.is_some()) {
        output::line(&Style::stdout().bad(&line(row, now)));
        output::line("");
    }
}

/// List the lease rows.
pub(crate) async fn ls(config: &Config) -> anyhow::Result<Exit> {
    let (now, rows) = rows(config).await?;
    if config.switch(settings::JSON)? {
        output::json(&serde_json::json!({ "now": now, "leases": rows }))?;
        return Ok(Exit::Ok);
    }
    if rows.is_empty() {
        output::line("no lease exists yet; `aedile run` creates it");
        return Ok(Exit::Ok);
    }
    print_frozen(&rows, now);
    let mut table = Table::new(&[
        ("lease", Align::Left),
        ("holder", Align::Left),
        ("epoch", Align::Right),
        ("expires", Align::Left),
    ]);
    for row in &rows {
        let expires = match &row.holder {
            Some(_) => format::ago(row.expires, now),
            None => "-".to_owned(),
        };
        table.row([
            row.name.clone(),
            row.holder.clone().unwrap_or_else(|| "-".to_owned()),
            row.epoch.to_string(),
            expires,
        ]);
    }
    table.print(0);
    Ok(Exit::Ok)
}

/// Show one lease, and its last terms.
pub(crate) async fn show(config: &Config, name: Option<&str>) -> anyhow::Result<Exit> {
    let (now, rows, mut terms) = with_terms(config).await?;
    let row = find(&rows, name.unwrap_or(SHARED_LEASE))?;
    terms.retain(|term| term.lease == row.name);
    terms.truncate(SHOWN_TERMS);
    if config.switch(settings::JSON)? {
        output::json(&serde_json::json!({ "now": now, "lease": row, "terms": terms }))?;
        return Ok(Exit::Ok);
    }
    if row.name != SHARED_LEASE {
        print_frozen(&rows, now);
    }
    output::line(&format!("{}: {}", row.name, line(row, now)));
    if !terms.is_empty() {
        output::line("");
        history::print(&terms, now);
    }
    Ok(Exit::Ok)
}

#[cfg(test)]
mod tests {
    use aedile_clock::UnixMillis;
    use aedile_log::LeaseRecord;

    use super::*;

    fn row(holder: &str, expires: i64) -> LeaseStatus {
        let row = LeaseRecord {
            name: "shared".to_owned(),
            holder: holder.to_owned(),
            epoch: 7,
            expires: UnixMillis(expires),
        };
        LeaseStatus::new(row, 10_000)
    }

    #[test]
    fn a_row_says_who_holds_it() {
        assert_eq!(
            line(&row("anna-1f", 14_500), 10_000),
            "anna-1f, epoch 7, 4.5 s left"
        );
        assert_eq!(
            line(&row("node-1-17", 14_500), 10_000),
            "node-1-17 (a PicoMQ node), epoch 7, 4.5 s left"
        );
        assert_eq!(line(&row("", 0), 10_000), "free; never held");
        assert_eq!(
            line(&row("anna-1f", 0), 10_000),
            "free; released by anna-1f at epoch 7"
        );
        assert_eq!(
            line(&row("anna-1f", 9_000), 10_000),
            "free; anna-1f let epoch 7 expire 1.0 s ago"
        );
        assert_eq!(row("x", i64::MIN).left_ms, 0);
    }

    #[test]
    fn a_frozen_row_says_so_until_when_and_by_whom() {
        assert_eq!(
            line(&row("frozen by ann (OPS-7)", 14_500), 10_000),
            "FROZEN by ann (OPS-7): no node leads, until 1970-01-01T00:00:14Z (epoch 7)"
        );
        let without_end = line(&row("frozen by ann", 9_000_000_000_000), 10_000);
        assert!(
            without_end.contains("until `aedile lease unfreeze`"),
            "{without_end}"
        );
        let over = line(&row("frozen by ann", 0), 10_000);
        assert_eq!(over, "free; it was frozen by ann, at epoch 7");
    }

    #[test]
    fn an_unknown_lease_suggests_the_nearest_name() {
        let mut named = row("a", 0);
        named.name = "reports".to_owned();
        let rows = [row("a", 0), named];
        assert_eq!(find(&rows, "reports").expect("there").name, "reports");
        let near = find(&rows, "report")
            .expect_err("no such lease")
            .to_string();
        assert!(near.contains("did you mean `reports`?"), "{near}");
        let far = find(&rows, "x").expect_err("no such lease").to_string();
        assert!(far.contains("known leases: shared, reports"), "{far}");
    }
}
