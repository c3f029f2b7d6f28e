//! `aedile hold`: protects objects and streams from deletion.

use aedile_control::hold::{Hold, Target, holds};
use aedile_ops::controls::{Held, Released};
use aedile_ops::{Author, Error};
use aedile_state::{ObjectId, Registry, State};
use serde::Serialize;

use crate::commands::control::author;
use crate::config::Config;
use crate::exit::Exit;
use crate::output::style::Style;
use crate::output::table::{Align, Table};
use crate::output::{self, format};
use crate::{commands, settings};

/// The JSON output of `hold add` and `hold rm`.
#[derive(Serialize)]
#[serde(tag = "outcome", rename_all = "kebab-case")]
enum Done<'a> {
    Held(Added<'a>),
    Unenforceable(Added<'a>),
    Released { holds: &'a [Hold] },
}

#[derive(Serialize)]
struct Added<'a> {
    since: i64,
    until: Option<i64>,
    who: &'a str,
    target: Option<&'a Target>,
    targets: &'a [Target],
    warning: Option<&'a str>,
}

impl<'a> Added<'a> {
    fn new(held: &'a Held, until: Option<i64>, author: &'a Author) -> Self {
        Self {
            since: held.since,
            until,
            who: &author.who,
            target: held.targets.first(),
            targets: &held.targets,
            warning: held.warning.as_deref(),
        }
    }
}

/// The JSON output of `hold list`.
#[derive(Serialize)]
struct List<'a> {
    now: i64,
    holds: Vec<Named<'a>>,
}

#[derive(Serialize)]
struct Named<'a> {
    #[serde(flatten)]
    hold: &'a Hold,
    name: Option<&'a str>,
}

/// `aedile hold add`.
pub(crate) async fn add(config: &Config, text: &str) -> anyhow::Result<Exit> {
    let author = author(config, settings::REASON)?;
    let cluster = commands::database(config)?;
    let controls = cluster.controls(&author);
    let until = config.until(settings::UNTIL, controls.now().await?)?;
    let json = config.switch(settings::JSON)?;
    let result = controls.hold(text, until).await;
    if json && let Err(Error::Unenforceable { held, .. }) = &result {
        output::json(&Done::Unenforceable(Added::new(held, until, &author)))?;
    }
    let held = result?;
    if json {
        output::json(&Done::Held(Added::new(&held, until, &author)))?;
        return Ok(Exit::Ok);
    }
    let state = &held.state;
    let registry = Registry::of(state);
    for &target in &held.targets {
        let end = match until {
            Some(until) => format!("until {}", format::time(until)),
            None => format!("until `aedile hold rm {}`", argument(target)),
        };
        output::line(&format!(
            "{} is held {end}{}",
            target.label(&registry),
            note(state, target)
        ));
    }
    if let Some(warning) = &held.warning {
        output::line(&Style::stdout().warn(&format!("warning: {warning}")));
    }
    Ok(Exit::Ok)
}

/// Formats a target as a command-line argument.
fn argument(target: Target) -> String {
    match target {
        Target::Object(id) => id.to_string(),
        Target::Stream(id) => format!("stream:{id}"),
    }
}

/// A note for a target that is already destroyed or deleted.
fn note(state: &State, target: Target) -> &'static str {
    match target {
        Target::Object(id) if state.mark(id).is_some() => {
            ": it is marked as destroyed, but stays in the store"
        }
        Target::Object(id) if !state.is_live(id) && !state.is_reserved(id) => {
            ": it is not in the catalog, but any copy or version in the store is kept"
        }
        Target::Stream(id) if state.stream(id).is_none() => {
            ": the stream is deleted, but its objects still in the destroyed queue or the trash are kept"
        }
        _ => "",
    }
}

/// `aedile hold rm`.
pub(crate) async fn remove(config: &Config, text: &str) -> anyhow::Result<Exit> {
    let author = Author::new("", "");
    let cluster = commands::database(config)?;
    let Released { holds, .. } = cluster.controls(&author).release(text).await?;
    if config.switch(settings::JSON)? {
        output::json(&Done::Released { holds: &holds })?;
    } else if holds.is_empty() {
        output::line("no holds to release");
    } else {
        for hold in &holds {
            output::line(&format!("released: {}", hold.released()));
        }
    }
    Ok(Exit::Ok)
}

/// `aedile hold list`.
pub(crate) async fn list(config: &Config) -> anyhow::Result<Exit> {
    let json = config.switch(settings::JSON)?;
    let (view, now) = commands::read_view(config).await?;
    let state = view.state;
    let found = holds(&state);
    let registry = Registry::of(&state);
    if json {
        let holds = found.iter().map(|hold| Named {
            hold,
            name: hold.target.name(&registry),
        });
        let holds = holds.collect();
        output::json(&List { now, holds })?;
    } else {
        print(&found, &state, &registry, now);
    }
    Ok(Exit::Ok)
}

fn print(holds: &[Hold], state: &State, registry: &Registry, now: i64) {
    if holds.is_empty() {
        output::line("nothing is held");
        return;
    }
    let mut table = Table::new(&[
        ("target", Align::Left),
        ("state", Align::Left),
        ("by", Align::Left),
        ("since", Align::Left),
        ("until", Align::Left),
        ("reason", Align::Left),
    ]);
    for hold in holds {
        let until = hold.until.map_or("no expiry".to_owned(), |until| {
            let over = if until <= now { " (expired)" } else { "" };
            format!("{}{over}", format::time(until))
        });
        table.row([
            hold.target.label(registry),
            state_name(state, hold.target).to_owned(),
            hold.who.clone(),
            format::ago(hold.since, now),
            until,
            hold.why.clone(),
        ]);
    }
    table.print(0);
}

/// The target's state in the metadata, in one word.
fn state_name(state: &State, target: Target) -> &'static str {
    let object = |id: ObjectId| match () {
        () if state.is_live(id) => "live",
        () if state.mark(id).is_some() => "destroyed",
        () if state.is_reserved(id) => "reserved",
        () => "uncatalogued",
    };
    match target {
        Target::Object(id) => object(id),
        Target::Stream(id) if state.stream(id).is_some() => "exists",
        Target::Stream(_) => "deleted",
    }
}
