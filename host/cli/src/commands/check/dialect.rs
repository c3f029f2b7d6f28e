//! The dialect, and which of the settings this version of PicoMQ allows.

use aedile_log::{Reader, Verification, View, write_obstacle};
use aedile_runtime::compat::{DialectStatus, LeasePolicy, picomq_lease, unenforced_holds};
use aedile_runtime::{LeaseStatus, hold};

use super::Items;
use crate::commands::{dialect, lease};
use crate::config::Config;
use crate::{builtins, settings};

const WHAT: &str = "dialect";

/// Checks a log's view against the settings.
pub(super) async fn check(
    config: &Config,
    reader: &Reader,
    view: &View,
    verification: Option<Verification>,
    items: &mut Items,
) -> anyhow::Result<()> {
    let (now, leases) = lease::look(reader).await?;
    let state = &view.state;
    let status = DialectStatus::new(view, verification);
    items.ok(WHAT, dialect::line(&status, now));
    let guess = dialect::guess_warning(state).map(str::to_owned);
    for warning in [
        status.restriction,
        guess,
        write_obstacle(state, dialect::options(config).unwrap_or_default()),
    ]
    .into_iter()
    .flatten()
    {
        items.warn(WHAT, warning, "");
    }
    coexistence(config, view, &leases, items);
    match dialect::review(
        &builtins::configured(config).unwrap_or_default(),
        &config.services().unwrap_or_default(),
        state,
    ) {
        Ok(warnings) => warnings
            .into_iter()
            .for_each(|warning| items.warn("plugins", warning, "")),
        Err(error) => items.error("plugins", error),
    }
    Ok(())
}

/// Invalid settings were reported with the configuration and count as unset here.
fn coexistence(config: &Config, view: &View, leases: &[LeaseStatus], items: &mut Items) {
    let policy = LeasePolicy::of(view.state.dialect());
    if config.switch(settings::TAKE_OVER).unwrap_or(false) {
        match policy.check_take_over() {
            Ok(None) => {}
            Ok(Some(warning)) => items.warn("lease", warning, ""),
            Err(error) => items.error("lease", error),
        }
    }
    let ours = picomq_lease(leases).filter(|row| row.left_ms > 0 && !row.native);
    if let Some(row) = ours.filter(|_| policy != LeasePolicy::Shared) {
        let stopped = if policy == LeasePolicy::Never {
            "node failover and sweeps"
        } else {
            "token and TTL sweeps"
        };
        items.warn(
            "lease",
            format!(
                "Aedile occupies meta_lease ({}), which stops PicoMQ's {stopped}",
                row.last_holder
            ),
            if row.frozen.is_some() {
                "aedile lease unfreeze"
            } else {
                ""
            },
        );
    }
    let promised = hold::any(&view.state)
        || config.min_age().is_ok_and(|age| !age.is_zero())
        || config.text(settings::DELETE_RATE).is_some();
    if let Some(warning) = unenforced_holds(view.state.dialect(), leases).filter(|_| promised) {
        items.warn("holds", warning, "");
    }
}
