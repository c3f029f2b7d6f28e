//! `aedile plugin deploy` and the other commands that write or read revisions.
//!
//! Each one that writes makes one revision out of the newest: the whole setting
//! as it is to be. Who comes second is told who won, and nothing is lost.

mod carry;
pub(crate) mod changes;
mod deploy;
mod diff;
mod edit;
mod module;
mod run_now;
pub(crate) mod schema;
mod show;
mod wait;

pub(crate) use carry::{export, import};
pub(crate) use deploy::{Unfit, accepts, deploy};
pub(crate) use diff::diff;
pub(crate) use edit::{disable, enable, grant, remove, reset, revoke, rollback, set};
pub(crate) use run_now::run;
pub(crate) use show::{deployed, history, show};

use aedile_clock::SharedClock;
use aedile_log::{Log, View};
use aedile_runtime::control::{
    self, Action, Current, Damaged, ModuleRef, Record, Revision, Written, is_name, unreadable,
};
use clap::ArgMatches;
use serde_json::{Value, json};

use crate::commands::{self, parked::Refused};
use crate::config::Config;
use crate::exit::Exit;
use crate::output::style::Style;
use crate::output::{self, figures, progress};
use crate::settings::Setting;
use crate::{builtins, settings};

pub(crate) fn refused(text: impl Into<String>) -> anyhow::Error {
    Refused(text.into()).into()
}

/// The plugin that a command is about.
fn name(leaf: &ArgMatches) -> anyhow::Result<&str> {
    let name = leaf.get_one::<String>("name").map_or("", String::as_str);
    if is_name(name) {
        return Ok(name);
    }
    Err(refused(format!(
        "`{}` is no plugin's name: 1 to 64 characters of a-z, 0-9 and `-`, beginning with a letter",
        name.escape_debug()
    )))
}

/// Who does something, and why.
pub(crate) struct By {
    pub(crate) who: String,
    pub(crate) why: String,
}

impl By {
    pub(crate) fn new(config: &Config) -> anyhow::Result<Self> {
        Self::giving(config, settings::WHY)
    }

    /// The same where another setting has the reason.
    pub(crate) fn giving(config: &Config, reason: Setting) -> anyhow::Result<Self> {
        let who = match config.text(settings::WHO) {
            Some(who) => who.to_owned(),
            None => user_at_host(),
        };
        control::check_who(&who).map_err(|reason| config.wrong(settings::WHO, reason))?;
        let why = config.text(reason).unwrap_or_default().to_owned();
        control::check_why(&why).map_err(|wrong| config.wrong(reason, wrong))?;
        Ok(Self { who, why })
    }
}

fn user_at_host() -> String {
    let uid = nix::unistd::getuid();
    let user = match nix::unistd::User::from_uid(uid) {
        Ok(Some(user)) => user.name,
        _ => uid.to_string(),
    };
    let host = nix::unistd::gethostname()
        .ok()
        .and_then(|name| name.into_string().ok())
        .unwrap_or_else(|| "?".to_owned());
    format!("{user}@{host}")
}

/// The database, open for one change. One that no node has started on is refused.
pub(crate) struct Session {
    pub(crate) log: Log,
    pub(crate) clock: SharedClock,
}

impl Session {
    pub(crate) async fn open(config: &Config) -> anyhow::Result<Self> {
        let clock = commands::clock();
        let log = commands::existing_log(config, &clock).await?;
        Ok(Self { log, clock })
    }

    fn view(&self) -> std::sync::Arc<View> {
        self.log.view()
    }
}

/// The newest revision of a plugin, or what a built-in one runs with by itself.
fn current(config: &Config, view: &View, name: &str) -> anyhow::Result<Current> {
    let current = control::current(&view.state, name, || embedded(config, name))?;
    check_seen(config, name, current.previous)?;
    Ok(current)
}

/// The same for a change that needs the plugin to be there.
fn known(config: &Config, view: &View, name: &str) -> anyhow::Result<Current> {
    let current = current(config, view, name)?;
    if current.record.is_none()
        && current.removed.is_none()
        && let Some(text) = builtins::untold(name)
    {
        return Err(refused(text));
    }
    Ok(current)
}

/// Refuse what was decided by an older revision than the newest.
fn check_seen(config: &Config, name: &str, newest: u64) -> anyhow::Result<()> {
    let Some(text) = config.text(settings::IF_REVISION) else {
        return Ok(());
    };
    let seen: u64 = text.parse().map_err(|_| {
        let reason = format!("`{text}` is no number of a revision");
        config.wrong(settings::IF_REVISION, reason)
    })?;
    if seen == newest {
        return Ok(());
    }
    Err(Lost(format!(
        "`{name}` is at revision {newest}, not {seen}: somebody changed it. Nothing was written; \
         `aedile plugin history {name}` tells who"
    ))
    .into())
}

