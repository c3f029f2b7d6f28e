//! A cluster without PicoMQ: swaps, failovers, a growing log, lost or outdated databases, copies
//! and wrong stores. Its nodes and most commands run the command line.

mod checks;
mod copies;
mod large_values;
mod lost_commits;
mod nodes;
mod old_dumps;
pub(crate) mod repeats;
pub(crate) mod waits;
mod wrong_stores;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, LazyLock};
use std::time::Duration;

use aedile_engine::{Engine, Plugin};
use aedile_ops::recovery::Restore;
use aedile_ops::{Author, Change, Deploy, Error, Node};
use aedile_state::{Command, Dialect, codec};
use aedile_tests_support::guests::modules::Module;
use tempfile::NamedTempFile;

use self::checks::{OWN_NODES, PROMPTLY};
use super::Scenario;
use crate::database::Tables;
use crate::node;
use crate::plan::{Fault, Plan};
use crate::run::Outcome;
use crate::script::Sim;
use crate::script::alarms::Alarm;
use crate::world::Server;

const NODES: usize = 2;
/// The machine of a node that has the wrong database or store.
const GUEST: usize = NODES;
/// The job that the operator changes.
const JOB: &str = "job";
/// A job that nobody changes. It may have a lease of its own.
const BYSTANDER: &str = "bystander";
/// The manual's interval between snapshots, and the rows that are kept below one.
const ROW_LIMIT: u64 = 1024;
const MAX_ROWS: usize = 2 * ROW_LIMIT as usize;
/// Longer than the manual's interval between backups.
const BACKUP_DELAY: Duration = Duration::from_secs(75);
const VERSION_KEY: &str = "aedile/kv/job/version";

/// The events that a long campaign must include.
pub(crate) const KINDS: [&str; 43] = [
    "C1: a node had a stale store",
    "C1: a node had an empty store",
    "C1: a node had another cluster's store",
    "C1: a stale store did not get the first id",
    "C1: a wrong store had the right address",
    "C1: an empty store did not get the first id",
    "C1: another cluster's store did not get the first id",
    "C1: running nodes lost their store",
    "C1: the database and the store were moved together",
    "C1: the store was moved",
    "C2: a job waited for a lost decision",
    "C2: a job waited through a restart",
    "C2: commits were lost while the store was down",
    "C2: jobs resumed without an operator",
    "C2: other rows replaced the lost ones",
    "C3: a dump was loaded under running nodes",
    "C3: a failover lost rows that a backup has",
    "C3: a job stayed disabled through an old dump",
    "C3: an old dump ran nothing while the store was down",
    "C3: an old dump was kept",
    "C3: an old dump was restored",
    "C3: nodes started on an old dump",
    "C4: a copy started while the store was down",
    "C4: a copy waited beside its original",
    "C4: a copy waited through a change of leader",
    "C4: a copy waited through a restart",
    "C4: a copy waited through an outage of the store",
    "C4: a crashed cluster was moved",
    "C4: a node kept the old address after a move",
    "C4: an old database started before its successor",
    "C4: an old database started beside its successor",
    "C4: the database was moved",
    "PicoMQ started on a standalone database",
    "a job was swapped",
    "a restore to an earlier time was undone",
    "a time before a truncation was restored",
    "a used database became standalone",
    "an outdated database outgrew its backups",
    "the database was lost after a clean stop",
    "the database was lost in a crash",
    "the log was truncated",
    "the log was truncated by its size",
    "the store failed while the log exceeded its size",
];

/// Each writes its own index to [`VERSION_KEY`].
static VERSIONS: LazyLock<[Module; 2]> = LazyLock::new(|| {
    ["0", "1"].map(|value| Module::noter("job", &format!("1.{value}.0"), "version", value))
});

static BYSTANDER_MODULE: LazyLock<Module> =
    LazyLock::new(|| Module::noter(BYSTANDER, "1.0.0", "note", "1"));

