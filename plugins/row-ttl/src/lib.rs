//! Deletes the rows of a table that are older than a time-to-live.
//!
//! A run walks an index or the table's pages in windows, and deletes each window's expired rows in
//! one transaction. Every transaction repeats the whole test of expiry. The walk and its stored
//! cursor therefore decide only when a row is deleted, never whether.
//!
//! | Folder | Subject |
//! |---|---|
//! | `rules` | Which rows have expired |
//! | `table` | The table, and what refers to it |
//! | `protect` | Which rows must stay |
//! | `read` | Reading the table in windows |
//! | `count` | Counting expired rows |
//! | `progress` | A run across its ticks |
//! | `limits` | Limits and approvals |
//! | `delete` | Deleting a window |
//! | `dispose` | The settings `children` and `archive` |
//! | `dry_run` | What a dry run reports |

mod count;
mod db;
mod delete;
mod dispose;
mod dry_run;
mod limits;
mod progress;
mod protect;
mod read;
mod rules;
mod table;
mod words;

use std::time::Duration;

use aedile_migration as migration;
use aedile_plugin::{Failure, Host, Plugin, Report, TimestampMs, approval};
use aedile_turns::Turns;

use self::db::Db;
use self::delete::sweep::Sweep;
use self::dispose::disposal::Disposal;
use self::limits::budget::Budget;
use self::limits::limit::Limit;
use self::limits::selection::Standing;
use self::progress::cursor::Cursor;
use self::progress::pause::Gate;
use self::progress::run::{Conclusion, Run};
use self::protect::hazards::Archiver;
use self::read::walk::Walker;
use self::rules::clocks::Clocks;
use self::rules::config::Config;
use self::rules::row_security::Security;
use self::table::target::Target;

/// The run id of a preflight, a plan, a canary and `plugin test`.
const DRY_RUN: &str = "dry-run";

type Keys = serde_json::Map<String, serde_json::Value>;

/// The plugin.
#[derive(Debug)]
pub struct RowTtl;

impl Plugin for RowTtl {
    // Serde's errors would not start with the key.
    type Config = Keys;
    const MANIFEST: &'static str = include_str!("../manifest.json");

    fn validate(keys: &Keys) -> Result<(), String> {
        Config::parse(keys).map(drop)
    }

    fn tick(host: &mut impl Host, keys: &Keys) -> Result<Report, Failure> {
        let result = tick(host, keys);
        if matches!(result, Err(Failure::Reject(_))) {
            // The run has ended, and the cursor itself may be the cause.
            Cursor::clear(host);
            progress::pause::forget(host);
        }
        result
    }
}

aedile_plugin::export!(RowTtl);

/// What a tick has found out about its job.
#[derive(Clone, Copy, Debug)]
struct Setup<'a> {
    config: &'a Config,
    security: &'a Security<'a>,
    archivers: &'a [Archiver],
    disposal: Option<&'a Disposal>,
    standing: Standing,
}

impl Setup<'_> {
    fn limits(self) -> Vec<Limit> {
        limits::limit::binding(self.config.max_delete, self.standing)
    }
}

fn tick(host: &mut impl Host, keys: &Keys) -> Result<Report, Failure> {
    let start = (Turns::start(host), host.wall_left());
    let config = Config::parse(keys).map_err(Failure::Reject)?;
    limits::selection::check_ttl(host, &config)?;
    let run = host.current_run()?.id;
    let database = config.database.clone();
    let db = Db::open(host, &database)?;
    if run == DRY_RUN && db.invents_results(host)? {
        return Ok(dry_run::preview::unchecked(&config.database));
    }
    match expire(host, db, &run, keys, config, start) {
        result if run == DRY_RUN => result?,
        Ok(conclusion) => {
            progress::keys::discard_if_present(host, migration::KEY);
            conclusion
        }
        Err(Failure::Reject(reason)) => Err(migration::excuse(host, reason)),
        Err(failure) => Err(failure),
    }
}