/// What a built-in plugin runs with while nobody has set anything in the log:
/// the configuration's settings, and the grants of its manifest.
fn embedded(config: &Config, name: &str) -> anyhow::Result<Option<Record>> {
    let Some((_, bytes)) = builtins::modules().find(|(known, _)| *known == name) else {
        return Ok(None);
    };
    if !builtins::present(config, name)? {
        return Ok(None);
    }
    let manifest = module::engine()?.inspect(bytes)?.manifest;
    let mut set = config.plugin(name);
    set.enabled |= config.enabled()?.contains(&name);
    let grants = manifest.grants.iter().map(ToString::to_string).collect();
    Ok(Some(control::by_itself(set, grants)))
}

/// What a change came to.
struct Done {
    name: String,
    record: Record,
    written: Written,
    /// For people, after the first line.
    notes: Vec<String>,
    /// For the JSON.
    more: Vec<(&'static str, Value)>,
}

impl Done {
    /// Write the revision.
    async fn write(
        session: &Session,
        name: &str,
        previous: u64,
        record: Record,
    ) -> anyhow::Result<Self> {
        let written = control::write(&session.log, name, previous, record.clone()).await?;
        // As it stands, with its time.
        let stands = match &written {
            Written::Written { number } => {
                control::revision(&session.view().state, name, *number).and_then(Result::ok)
            }
            _ => None,
        };
        Ok(Self {
            name: name.to_owned(),
            record: stands.map_or(record, |revision| revision.record),
            written,
            notes: Vec::new(),
            more: Vec::new(),
        })
    }

    /// Tell what became of it, after waiting for the nodes to follow.
    async fn finish(
        mut self,
        config: &Config,
        now: i64,
        limit: std::time::Duration,
    ) -> anyhow::Result<Exit> {
        let number = match self.written {
            Written::Written { number } | Written::Unchanged { number } => number,
            Written::Lost { .. } => 0,
        };
        self.notes.extend(edit::next_runs(config, now));
        let mut late = false;
        if number > 0 && !limit.is_zero() {
            let clock = commands::clock();
            let began = clock.boot();
            let removed = self.record.removed;
            let waits = wait::wait(config, &self.name, number, removed, limit);
            let nodes = progress::during(&clock, "waiting for the nodes", waits, || None).await?;
            let took = clock.boot().since(began);
            late = nodes
                .iter()
                .any(|node| !matches!(node.reached, wait::Reached::Done(_)));
            self.notes.extend(follow(&nodes, took));
            let nodes: Vec<Value> = nodes.iter().map(wait::OnNode::as_json).collect();
            self.more.push(("nodes", json!(nodes)));
        }
        let exit = self.tell(config, now)?;
        Ok(match exit {
            Exit::Ok if late => Exit::Plugin,
            exit => exit,
        })
    }

    /// Tell what became of it.
    fn tell(&self, config: &Config, now: i64) -> anyhow::Result<Exit> {
        let json = config.switch(settings::JSON)?;
        if json {
            output::json(&self.as_json())?;
        }
        let name = &self.name;
        match &self.written {
            Written::Lost { winner } => {
                if json {
                    return Ok(Exit::Lost);
                }
                Err(Lost(lost(name, winner, now)).into())
            }
            Written::Unchanged { number } => {
                if !json {
                    output::line(&match number {
                        0 => format!("unchanged: `{name}` has no revision"),
                        number => format!("unchanged: revision {number} of {name} says the same"),
                    });
                    self.notes.iter().for_each(|note| output::line(note));
                }
                Ok(Exit::Ok)
            }
            Written::Written { number } => {
                if !json {
                    output::line(&format!(
                        "{} {}: revision {number}",
                        Style::stdout().good(&done(self.record.action)),
                        what(name, &self.record),
                    ));
                    self.notes.iter().for_each(|note| output::line(note));
                }
                Ok(Exit::Ok)
            }
        }
    }

