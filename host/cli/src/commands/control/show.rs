//! `aedile plugin show` and `history`, and the deployed part of `list`.

use aedile_control as control;
use aedile_control::{
    Action, Damaged, Heartbeat, JobReport, Membership, ModuleRef, Record, Revision, Wanted,
    WantedState, awaited_promotion, latest_number, state_version, why_unproven,
};
use aedile_log::NodeRecord;
use aedile_ops::overview::{Candidate, JobVersions, Overview};
use aedile_ops::runs::HeldRun;
use aedile_ops::{Cluster, Listing, Subject, check_name, format, rollout};
use aedile_state::State;
use serde_json::{Value, json};

use super::{changes, cluster, refused, render};
use crate::commands;
use crate::commands::status::word;
use crate::config::Config;
use crate::exit::Exit;
use crate::output::style::Style;
use crate::output::table::{Align, Table};
use crate::{output, settings};

/// Show one plugin.
pub(crate) async fn show(config: &Config, name: &str) -> anyhow::Result<Exit> {
    let name = check_name(name)?;
    let overview = commands::read_overview(config).await?;
    let (view, now) = (&overview.view, overview.now);
    let status = overview.jobs.get(name);
    let in_cluster = status.report.as_ref();
    let on_probation = in_cluster.is_some_and(|running| running.is_on_probation(&view.state));
    let state_version = state_version(&view.state, name);
    let membership = Membership::of(&view.state, name);
    let held = HeldRun::listed(&view.state, name);
    let newest = control::latest(&view.state, name);
    let cluster = cluster(config, None)?;
    let defaults = cluster.builtin_defaults(name)?;
    let JobVersions {
        live, candidate, ..
    } = overview.versions(name, defaults.as_ref());
    let shown = match (&live, &candidate) {
        (Some(live), Some(_)) if live.revision == 0 => None,
        (Some(live), Some(_)) => Some(Ok(Revision {
            number: live.revision,
            record: live.record.clone(),
        })),
        _ => newest.clone(),
    };
    let local = matches!(&shown, Some(Ok(revision))
        if control::uses_local_settings(&view.state, name, revision.number));
    let on_nodes: Vec<(&NodeRecord, JobReport)> = rollout::live(&overview.nodes, now)
        .filter_map(|record| Some((record, Heartbeat::of(record).plugin(name)?.clone())))
        .collect();
    if newest.is_none() && defaults.is_none() && on_nodes.is_empty() && status.health.is_none() {
        return Err(refused(format!(
            "there is no job `{name}`; `aedile plugin list` shows the available jobs"
        )));
    }
    if config.switch(settings::JSON)? {
        let on_nodes: Vec<Value> = on_nodes
            .iter()
            .map(|(record, status)| json!({"node": record.node, "seen": record.seen.0, "plugin": status}))
            .collect();
        output::json(&json!({
            "plugin": name,
            "now": now,
            "newest": newest.as_ref().map(|found| entry(&view.state, name, found)),
            "live": live,
            "candidate": candidate,
            "built_in": defaults.is_some(),
            "local_settings": local,
            "nodes": on_nodes,
            "cluster": in_cluster,
            "health": status.health,
            "held": held,
            "on_probation": on_probation,
            "state_version": state_version,
            "group": membership.group(),
            "refusal": overview.refusal,
        }))?;
    } else {
        commands::print_refusal(overview.refusal.as_ref());
        print(name, shown.as_ref(), defaults.as_ref(), local, now);
        if let Some(group) = membership.group() {
            output::line(&format!("group     {group}"));
        }
        if state_version > 0 {
            output::line(&format!("state     version {state_version}"));
        }
        if let Some(job) = &status.health {
            commands::health::print_fields(job, now);
        }
        if let Some(run) = &held {
            commands::health::print_held(run, now);
        }
        if let Some(plugin) = in_cluster.filter(|plugin| plugin.leads) {
            let state = word(&plugin.status.state);
            output::line(&format!("status    {state} on the leader, {}", plugin.node));
        }
        if let Some(plugin) = in_cluster {
            let next = commands::plugin::next_run(plugin, now);
            output::line(&format!("next run  {next}"));
        }
        if on_probation {
            output::line("probation until a tick completes work");
        }
        if let Some(candidate) = &candidate {
            print_candidate(name, candidate, live.is_some(), now);
        }
        print_nodes(&on_nodes, now);
    }
    Ok(match newest {
        Some(Err(_)) => Exit::Content,
        _ => Exit::Ok,
    })
}