static ENGINE: LazyLock<(Arc<Engine>, Vec<Plugin>)> = LazyLock::new(|| {
    let builtins = node::DEFAULTS
        .into_iter()
        .filter_map(|name| Some(aedile_builtins::find(name)?.bytes));
    let jobs = VERSIONS.iter().chain([&*BYSTANDER_MODULE]);
    node::engine_with(builtins.chain(jobs.map(|module| &module.bytes[..])))
});

/// The cluster of a seed. Its nodes have no setting for running without PicoMQ.
pub(crate) fn plan(seed: u64) -> Plan {
    Plan {
        seed,
        nodes: NODES,
        stock: true,
        ttl: Duration::from_secs(3),
        ..Plan::quiet(Dialect::Base)
    }
}

/// The first 500 seeds are short, to suit an unoptimised build.
fn action_count(seed: u64) -> usize {
    match seed {
        ..=500 if seed % 5 < 2 => 2,
        ..=500 => 1,
        _ => 10,
    }
}

/// Runs the scenario of [`plan`].
pub(crate) fn run(plan: &Plan) -> Outcome {
    let with_guest = Plan {
        nodes: GUEST + 1,
        ..plan.clone()
    };
    super::play(&with_guest, |scenario| {
        scenario.picomq.sim.0.engine = ENGINE.0.clone();
        scenario.picomq.sim.0.shared.lock().acts = Some(Vec::new());
        let config = None;
        Jobs { scenario, config }.play();
    })
}

impl Scenario {
    /// Does what `run --standalone` does before it starts a node.
    pub(super) fn declare_standalone(&mut self) -> Result<(), Error> {
        self.command(async |cluster| {
            let mut node = Node::new("first", cluster.url, cluster.storage.expect("a store"));
            (node.clock, node.standalone) = (cluster.clock, true);
            node.open().await?.log.close().await;
            Ok(())
        })
    }
}

type Action<Script> = fn(&mut Script);

struct Jobs<'a> {
    scenario: &'a mut Scenario,
    /// The configuration file of all processes.
    config: Option<NamedTempFile>,
}

