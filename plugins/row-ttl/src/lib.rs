//! Deletes the rows of a table that are older than a time-to-live.
//!
//! A run walks an index in windows, and deletes each window's expired rows in one transaction.
//! Every `DELETE` repeats the whole test of expiry. The walk and its stored cursor therefore decide
//! only when a row is deleted, never whether.

mod catalog;
mod clocks;
mod condition;
mod config;
mod cursor;
mod db;
mod deadline;
mod expiry;
mod forecast;
mod pace;
mod range;
mod references;
mod report;
mod statements;
mod sweep;
mod target;
mod unit;
mod wait;
mod walk;
mod zone;

use aedile_plugin::{Failure, Host, Plugin, Report};

use self::config::Config;
use self::cursor::Cursor;
use self::db::Db;
use self::statements::Statements;
use self::sweep::Sweep;
use self::target::Target;

/// The run id of a preflight, a plan, a canary and `plugin test`.
const DRY_RUN: &str = "dry-run";

/// The plugin.
#[derive(Debug)]
pub struct RowTtl;

impl Plugin for RowTtl {
    // Serde's errors would not start with the key.
    type Config = serde_json::Map<String, serde_json::Value>;
    const MANIFEST: &'static str = include_str!("../manifest.json");

    fn validate(keys: &Self::Config) -> Result<(), String> {
        Config::parse(keys).map(drop)
    }

    fn tick(host: &mut impl Host, keys: &Self::Config) -> Result<Report, Failure> {
        let config = Config::parse(keys).map_err(Failure::Reject)?;
        let run = host.current_run()?.id;
        let db = Db::open(host, &config.database)?;
        if run == DRY_RUN && db.invents_results(host)? {
            return Ok(report::unchecked(&config.database));
        }
        let table = catalog::find(host, db, &config)?;
        let target = Target::new(db.dialect, &table, &config).map_err(Failure::Reject)?;

        let owner = cursor::owner(&run, keys, &target);
        let stored = Cursor::load(host, owner);
        let now = match run.as_str() {
            // `plugin test --at` simulates a time that the database does not share.
            DRY_RUN => host.now(),
            _ => clocks::now(host, db)?,
        };
        let began = stored.as_ref().map_or(now, |cursor| cursor.began.min(now));
        let statements = Statements::new(&target, began, config.ttl).map_err(Failure::Reject)?;
        if run == DRY_RUN && stored.is_none() {
            let forecast = forecast::make(host, db, &statements)?;
            // `plugin test` executes writes on its scratch database.
            if !db.executes_writes(host)? {
                return Ok(forecast);
            }
        }
        let cursor = stored.unwrap_or_else(|| Cursor::new(owner, began));
        Sweep::new(db, &config, statements, cursor).tick(host)
    }
}

aedile_plugin::export!(RowTtl);