fn entry(state: &State, name: &str, found: &Result<Revision, Damaged>) -> Value {
    match found {
        Ok(revision) => {
            let mut value = json!(revision.record);
            value["revision"] = json!(revision.number);
            let run_limits = revision.record.spec.run_limits;
            if !run_limits.is_empty() {
                value["run_limits"] = json!(run_limits);
            }
            let is_latest = revision.number == latest_number(state, name);
            if let Some(reason) = why_unproven(state, name, revision.number).filter(|_| is_latest) {
                value["awaits_promotion"] = json!(reason);
            }
            value
        }
        Err(damaged) => json!({
            "revision": damaged.number,
            "key": damaged.key,
            "damaged": damaged.damage.to_string(),
        }),
    }
}

fn print(
    name: &str,
    newest: Option<&Result<Revision, Damaged>>,
    defaults: Option<&Record>,
    local: bool,
    now: i64,
) {
    let style = Style::stdout();
    let record = match newest {
        Some(Ok(revision)) => {
            let record = &revision.record;
            output::line(&style.bold(&render::title(name, record)));
            let of = copied_revision(record).map(|of| format!(" of revision {of}"));
            output::line(&format!(
                "revision  {}: {}{} by {}, {}",
                revision.number,
                record.action,
                of.unwrap_or_default(),
                record.who,
                format::ago(record.at_ms, now)
            ));
            if !record.why.is_empty() {
                output::line(&format!("reason    {}", record.why));
            }
            if record.removed {
                output::line(&style.warn("removed   no node runs it, unless it is built in"));
                return;
            }
            if local {
                let state = if record.spec.enabled {
                    "enabled"
                } else {
                    "disabled"
                };
                output::line(&format!(
                    "settings  {state}, with each node's own configuration"
                ));
                return;
            }
            record
        }
        Some(Err(damaged)) => {
            output::line(&style.bold(name));
            output::line(&style.bad(&format!(
                "{damaged}. The revision is ignored, and any running version continues"
            )));
            return;
        }
        None => match defaults {
            Some(record) => {
                output::line(&style.bold(&format!("{name} (built in)")));
                output::line("revision  none: each node uses its own configuration");
                record
            }
            None => {
                output::line(&style.bold(name));
                output::line("revision  none: loaded from a node's plugin directory");
                return;
            }
        },
    };
    print_settings(record, style);
}

/// The revision that a rollback or a promotion has copied. Later changes inherit the field.
fn copied_revision(record: &Record) -> Option<u64> {
    match record.action {
        Action::Rollback | Action::Promote => record.of,
        _ => None,
    }
}

fn print_settings(record: &Record, style: Style) {
    if let ModuleRef::Stored(stored) = &record.module {
        output::line(&format!(
            "module    {}, {}",
            stored.digest,
            format::bytes(stored.size)
        ));
        if let Some(source) = &stored.source {
            output::line(&format!("source    {source}"));
        }
        let signed = stored.signature.as_ref().map_or("no", |_| "yes");
        output::line(&format!("signed    {signed}"));
    }
    let enabled = if record.spec.enabled {
        "yes".to_owned()
    } else {
        style.warn("no")
    };
    output::line(&format!("enabled   {enabled}"));
    for (key, value) in aedile_runtime::source::simple_keys(&record.spec) {
        let text = match value {
            // These have other lines.
            _ if matches!(key, "enabled" | "idempotent") => continue,
            Value::Bool(true) => "yes".to_owned(),
            Value::Bool(false) => "no".to_owned(),
            Value::String(text) => text,
            other => other.to_string(),
        };
        output::line(&format!("{key:<9} {text}"));
    }
    output::line(&format!("grants    {}", record.spec.grants.join(", ")));
    if !record.spec.kv_prefixes.is_empty() {
        output::line(&format!("keys      {}", record.spec.kv_prefixes.join(", ")));
    }
    output::line(&format!("schedule  {}", schedule(record)));
    let run_limits = record.spec.run_limits;
    if !run_limits.is_empty() {
        output::line(&format!("runs      {run_limits}"));
    }
    if let Ok(Value::Object(limits)) = serde_json::to_value(&record.spec.limits) {
        for (limit, value) in limits {
            output::line(&format!("limit     {limit} = {value}"));
        }
    }
    output::line(&format!("config    {}", render::config(record)));
}

