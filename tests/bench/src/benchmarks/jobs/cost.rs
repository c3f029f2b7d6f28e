//! The CPU time of a product and its database server.

use std::time::Duration;

use aedile_tests_support::wait::clock;

use super::server::Server;
use super::until;
use crate::process::cpu_time;
use crate::{Bar, Measurement, Unit};

/// Long enough for the heartbeat that follows some work.
const AFTERMATH: Duration = Duration::from_secs(2);
/// Processes are quiet if they use less than a fifth of a core for this long.
const QUIET_PERIOD: Duration = Duration::from_millis(250);
const QUIET_MS: f64 = 50.0;

/// CPU time in milliseconds.
#[derive(Clone, Copy, Debug)]
pub(super) struct Cost {
    nodes: f64,
    database: f64,
}

impl Cost {
    pub(super) fn total(&self) -> f64 {
        self.nodes + self.database
    }
}

/// The processes whose time counts.
pub(super) struct Meter<'a> {
    pub(super) server: &'a Server,
    pub(super) nodes: Vec<u32>,
}

impl Meter<'_> {
    fn read(&self) -> anyhow::Result<Cost> {
        let nodes = self.nodes.iter().copied().map(cpu_time);
        Ok(Cost {
            nodes: nodes.sum::<anyhow::Result<Duration>>()?.as_secs_f64() * 1e3,
            database: self.server.cpu_time()?.as_secs_f64() * 1e3,
        })
    }

    /// The cost of each of the `units` that `work` consists of.
    pub(super) async fn during(
        &self,
        units: usize,
        work: impl Future<Output = anyhow::Result<()>>,
    ) -> anyhow::Result<Cost> {
        let before = self.read()?;
        work.await?;
        let after = self.read()?;
        Ok(Cost {
            nodes: (after.nodes - before.nodes) / units as f64,
            database: (after.database - before.database) / units as f64,
        })
    }

    /// Like [`Meter::during`], including what the processes do afterwards.
    pub(super) async fn until_quiet(
        &self,
        units: usize,
        work: impl Future<Output = anyhow::Result<()>>,
    ) -> anyhow::Result<Cost> {
        let all = async {
            work.await?;
            self.settle().await
        };
        self.during(units, all).await
    }

    pub(super) async fn settle(&self) -> anyhow::Result<()> {
        clock().sleep(AFTERMATH).await;
        until("the processes are quiet", async || {
            let before = self.read()?.total();
            clock().sleep(QUIET_PERIOD).await;
            Ok(self.read()?.total() - before < QUIET_MS)
        })
        .await
    }
}

/// A row for the total, which has the target, and a row for each share.
pub(super) fn rows(
    what: &str,
    product: &[Cost],
    name: &'static str,
    baseline: &[Cost],
    max_ratio: f64,
) -> Vec<Measurement> {
    let row = |what: &str, share: fn(&Cost) -> f64| {
        let samples = |costs: &[Cost]| costs.iter().map(share).collect();
        Measurement::new(what, Unit::Milliseconds, samples(product)).beside(name, samples(baseline))
    };
    vec![
        row(what, Cost::total).must(Bar::RatioAtMost(max_ratio)),
        row("of which the nodes", |cost| cost.nodes),
        row("of which the database", |cost| cost.database),
    ]
}
