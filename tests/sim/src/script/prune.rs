//! A prune of modules beside a deploy.

use std::num::NonZeroU64;
use std::time::Duration;

use aedile_ops::removal::prune_with_modules;
use aedile_ops::{Author, Change, Cluster, Deploy};
use aedile_tests_support::guests::modules::Module;

use super::{Sim, TIMEOUT};
use crate::{bucket, node};

impl Sim {
    /// Prunes the history and the modules of the plugin `job`, and deploys a module of it `delay`
    /// later. Returns the number of modules that the prune deleted.
    pub fn deploy_during_prune(&mut self, module: &Module, delay: Duration) -> u64 {
        let deploy = Change::Deploy(Deploy::new(module.bytes.to_vec(), "test"));
        let machine = self.operator();
        self.0.reset(machine);
        self.0.route(&node::url(machine));
        let both = async move |port: crate::world::Port, clock: aedile_clock::SharedClock| {
            let mut cluster = Cluster::new(node::url(port.machine).parse().expect("a URL"));
            cluster.storage = bucket::uri(bucket::OWN).parse().ok();
            cluster.clock = clock.clone();
            let prune = prune_with_modules(&cluster, "job", Some(NonZeroU64::MIN), false);
            let deploy = async {
                clock.sleep(delay).await;
                cluster.apply(deploy, &Author::new("operator", "")).await
            };
            let (pruned, deployed) = tokio::join!(Box::pin(prune), Box::pin(deploy));
            deployed.expect("a deploy");
            pruned.expect("a prune").1.deleted
        };
        self.on_operator(TIMEOUT, both).expect("it ends")
    }
}