fn print_candidate(name: &str, candidate: &Candidate, has_live_version: bool, now: i64) {
    let (style, record) = (Style::stdout(), &candidate.record);
    output::line("");
    output::line(&style.bold(&format!("candidate {}", render::title(name, record))));
    let (number, ago) = (candidate.revision, format::ago(record.at_ms, now));
    output::line(&format!(
        "revision  {number}: {} by {}, {ago}",
        record.action, record.who
    ));
    if let Some(canary) = &candidate.canary {
        let runs = format::count(canary.of.into(), "run");
        output::line(&format!(
            "canary    {} of {runs}, {} differ",
            canary.done, canary.differing
        ));
        output::line(&match &canary.awaits_promotion {
            Some(reason) => style.warn(&format!("waits for {}", awaited_promotion(name, reason))),
            None => {
                "          the leader makes one at once, then one per scheduled or requested run"
                    .to_owned()
            }
        });
    }
    if let Some(obstacle) = &candidate.obstacle {
        output::line(&style.warn(&format!("obstacle  {obstacle}")));
    }
    if has_live_version {
        changes::print_lines("changes   ", &candidate.differences);
    }
}

fn schedule(record: &Record) -> String {
    let schedule = &record.spec.schedule;
    let mut text = match (schedule.interval_ms, &schedule.cron, schedule.on_demand) {
        (Some(interval), ..) => format!("every {}", duration(interval)),
        (_, Some(cron), _) => format!("at {}", aedile_control::describe_cron(cron)),
        (_, _, true) => "on demand".to_owned(),
        _ => "manifest default".to_owned(),
    };
    let is_interval = schedule.is_interval();
    if let Some(jitter) = schedule.jitter_ms.filter(|_| is_interval) {
        text.push_str(&format!(", with up to {} of jitter", duration(jitter)));
    }
    text
}

fn duration(millis: u64) -> humantime::FormattedDuration {
    humantime::format_duration(std::time::Duration::from_millis(millis))
}

fn print_nodes(on_nodes: &[(&NodeRecord, JobReport)], now: i64) {
    output::line("");
    output::line(&Style::stdout().bold("on the nodes"));
    if on_nodes.is_empty() {
        output::line("  no live node reports this job");
        return;
    }
    let mut table = Table::new(&[
        ("node", Align::Left),
        ("seen", Align::Left),
        ("running", Align::Left),
        ("revision", Align::Right),
        ("state", Align::Left),
        ("desired", Align::Left),
    ]);
    let mut details = Vec::new();
    for (record, status) in on_nodes {
        table.row([
            record.node.clone(),
            format::ago(record.seen.0, now),
            match format::short(&status.digest) {
                "" => "-".to_owned(),
                digest => format!("{} ({digest})", status.version),
            },
            status
                .revision
                .map_or("-".to_owned(), |number| number.to_string()),
            word(&status.state),
            status.wanted.as_ref().map_or("-".to_owned(), desired),
        ]);
        let rollout = match status.wanted.as_ref().map(|wanted| &wanted.state) {
            Some(WantedState::Refused { reason } | WantedState::Retrying { reason, .. }) => {
                ("", Some(reason))
            }
            Some(WantedState::NeedsApproval { command, .. }) => ("to grant it: ", Some(command)),
            Some(WantedState::Canary { last, .. }) => ("differs: ", last.as_ref()),
            _ => ("", None),
        };
        for (what, reason) in [
            rollout,
            ("last failure: ", status.error.as_ref()),
            (
                "rolled back: ",
                status
                    .rolled_back_from
                    .as_ref()
                    .map(|rollback| &rollback.why),
            ),
        ] {
            if let Some(reason) = reason {
                details.push(format!("  {}: {what}{reason}", record.node));
            }
        }
    }
    commands::plugin::print_indented(&table);
    details.iter().for_each(|line| output::line(line));
}

fn desired(Wanted { number, state, .. }: &Wanted) -> String {
    match state {
        WantedState::Canary {
            done,
            of,
            differing,
            ..
        } => format!("revision {number}: canary, {done} of {of} runs, {differing} differ"),
        state => format!("revision {number}: {}", state.as_str()),
    }
}