impl Jobs<'_> {
    fn play(&mut self) {
        if self.chance(500) {
            self.start();
            self.swap();
            let before = self.kept();
            self.scenario
                .declare_standalone()
                .expect("only Aedile has used the database");
            assert_eq!(self.kept(), before, "the choice has changed the job");
            self.scenario.fired("a used database became standalone");
        } else {
            self.scenario
                .declare_standalone()
                .expect("the database is new");
            self.start();
            self.swap();
        }
        let lease = self.chance(400).then_some("named");
        self.sim()
            .expect_lease(BYSTANDER, lease.unwrap_or("shared"));
        self.deploy(&BYSTANDER_MODULE, lease);
        let actions: [(usize, Action<Self>); 14] = [
            (1, Self::swap),
            (2, Self::disturb),
            (1, Self::grow),
            (2, Self::lose_database),
            (1, Self::set_database_back),
            (1, Self::rewrite_large_value),
            (1, Self::go_back_and_undo),
            (6, Self::lose_commits),
            (3, Self::load_old_dump),
            (3, Self::run_copy),
            (2, Self::replace_database),
            (2, Self::relocate),
            (5, Self::run_with_wrong_store),
            (1, Self::lose_mount),
        ];
        for _ in 0..action_count(self.sim().0.plan.seed) {
            self.assert_running("a job has stopped", PROMPTLY);
            self.scenario.random.weighted(&actions)(self);
            self.scenario
                .picomq
                .sim
                .assert_only_alarms(&BTreeSet::from([Alarm::BackupStale]));
        }
        if self.chance(100) {
            self.start_picomq();
        }
    }

    fn sim(&mut self) -> &mut Sim {
        &mut self.scenario.picomq.sim
    }

    fn fired(&self, event: &'static str) {
        self.scenario.fired(event);
    }

    fn note(&mut self, step: String) {
        self.sim().0.shared.lock().note("step", &step);
    }

    fn chance(&mut self, in_thousand: u64) -> bool {
        self.scenario.random.in_thousand(in_thousand)
    }

    fn pick<T: Clone>(&mut self, choices: &[T]) -> T {
        self.scenario
            .random
            .pick(choices)
            .expect("a choice")
            .clone()
    }

    fn pause(&mut self, longest: Duration) {
        let time = self.scenario.random.between(Duration::ZERO, longest);
        self.advance(time);
    }

    fn advance(&mut self, time: Duration) {
        self.scenario.picomq.sim.advance(time);
    }

    fn until(&mut self, what: &str, condition: impl Fn(&mut Scenario) -> bool) {
        for _ in 0..240 {
            if condition(self.scenario) {
                return;
            }
            self.advance(Duration::from_millis(500));
        }
        panic!("timed out waiting until {what}");
    }

    /// The job's revisions and keys.
    fn kept(&mut self) -> BTreeMap<String, Vec<u8>> {
        self.scenario.picomq.forget_state();
        let state = self.scenario.picomq.state();
        let is_kept = |key: &str| key.starts_with("aedile/kv/job/") || key.contains("/job/rev/");
        let keys = state
            .kv_scan("aedile/", None)
            .filter(|(key, _)| is_kept(key));
        keys.map(|(key, value)| (key.to_owned(), value.to_vec()))
            .collect()
    }

    fn assert_refused(&mut self) {
        let before = self.scenario.tables().last();
        let refusal = self.scenario.declare_standalone();
        assert!(
            matches!(refusal, Err(Error::Unsafe(_) | Error::Invalid(_))),
            "{refusal:?}"
        );
        assert_eq!(
            self.scenario.tables().last(),
            before,
            "a refusal has written"
        );
    }

    fn deploy(&mut self, module: &Module, lease: Option<&str>) {
        let mut deploy = Deploy::new(module.bytes.to_vec(), "a test");
        deploy.grants.names.clone_from(&module.grants);
        deploy.settings.every = Some("5s".to_owned());
        deploy.settings.lease = lease.map(str::to_owned);
        let author = Author::new("operator", "");
        let deployed = self
            .scenario
            .command(async move |cluster| cluster.apply(Change::Deploy(deploy), &author).await);
        deployed.expect("a deploy");
    }

    fn swap(&mut self) {
        let version = usize::from(
            self.kept()
                .get(VERSION_KEY)
                .is_none_or(|value| value == b"0"),
        );
        self.note(format!("version {version} is deployed"));
        self.deploy(&VERSIONS[version], None);
        let expected = version.to_string();
        self.until("the new version has run", |scenario| {
            scenario.picomq.state().kv_get(VERSION_KEY) == Some(expected.as_bytes())
        });
        self.scenario.fired("a job was swapped");
    }

    fn disturb(&mut self) {
        let (sim, random) = (&mut self.scenario.picomq.sim, &mut self.scenario.random);
        let leader = sim.leader();
        let time = random.between(Duration::from_secs(1), Duration::from_secs(6));
        match random.below(3) {
            0 => sim.inject(Fault::Freeze(leader, time)),
            1 => sim.inject(Fault::Lossy(leader, Server::Database, time)),
            _ => self.boot(leader),
        }
        self.grow();
        self.advance(time + Duration::from_secs(10));
    }

    fn insert(&mut self, command: Command) {
        let row = codec::encode_batch(&[command]);
        let database = &mut self.scenario.picomq.sim.0.shared.lock().database;
        assert!(database.insert(database.tables.last() + 1, row.into()));
    }

    /// Appends rows as a busy job would.
    fn write(&mut self, rows: usize) {
        for _ in 0..rows.div_ceil(100) {
            for _ in 0..100 {
                let draw = self.scenario.random.draw();
                self.insert(Command::PutKv {
                    key: format!("aedile/kv/job/{}", draw % 20),
                    value: draw.to_be_bytes().into(),
                });
            }
            self.advance(Duration::from_millis(100));
        }
    }

    fn grow(&mut self) {
        let rows = self.scenario.random.below(2600);
        self.write(rows as usize);
        self.until("the log is bounded", |scenario| {
            scenario.tables().rows.len() <= MAX_ROWS
        });
        if self.scenario.tables().last() > MAX_ROWS as u64 {
            self.scenario.fired("the log was truncated");
        }
    }

    fn lose_database(&mut self) {
        if self.chance(700) {
            self.stop();
            self.scenario
                .fired("the database was lost after a clean stop");
        } else {
            self.advance(BACKUP_DELAY);
            self.crash();
            self.scenario.fired("the database was lost in a crash");
        }
        let expected = self.kept();
        self.scenario.load(Tables::default());
        self.assert_refused();
        self.restore(&Restore::default(), &expected);
    }

    fn set_database_back(&mut self) {
        let dump = self.scenario.tables();
        self.write(100);
        self.stop();
        let expected = self.kept();
        self.scenario.load(dump);
        if self.chance(500) {
            self.assert_store_unchanged(|jobs| {
                jobs.boot_all();
                jobs.advance(Duration::from_secs(2));
                jobs.write(MAX_ROWS + 300);
                jobs.crash();
                jobs.boot_all();
                jobs.until("the fork is reported", |scenario| {
                    scenario
                        .picomq
                        .sim
                        .alarms()
                        .contains(&Alarm::DatabaseForked)
                });
                jobs.terminate(OWN_NODES);
            });
            self.scenario
                .fired("an outdated database outgrew its backups");
        }
        self.restore(&Restore::default(), &expected);
    }

    /// The rows that no node had archived must come back too.
    fn go_back_and_undo(&mut self) {
        self.advance(BACKUP_DELAY);
        self.crash();
        let earlier = self.kept();
        let back = Restore {
            at: Some(self.scenario.picomq.sim.now().0),
            ..Restore::default()
        };
        self.advance(Duration::from_secs(1));
        self.write(100);
        let latest = self.kept();
        self.scenario.restore_as_advised(&back);
        assert!(self.kept() == earlier, "the keys have not gone back");

        let undo = self.scenario.request_for_newest_chain();
        self.restore(&undo, &latest);
        self.scenario
            .fired("a restore to an earlier time was undone");
    }

    fn assert_store_unchanged(&mut self, during: impl FnOnce(&mut Self)) {
        let before = self.scenario.picomq.bucket(|bucket| bucket.clone());
        during(self);
        assert!(
            self.scenario.picomq.bucket(|bucket| *bucket == before),
            "a database that is not the cluster's has changed the store"
        );
    }

    fn restore(&mut self, request: &Restore, expected: &BTreeMap<String, Vec<u8>>) {
        let (_, report) = self.scenario.restore_as_advised(request);
        assert!(report.standalone, "{report:?}");
        assert!(
            self.kept() == *expected,
            "the restore lacks revisions or keys: {report:?}"
        );
        if self.chance(500) {
            self.assert_store_unchanged(|jobs| {
                jobs.start();
                jobs.stop();
            });
        }
        let confirm = async |cluster: aedile_ops::Cluster| {
            cluster
                .controls(&Author::new("operator", ""))
                .confirm_store(false)
                .await
        };
        self.scenario.command(confirm).expect("a confirmation");
        self.start();
        self.swap();
        self.scenario
            .picomq
            .sim
            .assert_only_alarms(&BTreeSet::new());
    }

    fn start_picomq(&mut self) {
        self.scenario.picomq.forget_state();
        self.scenario.picomq.start();
        self.advance(Duration::from_secs(2));
        let first_row = |tables: Tables| tables.rows.keys().next().copied();
        let before = first_row(self.scenario.tables());
        self.write(MAX_ROWS + 100);
        self.swap();
        self.stop();
        assert_eq!(
            first_row(self.scenario.tables()),
            before,
            "PicoMQ's log was truncated"
        );
        self.assert_refused();
        self.scenario
            .fired("PicoMQ started on a standalone database");
    }
}
