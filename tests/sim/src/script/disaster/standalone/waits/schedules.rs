//! W6 and W7: nothing automatic changes a schedule, and missed times are recorded.

use std::sync::LazyLock;

use aedile_ops::{Author, Change, Deploy};
use serde_json::json;

use super::super::checks::{OWN_NODES, PROMPTLY};
use super::{NEVER, Script, Trouble};
use crate::jobs::probe::{BROKEN, End, Kind, Reply, SOUND};
use crate::jobs::{Revision, secs};
use crate::world::nanos;

const KIND: Kind = Kind {
    effect: Some("commands.delete-kv"),
    reads_run: false,
};

/// A sound and a broken version of a job with effects.
pub(super) static MODULES: LazyLock<[Vec<u8>; 2]> =
    LazyLock::new(|| [SOUND[0], BROKEN].map(|version| KIND.build(version)));

impl Script<'_> {
    /// Ends a probation with requests that fail.
    fn fail_requests(&mut self, job: &str) {
        for _ in 0..3 {
            self.cluster.attempt(&format!("plugin run {job} --wait"));
        }
    }

    fn assert_not_due(&mut self, job: &str) {
        self.cluster.advance(secs(3));
        let since = self.cluster.now();
        self.trouble(&[Trouble::Nothing, Trouble::StepDown, Trouble::Restart]);
        self.cluster.advance(PROMPTLY);
        let violation = "W6: a job has run on the schedule that was replaced";
        self.cluster
            .assert_never(violation, OWN_NODES, since, |act| act.is_tick_of(job));
    }

    pub(super) fn fail_after_new_schedule(&mut self) {
        let job = self.deploy(0, "--every 2s --wait");
        self.cluster.advance(secs(8));
        self.cluster
            .aedile(0, &format!("plugin set {job} {NEVER} --wait"));
        self.application(|application| application.lacks_table = true);
        self.fail_requests(&job);
        self.application(|application| application.lacks_table = false);
        self.assert_not_due(&job);
        self.cluster.fired("W6: a failing job kept its schedule");
    }

    pub(super) fn deploy_broken_module_with_schedule(&mut self) {
        self.deployed += 1;
        let job = format!("job.{}", self.deployed);
        let (key, contents) = Reply::at_once(End::Done).file(&job);
        self.cluster.scenario.picomq.store(&key, Some(contents));
        let schedules = [json!({"every": "2s"}), json!({"cron": "0 3 29 2 *"})];
        for (module, schedule) in MODULES.iter().zip(schedules) {
            let mut deploy = Deploy::new(module.clone(), "a probe");
            deploy.instance = Some(job.clone());
            deploy.grants.names = KIND.grants();
            deploy.settings = serde_json::from_value(schedule).expect("valid settings");
            let author = Author::new("operator", "");
            let apply = async move |cluster: aedile_ops::Cluster| {
                cluster.apply(Change::Deploy(deploy), &author).await
            };
            self.cluster.scenario.command(apply).expect("a deploy");
            self.cluster.advance(secs(10));
        }
        self.fail_requests(&job);
        self.assert_not_due(&job);
        let latest = Revision::all(&self.cluster.sim().state(), &job)
            .pop()
            .expect("a revision");
        assert_eq!(
            latest.live.module, SOUND[0],
            "W6: a broken module has stayed"
        );
        self.cluster
            .fired("W6: a module went back, and its schedule stayed");
    }

    /// Nobody leads for several cron times.
    pub(super) fn miss_cron_times(&mut self) {
        const PERIOD_MS: i64 = 10_000;
        let job = self.deploy(0, "--cron '*/10 * * * * *' --deadline 4s");
        self.await_entry("W7", &job, &["done"], PROMPTLY);
        let absence = self.seconds(25, 70);
        if self.cluster.chance(500) {
            self.cluster.aedile(0, "lease freeze");
            self.cluster.advance(secs(absence));
            self.cluster.aedile(0, "lease unfreeze");
        } else {
            self.cluster.terminate(OWN_NODES);
            self.cluster.advance(secs(absence));
            self.cluster.boot_all();
        }
        let end = self.cluster.now() + nanos(PROMPTLY);
        self.advance_to(end);
        self.cluster
            .aedile(0, &format!("plugin disable {job} --wait"));

        let history = self.cluster.history(&job);
        let missed: Vec<_> = history
            .iter()
            .filter(|entry| entry.outcome == "missed")
            .collect();
        let [missed] = missed[..] else {
            panic!("W7: the missed times have no entry, or several: {history:#?}");
        };
        let done = history.iter().filter(|entry| entry.outcome == "done");
        let (before, after): (Vec<_>, Vec<_>) = done.partition(|entry| entry.id < missed.id);
        let periods: Vec<_> = before
            .iter()
            .map(|entry| entry.started.0 / PERIOD_MS)
            .collect();
        let is_first = periods.windows(2).all(|pair| pair[1] == pair[0] + 1);
        assert!(
            is_first && !after.is_empty(),
            "W7: a later run is recorded first: {history:#?}"
        );
        assert_eq!(
            self.charges(&job).len(),
            before.len() + after.len(),
            "W7: the charges of {job}"
        );
        self.cluster.fired("W7: missed cron times shared an entry");
    }
}