/// List the revisions of a plugin.
pub(crate) async fn history(config: &Config, name: &str) -> anyhow::Result<Exit> {
    let name = check_name(name)?;
    let limit = commands::list_limit(config)?;
    let (view, now) = commands::read_view(config).await?;
    let mut all = control::history(&view.state, name);
    if all.is_empty() {
        return Err(refused(format!(
            "`{name}` has no history: it was never deployed. `aedile plugin list` shows what runs"
        )));
    }
    all.reverse();
    let damaged = all.iter().any(Result::is_err);
    if config.switch(settings::JSON)? {
        let revisions: Vec<Value> = all
            .iter()
            .map(|found| entry(&view.state, name, found))
            .collect();
        output::json(&json!({"plugin": name, "now": now, "revisions": revisions}))?;
    } else {
        let mut table = Table::new(&[
            ("revision", Align::Right),
            ("when", Align::Left),
            ("action", Align::Left),
            ("version", Align::Left),
            ("digest", Align::Left),
            ("author", Align::Left),
            ("reason", Align::Left),
        ]);
        let (shown, more) = output::cut(&all, limit);
        for found in shown {
            table.row(row(found, now));
        }
        table.lines().iter().for_each(|line| output::line(line));
        more.iter().for_each(|line| output::line(line));
        if let Some(Ok(Revision { number, .. })) = all.first()
            && let Some(reason) = why_unproven(&view.state, name, *number)
        {
            let awaited = awaited_promotion(name, &reason);
            output::line(&format!(
                "the canary of revision {number} waits for {awaited}"
            ));
        }
    }
    Ok(if damaged { Exit::Content } else { Exit::Ok })
}

fn row(found: &Result<Revision, Damaged>, now: i64) -> [String; 7] {
    match found {
        Ok(Revision { number, record }) => [
            number.to_string(),
            format::ago(record.at_ms, now),
            match copied_revision(record) {
                Some(of) => format!("{} ({of})", record.action),
                None => record.action.to_string(),
            },
            record.version.clone(),
            digest(record),
            record.who.clone(),
            record.why.clone(),
        ],
        Err(damaged) => {
            let number = damaged.number.map_or("?".to_owned(), |n| n.to_string());
            let reason = damaged.damage.to_string();
            [number.as_str(), "", "unreadable", "", "", "", &reason].map(str::to_owned)
        }
    }
}

fn digest(record: &Record) -> String {
    match record.module.digest() {
        Some(digest) => format::short(digest).to_owned(),
        None => "built in".to_owned(),
    }
}

/// What the operator wants of a plugin's latest revision.
fn desired_state(latest: &Record, versions: &JobVersions) -> String {
    match (&versions.candidate, &versions.live) {
        _ if latest.removed => "removed".to_owned(),
        _ if !latest.spec.enabled => "disabled".to_owned(),
        (None, _) => "enabled".to_owned(),
        (Some(_), None) => "candidate".to_owned(),
        (Some(_), Some(live)) if live.revision == 0 => {
            "candidate; the built-in module is live".to_owned()
        }
        (Some(_), Some(live)) => format!("candidate; revision {} is live", live.revision),
    }
}

/// The newest revision of every plugin that has one: a table of those listed, and all as JSON.
pub(crate) fn deployed(
    overview: &Overview,
    cluster: &Cluster,
    listing: &Listing,
) -> (Option<Table>, Value) {
    let (state, now) = (&overview.view.state, overview.now);
    let mut all: Vec<(String, Result<Revision, Damaged>, JobVersions)> = control::names(state)
        .into_iter()
        .filter_map(|name| {
            let newest = control::latest(state, &name)?;
            let builtin = cluster.builtin_defaults(&name).unwrap_or_default();
            let versions = overview.versions(&name, builtin.as_ref());
            Some((name, newest, versions))
        })
        .collect();
    let json = all
        .iter()
        .map(|(name, newest, versions)| {
            let mut value = entry(state, name, newest);
            value["plugin"] = json!(name);
            let JobVersions {
                live, candidate, ..
            } = versions;
            value["live_revision"] = json!(live.as_ref().map(|version| version.revision));
            value["candidate_revision"] = json!(candidate.as_ref().map(|version| version.revision));
            value
        })
        .collect();
    all.retain(|(name, ..)| listing.shows(Subject::Plugin(name)));
    if all.is_empty() {
        return (None, json);
    }
    let mut table = Table::new(&[
        ("plugin", Align::Left),
        ("revision", Align::Right),
        ("version", Align::Left),
        ("digest", Align::Left),
        ("desired", Align::Left),
        ("action", Align::Left),
        ("author", Align::Left),
        ("when", Align::Left),
    ]);
    for (name, newest, versions) in &all {
        table.row(match newest {
            Ok(Revision { number, record }) => [
                name.clone(),
                number.to_string(),
                record.version.clone(),
                digest(record),
                desired_state(record, versions),
                record.action.to_string(),
                record.who.clone(),
                format::ago(record.at_ms, now),
            ],
            Err(damaged) => {
                let mut cells = std::array::from_fn(|_| String::new());
                cells[0].clone_from(name);
                cells[5] = format!("unreadable: {}", damaged.damage);
                cells
            }
        });
    }
    (Some(table), json)
}
