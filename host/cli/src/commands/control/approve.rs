//! `aedile approve`: shows held runs, and starts those that the operator agrees to.

use std::time::Duration;

use aedile_ops::runs::{self, HeldRun, RequestedRun, RunTarget};
use aedile_ops::{Author, Cluster, format};
use serde_json::{Value, json};

use super::flags::locate;
use super::{author, cluster, refused, requested};
use crate::config::{Config, Source};
use crate::exit::Exit;
use crate::output::style::Style;
use crate::output::{self, line};
use crate::{commands, settings};

/// Runs the command.
pub(crate) async fn approve(config: &Config, names: &[String]) -> anyhow::Result<Exit> {
    let json = config.switch(settings::JSON)?;
    let is_confirmed = config.switch(settings::YES)?;
    let timeout = requested::timeout(config)?;
    let author = author(config, settings::WHY)?;
    let cluster = cluster(config, None)?;
    let held = find(config, names, &cluster, &author).await?;
    let may_ask = !is_confirmed && !json && output::is_interactive();
    let mut agreed = Vec::new();
    for run in &held {
        if !json {
            print(run);
        }
        if is_confirmed || (may_ask && ask(run)?) {
            agreed.push(run.clone());
        }
    }
    if agreed.is_empty() {
        if json {
            let entry =
                |run: &HeldRun| json!({"outcome": "held", "plugin": run.plugin, "held": run});
            let jobs: Vec<_> = held.iter().map(entry).collect();
            output::json(&json!({"jobs": jobs}))?;
        }
        let remedy = if may_ask {
            ""
        } else {
            "; to approve, add --yes"
        };
        return Err(refused(format!("nothing was approved{remedy}")));
    }
    let requests = runs::approve(&cluster, &agreed, &author).await?;
    report(&cluster, agreed.iter().zip(&requests), timeout, json).await
}

async fn find(
    config: &Config,
    names: &[String],
    cluster: &Cluster,
    author: &Author,
) -> anyhow::Result<Vec<HeldRun>> {
    // Only the command line says what is approved.
    let is_flag = config.source(settings::GROUP) == Some(&Source::Flag);
    let found = match (config.text(settings::GROUP).filter(|_| is_flag), names) {
        (Some(group), []) => runs::held_in_group(cluster, group, author).await,
        (None, [_, ..]) => runs::held(cluster, names, author).await,
        _ => {
            let text = "name either jobs or a --group; `aedile status` lists the held runs";
            return Err(refused(text));
        }
    };
    found.map_err(locate(config))
}

/// Prints what a run would do.
fn print(run: &HeldRun) {
    let style = Style::stdout();
    let (name, since) = (style.bold(&run.plugin), format::time(run.since));
    line(&format!("{name}: held at {since}"));
    line(&format!("  {}", output::diagnostic(&run.summary)));
    line(&format!("  count     {}", run.count_text()));
    if run.outdated {
        line(&style.warn(
            "  the job has changed since. If it now selects something else, this approval does not \
             count, and the run is checked again",
        ));
    }
}

fn ask(run: &HeldRun) -> std::io::Result<bool> {
    commands::ask(&format!("Approve this run of {}?", run.plugin))
}

/// Waits up to `timeout` in all for the approved runs, and prints what has become of each.
async fn report(
    cluster: &Cluster,
    approved: impl Iterator<Item = (&HeldRun, &RequestedRun)>,
    timeout: Duration,
    json: bool,
) -> anyhow::Result<Exit> {
    let began = cluster.clock.boot();
    let (mut exit, mut jobs) = (Exit::Ok, Vec::<Value>::new());
    for (held, request) in approved {
        if !json {
            let verb = Style::stdout().good("approved");
            line(&format!("{verb} {}", held.plugin));
        }
        let left = timeout.saturating_sub(cluster.clock.boot().since(began));
        let result = requested::follow(cluster, RunTarget::Existing(&request.id), left).await?;
        if let (_, failure @ Exit::Plugin) = requested::verdict(&result.request, timeout) {
            exit = failure;
        }
        if json {
            let mut document = requested::as_json(&result, timeout);
            document["held"] = json!(held);
            jobs.push(document);
        } else {
            requested::print(&result, "requested", timeout);
        }
    }
    if json {
        output::json(&json!({"jobs": jobs}))?;
    }
    Ok(exit)
}
