//! Contends for the lease rows that the cluster's dialect requires.

use std::time::Duration;

use aedile_control::compat::{LeasePolicy, picomq_lease};
use aedile_control::model::error::chain;
use aedile_control::model::status::lease_statuses;
use aedile_lease::{Keeper, LeaseName, LeaseOptions};

use crate::node::context::NodeContext;

/// The keeper that elects a leader and, on request, one that occupies PicoMQ's row.
#[derive(Debug)]
pub(crate) struct Election {
    pub(crate) keeper: Keeper,
    /// Holds `meta_lease` only to keep PicoMQ's cleaner from running. No tick runs under it.
    occupier: Option<Keeper>,
}

fn policy(context: &NodeContext) -> LeasePolicy {
    LeasePolicy::of(context.deps.log.view().state.dialect())
}

impl Election {
    pub(crate) fn new(keeper: Keeper) -> Self {
        Self {
            keeper,
            occupier: None,
        }
    }

    /// Whether the keeper contends for `meta_lease` although the dialect forbids it.
    pub(crate) fn is_misplaced(&self, context: &NodeContext) -> bool {
        self.keeper.options().name == LeaseName::Shared && policy(context) != LeasePolicy::Shared
    }

    /// Moves a misplaced keeper to Aedile's own row. Its term must have ended.
    pub(crate) async fn relocate(&mut self, context: &NodeContext) -> Result<(), String> {
        if !self.is_misplaced(context) {
            return Ok(());
        }
        // An operator's freeze must keep stopping this node after the move.
        let leases = lease_statuses(&context.deps.log)
            .await
            .map_err(|error| chain(&error))?;
        if let Some(row) = picomq_lease(&leases)
            && let Some(by) = &row.frozen
        {
            tracing::error!(
                by,
                "meta_lease is frozen, which stops PicoMQ's own sweeps and failover; run `aedile lease unfreeze`"
            );
            let freezer = context.deps.freezer.clone().on(LeaseName::own_row());
            let length = Duration::from_millis(row.left_ms);
            freezer
                .freeze(by, Some(length))
                .await
                .map_err(|error| chain(&error))?;
        }
        self.keeper
            .move_to_own_row()
            .await
            .map_err(|error| chain(&error))?;
        let dialect = context.deps.log.view().state.dialect();
        tracing::info!(%dialect, "electing on Aedile's own lease row");
        if self.keeper.options().take_over {
            match policy(context).check_take_over() {
                Ok(None) => {}
                Ok(Some(warning)) => tracing::warn!("{warning}"),
                Err(error) => tracing::error!(%error, "ignoring --take-over"),
            }
        }
        Ok(())
    }

    /// Decides whether giving up `meta_lease` now would reserve it for Aedile nodes.
    pub(crate) fn update_reservation(&self, context: &NodeContext) {
        let yields = context.store_health.access.borrow().problem().is_some();
        let protects = context.protects_data() && (self.keeper.options().take_over || yields);
        // Until a node has registered, this may be a PicoMQ that needs its row for failover.
        let unknown = context.deps.log.view().state.counts().nodes == 0;
        let reserve = protects && !unknown && !self.is_misplaced(context);
        for keeper in self.occupier.iter().chain([&self.keeper]) {
            keeper.set_reserving(reserve);
        }
    }

    /// Contends for PicoMQ's row, where that is requested and allowed.
    pub(crate) async fn occupy(&mut self, context: &NodeContext) {
        let options = self.keeper.options();
        let wanted = options.take_over
            && options.name == LeaseName::own_row()
            && policy(context) == LeasePolicy::OnRequest;
        if !wanted {
            return self.vacate(context).await;
        }
        if self.occupier.is_none() {
            let options = LeaseOptions {
                name: LeaseName::Shared,
                ..options.clone()
            };
            match Keeper::start(options, context.deps.clock.clone()) {
                Ok(keeper) => self.occupier.insert(keeper).set_eligible(Ok(())),
                Err(error) => tracing::error!(%error, "cannot contend for PicoMQ's lease"),
            }
        }
        self.update_reservation(context);
    }

    /// Stops contending for PicoMQ's row.
    pub(crate) async fn vacate(&mut self, context: &NodeContext) {
        self.update_reservation(context);
        if let Some(occupier) = self.occupier.take() {
            occupier.stop().await;
        }
    }

    /// Gives up every row. The ticks must have ended.
    pub(crate) async fn stop(mut self, context: &NodeContext) {
        self.vacate(context).await;
        self.keeper.stop().await;
    }
}