/// Checks the tables, and works on them. It fails if they or the database do not allow that.
fn expire(
    host: &mut impl Host,
    db: Db<'_>,
    run: &str,
    keys: &Keys,
    mut config: Config,
    (turns, wall): (Turns, Duration),
) -> Result<Conclusion, Failure> {
    if let Some(mut gate) = Gate::open(host, &config, run)?
        && gate.stays_closed(host)?
    {
        return Ok(gate.pause(host, None));
    }
    let table = table::catalog::find(host, db, &config)?;
    config.zone = rules::local_times::zone(host, db, &table, &config)?;
    let target = Target::new(db.dialect, &table, &config).map_err(Failure::Reject)?;
    target.prepare_session(host, db)?;
    let security = Security::check(host, db, &target, config.hidden_rows)?;
    let archivers = Archiver::all(host);
    let disposal = Disposal::plan(host, db, &config, &archivers, &table, &target)?;
    let mut setup = Setup {
        config: &config,
        security: &security,
        archivers: &archivers,
        disposal: disposal.as_ref(),
        standing: Standing::read(host, &config),
    };
    let walker_at = |now: TimestampMs| Walker::new(db, &target, now, config.ttl);

    let owner = progress::cursor::owner(run, keys, &target);
    let stored = Cursor::load(host, owner);
    let clocks = Clocks::read(host, db)?;
    let now = if run == DRY_RUN {
        if stored.is_none() {
            let walker = walker_at(clocks.earlier())?;
            let preview = dry_run::forecast::make(host, &walker, setup)?;
            // These come last, because the host excuses failures that follow an invented answer.
            delete::batch::rehearse(host, &walker, setup.disposal)?;
            if !db.executes_writes(host)? {
                clocks.warn_of_lag(host);
                preview.announce_hold(host, clocks.earlier())?;
                return Ok(Ok(preview.report(host)));
            }
            let walker = walker_at(host.now())?;
            dry_run::forecast::make(host, &walker, setup)?.report(host);
        }
        // Only `plugin test` executes writes. Nobody could approve them, and its `--at` is a time
        // that no database shares.
        setup.standing = Standing::Settled;
        host.now()
    } else {
        clocks.warn_of_lag(host);
        clocks.earlier()
    };

    // A run takes its cutoff and any approval only once it can work.
    let mut gate = Gate::open(host, &config, run)?;
    if let Some(gate) = &mut gate
        && gate.is_closed(host)?
    {
        return Ok(gate.pause(host, Some((&walker_at(now)?, now))));
    }
    progress::pause::forget(host);

    // A run that is approved while it counts starts again, with the approved cutoff.
    let is_answered = approval::pending(host, &config.selection).is_some();
    let stored = stored.filter(|cursor| !(is_answered && cursor.is_counting()));
    let began = stored.as_ref().map_or(now, |cursor| cursor.began);
    let budget = open_budget(host, run, setup, stored.as_ref(), began)?;
    let began = budget.as_ref().map_or(began, Budget::began);
    let walker = walker_at(began.min(now))?;
    let cursor = match stored {
        Some(cursor) => cursor,
        None => Cursor::start(host, run, owner, began, &walker)?,
    };
    let sweep = Sweep {
        walker,
        cursor,
        budget,
        setup,
        turns,
        wall,
        protection: None,
        safeguards: None,
        listing: None,
    };
    Run::resume(host, now, gate, sweep)?.tick(host)
}

/// The budget of a run that may delete, if a limit binds it.
fn open_budget(
    host: &mut impl Host,
    run: &str,
    setup: Setup<'_>,
    stored: Option<&Cursor>,
    began: TimestampMs,
) -> Result<Option<Budget>, Failure> {
    let config = setup.config;
    if setup.limits().is_empty() {
        limits::budget::discard(host, &config.selection)?;
        return Ok(None);
    }
    let mut budget = Budget::load(host, run, config.scope, began);
    // An approval that is given during a run is meant for the next, unless it may be a used one.
    if stored.is_none() || budget.has_epoch_changed() {
        budget.take_approval(host, &config.selection)?;
    }
    Ok(Some(budget))
}