    fn as_json(&self) -> Value {
        let mut value = match &self.written {
            Written::Written { number } => json!({"outcome": "written", "revision": number}),
            Written::Unchanged { number } => json!({"outcome": "unchanged", "revision": number}),
            Written::Lost { winner } => match &**winner {
                Ok(winner) => json!({
                    "outcome": "lost",
                    "revision": winner.number,
                    "winner": winner.record,
                }),
                Err(damaged) => json!({
                    "outcome": "lost",
                    "revision": damaged.number,
                    "winner": damaged.to_string(),
                }),
            },
        };
        value["plugin"] = json!(self.name);
        value["record"] = json!(self.record);
        for (key, more) in &self.more {
            value[*key] = more.clone();
        }
        value
    }
}

/// What the nodes say, for people.
fn follow(nodes: &[wait::OnNode], took: std::time::Duration) -> Vec<String> {
    if nodes.is_empty() {
        return vec!["  no node is up to follow it; the next one that starts does".to_owned()];
    }
    let style = Style::stdout();
    let mut lines = Vec::new();
    let there: Vec<&str> = nodes
        .iter()
        .filter(|node| matches!(node.reached, wait::Reached::Done(_)))
        .map(|node| node.node.as_str())
        .collect();
    if !there.is_empty() {
        lines.push(format!(
            "  followed by {} after {}",
            there.join(", "),
            figures::span(took)
        ));
    }
    lines.extend(nodes.iter().filter_map(|node| match &node.reached {
        wait::Reached::Done(_) => None,
        wait::Reached::NotYet(text) => {
            Some(style.warn(&format!("  not yet by {}: {text}", node.node)))
        }
        wait::Reached::Never(text) => Some(style.bad(&format!("  not by {}: {text}", node.node))),
    }));
    lines
}

/// Somebody else was first.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub(crate) struct Lost(String);

fn lost(name: &str, winner: &Result<Revision, Damaged>, now: i64) -> String {
    match winner {
        Ok(winner) => {
            let record = &winner.record;
            let why = if record.why.is_empty() {
                String::new()
            } else {
                format!(" (\"{}\")", record.why)
            };
            format!(
                "somebody else changed `{name}` first: revision {} by {}, {}: {} {}{why}. Nothing was \
                 written; `aedile plugin diff {name}` shows what changed. Then try again",
                winner.number,
                record.who,
                figures::ago(record.at_ms, now),
                record.action,
                what(name, record),
            )
        }
        Err(damaged) => {
            format!("somebody else changed `{name}` first, and {damaged}. Nothing was written")
        }
    }
}

/// A plugin with its version and digest, for people.
fn what(name: &str, record: &Record) -> String {
    match &record.module {
        ModuleRef::Embedded => format!("{name} (built in)"),
        ModuleRef::Stored(stored) => format!(
            "{name} {} ({})",
            record.version,
            figures::short(&stored.digest)
        ),
    }
}

/// What was done.
fn done(action: Action) -> String {
    match action {
        Action::Set => "set".to_owned(),
        Action::Grant => "granted to".to_owned(),
        Action::Revoke => "revoked from".to_owned(),
        Action::Rollback => "rolled back to".to_owned(),
        Action::Reset => "reset".to_owned(),
        Action::Deploy => "deployed".to_owned(),
        Action::Enable => "enabled".to_owned(),
        Action::Disable => "disabled".to_owned(),
        Action::Remove => "removed".to_owned(),
        other => format!("{other}:"),
    }
}

#[cfg(test)]
mod tests {
    use aedile_runtime::control::StoredModule;

    use super::*;

    #[test]
    fn the_loser_is_told_who_won_what_they_did_and_what_to_do() {
        let module = ModuleRef::Stored(StoredModule {
            digest: "ab".repeat(32),
            size: 7,
            signature: None,
            source: None,
        });
        let mut record = Record::new(Action::Deploy, module, "1.2.0".to_owned());
        record = record.by(Action::Deploy, "ann@rack-4", "OPS-7");
        record.at_ms = 1_000;
        let winner = Ok(Revision { number: 4, record });
        let text = lost("kv-ttl", &winner, 4_000);
        for part in [
            "somebody else changed `kv-ttl` first: revision 4 by ann@rack-4, 3.0 s ago",
            "deploy kv-ttl 1.2.0 (abababababab",
            "(\"OPS-7\")",
            "Nothing was written; `aedile plugin diff kv-ttl`",
        ] {
            assert!(text.contains(part), "{part}: {text}");
        }
    }

    #[test]
    fn what_the_nodes_say_is_told_for_each_that_does_not_follow() {
        let node = |node: &str, reached| wait::OnNode {
            node: node.to_owned(),
            reached,
        };
        let nodes = [
            node("a", wait::Reached::Done("runs it".to_owned())),
            node("b", wait::Reached::NotYet("fetching".to_owned())),
            node("c", wait::Reached::Never("a flipped byte".to_owned())),
        ];
        let lines = follow(&nodes, std::time::Duration::from_millis(700)).join("\n");
        for part in [
            "followed by a after 700 ms",
            "not yet by b: fetching",
            "not by c: a flipped byte",
        ] {
            assert!(lines.contains(part), "{part}: {lines}");
        }
        assert!(follow(&[], std::time::Duration::ZERO)[0].contains("no node is up"));
    }
}
