//! `aedile plan`: what a pass would do now. Writes nothing.

use aedile_control::Reclaimed;
use aedile_ops::{Listing, Node, Subject};
use aedile_runtime::Plan;
use aedile_runtime::plan::{LeftObject, PlanTotals, PlannedCommand, PlannedPass};

use crate::commands::in_force::InForce;
use crate::commands::proposed::{CALL, Proposed};
use crate::commands::run::runtime_options;
use crate::commands::{self, METADATA_COMMAND};
use crate::config::Config;
use crate::exit::Exit;
use crate::output::style::Style;
use crate::output::table::{Align, Table};
use crate::output::{self, format, progress};
use crate::settings;

/// Compute and show the plan.
pub(crate) async fn run(config: &Config) -> anyhow::Result<Exit> {
    let json = config.switch(settings::JSON)?;
    let limit = commands::list_limit(config)?;
    let url = config.meta_url()?;
    let storage = config.storage()?;
    let own = config.services()?.node_config(&runtime_options(config)?);
    let clock = commands::clock();
    let in_force = commands::with_reader(config, async |reader| {
        Ok(InForce::read(config, &own, reader).await)
    })
    .await?;
    let mut node = Node::new("plan", url.clone(), storage.clone());
    node.clock = crate::commands::clock();
    node.runtime = runtime_options(&in_force.config)?;
    node.services = in_force.config.services()?;
    node.services.databases = config.databases()?;
    node.engine = config.engine()?;
    node.compile = config.compile();
    node.dialect = commands::dialect::options(config)?;
    let planned = Box::pin(node.plan_pass());
    let (pass, listing) = progress::during(&clock, "planning", planned, || None).await?;
    if json {
        in_force.json(&pass)?;
    } else {
        output::line(&format!("database {url}"));
        output::line(&format!("storage  {storage:#}"));
        for note in &in_force.notes {
            output::line(&format!("settings {note}"));
        }
        print(&pass, limit, &listing);
    }
    Ok(exit_of(&pass.plan.report))
}

/// A complete plan is a success, whatever it contains. It is a failure if a plugin or the
/// store left it incomplete.
fn exit_of(plan: &Plan) -> Exit {
    if plan.store_suspect.is_some() {
        Exit::Storage
    } else if plan.plugins.iter().any(|ticks| ticks.failure.is_some()) || !plan.problems.is_empty()
    {
        Exit::Plugin
    } else {
        Exit::Ok
    }
}

/// Whether the plan reports on PicoMQ's objects.
fn shows_objects(totals: &PlanTotals, listing: &Listing) -> bool {
    listing.shows(Subject::PicomqFigures(&[
        totals.deletes,
        totals.bytes,
        totals.cleans,
        totals.expires,
        totals.parked,
        totals.conflicts,
        totals.refused,
        totals.held,
        totals.waiting,
    ]))
}

fn print(pass: &PlannedPass, limit: Option<usize>, listing: &Listing) {
    let (plan, reclaimed) = (&pass.plan.report, &pass.plan.reclaimed);
    let style = Style::stdout();
    output::line(&format!(
        "log index {}, database time {}",
        plan.index,
        format::time(plan.now)
    ));
    if let Some(suspicion) = &plan.store_suspect {
        let what = match plan.totals.deletes {
            0 => "Nothing would be deleted",
            _ => "Some deletes would be blocked",
        };
        output::line(&style.bad(&format!("\n{what}: {suspicion}")));
    }
    deletes(plan, limit, style);
    cleans(plan, limit, style);
    orphans(plan, limit, style);
    expires(plan, limit, style);
    let shows_objects = shows_objects(&plan.totals, listing) || !reclaimed.is_empty();
    let noun = if shows_objects {
        "other command"
    } else {
        METADATA_COMMAND
    };
    let proposed = Proposed::of(plan);
    others(&proposed.commands, ("propose", noun), limit, style);
    if pass.reports.iter().any(|tick| !tick.summary.is_empty()) {
        output::heading(&style.bold("jobs"));
    }
    for tick in &pass.reports {
        super::print_tick(&format!("  {}: ", tick.plugin), tick);
    }
    others(&proposed.calls, ("make", CALL), limit, style);
    left(
        style.warn("conflicts: marks that contradict the catalog and are skipped"),
        &plan.conflicts,
        limit,
    );
    left(
        style.warn("parked: objects that cannot be deleted; see `aedile parked list`"),
        &plan.parked,
        limit,
    );
    left(style.warn("refused"), &plan.refused, limit);
    left(
        style.bold("held: objects protected by a hold; see `aedile hold list`"),
        &plan.held,
        limit,
    );
    for ticks in plan.plugins.iter().filter(|ticks| ticks.failure.is_some()) {
        let failure = ticks.failure.as_deref().unwrap_or_default();
        output::line(&style.bad(&format!(
            "\nplugin {} {} failed: {failure}",
            ticks.plugin, ticks.version
        )));
    }
    super::print_warnings(&plan.commands);
    for problem in &plan.problems {
        output::line(&style.bad(&format!(
            "\n{} cannot run: {}",
            problem.origin, problem.text
        )));
    }
    if shows_objects {
        totals(plan, reclaimed, style);
    } else {
        let commands = proposed.total(noun);
        output::heading(&style.bold(&format!("total: {commands}")));
    }
    output::line("nothing was written");
}

fn show(table: &Table, more: Option<String>) {
    table.print(2);
    if let Some(more) = more {
        output::line(&format!("  {more}"));
    }
}

fn deletes(plan: &Plan, limit: Option<usize>, style: Style) {
    if plan.deletes.is_empty() {
        return;
    }
    output::heading(&style.bold(&format!(
        "would delete {}",
        format::count(plan.totals.deletes, "object")
    )));
    let mut table = Table::new(&[
        ("object", Align::Right),
        ("bytes", Align::Right),
        ("mark", Align::Left),
        ("key", Align::Left),
        ("reason", Align::Left),
    ]);
    let (shown, more) = output::cut(&plan.deletes, limit);
    for delete in shown {
        table.row([
            delete.id.to_string(),
            delete.bytes.map_or("absent".to_owned(), format::bytes),
            delete.operation.clone(),
            delete.key.clone(),
            delete.reason.clone(),
        ]);
    }
    show(&table, more);
}

fn cleans(plan: &Plan, limit: Option<usize>, style: Style) {
    // Marks of deleted objects are already listed above.
    let kept: Vec<_> = plan
        .cleans
        .iter()
        .filter(|clean| clean.operation == "keep-data")
        .collect();
    if plan.cleans.is_empty() {
        return;
    }
    output::heading(&style.bold(&format!(
        "would remove {} from the destroyed queue: those above{}",
        format::count(plan.totals.cleans, "mark"),
        if kept.is_empty() {
            String::new()
        } else {
            format!(", and {} whose data is kept", kept.len())
        }
    )));
    let (shown, more) = output::cut(&kept, limit);
    let ids: Vec<String> = shown.iter().map(|clean| clean.id.to_string()).collect();
    if !ids.is_empty() {
        output::line(&format!("  data kept: {}", ids.join(" ")));
    }
    if let Some(more) = more {
        output::line(&format!("  {more}"));
    }
}

fn orphans(plan: &Plan, limit: Option<usize>, style: Style) {
    let Some(found) = &plan.orphans else {
        return;
    };
    if let Some(held) = &found.held {
        output::line(&style.bad(&format!("\nno orphan would be deleted: {held}")));
    }
    if found.orphans.is_empty() {
        return;
    }
    output::heading(&style.bold(&format!(
        "would keep {} ({}) for now",
        format::count(found.left, "orphan"),
        format::bytes(found.bytes)
    )));
    let mut table = Table::new(&[
        ("object", Align::Right),
        ("bytes", Align::Right),
        ("first seen", Align::Left),
        ("key", Align::Left),
        ("reason", Align::Left),
    ]);
    let (shown, more) = output::cut(&found.orphans, limit);
    for orphan in shown {
        table.row([
            orphan.id.to_string(),
            format::bytes(orphan.bytes),
            format::time(orphan.first_seen),
            orphan.key.clone(),
            orphan.reason.clone(),
        ]);
    }
    show(&table, more);
}

fn expires(plan: &Plan, limit: Option<usize>, style: Style) {
    if plan.expires.is_empty() {
        return;
    }
    output::heading(&style.bold(&format!(
        "would expire {}",
        format::count(plan.totals.expires, "reservation")
    )));
    let mut table = Table::new(&[
        ("object", Align::Right),
        ("expired", Align::Left),
        ("ago", Align::Left),
    ]);
    let (shown, more) = output::cut(&plan.expires, limit);
    for expiry in shown {
        table.row([
            expiry.id.to_string(),
            format::time(expiry.deadline),
            format::ago(expiry.deadline, plan.now),
        ]);
    }
    show(&table, more);
}

fn others(
    commands: &[&PlannedCommand],
    (verb, noun): (&str, &str),
    limit: Option<usize>,
    style: Style,
) {
    if commands.is_empty() {
        return;
    }
    output::heading(&style.bold(&format!(
        "would {verb} {}",
        format::count(commands.len() as u64, noun)
    )));
    let mut table = Table::new(&[
        ("plugin", Align::Left),
        ("command", Align::Left),
        ("details", Align::Left),
    ]);
    let (shown, more) = output::cut(commands, limit);
    for command in shown {
        table.row([
            command.plugin.clone(),
            command.command.clone(),
            command.detail.clone(),
        ]);
    }
    show(&table, more);
}

fn left(heading: String, objects: &[LeftObject], limit: Option<usize>) {
    if objects.is_empty() {
        return;
    }
    output::heading(&format!("{heading} ({})", objects.len()));
    let mut table = Table::new(&[
        ("object", Align::Right),
        ("mark", Align::Left),
        ("reason", Align::Left),
    ]);
    let (shown, more) = output::cut(objects, limit);
    for object in shown {
        table.row([
            object.id.to_string(),
            object.operation.clone(),
            object.reason.clone(),
        ]);
    }
    show(&table, more);
}

fn totals(plan: &Plan, reclaimed: &Reclaimed, style: Style) {
    let totals = plan.totals;
    output::heading(&style.bold(&format!(
        "total: {} ({}) deleted, {} cleaned, {} expired, {}",
        format::count(totals.deletes, "object"),
        format::bytes(totals.bytes),
        format::count(totals.cleans, "mark"),
        format::count(totals.expires, "reservation"),
        Proposed::of(plan).total("other command"),
    )));
    output::line(&format!("would reclaim {}", format::reclaimed(reclaimed)));
    output::line(&format!(
        "remaining: {}, {} parked, {} refused, {} held",
        format::count(totals.conflicts, "conflict"),
        totals.parked,
        totals.refused,
        totals.held
    ));
    if totals.waiting > 0 {
        output::line(&format!(
            "within the undelete window (--min-age): {}",
            format::count(totals.waiting, "mark")
        ));
    }
    output::line("`aedile usage` shows what else the store holds and how to reclaim it");
}
