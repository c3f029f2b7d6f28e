//! Random disasters and restores, checked against a ledger of acknowledged records.
//!
//! The other invariants assume a single history, so they are suspended here.

pub(crate) mod apply;
mod decisions;
mod failover;
mod health;
pub(crate) mod jobs;
mod ledger;
mod log_damage;
mod nodes;
mod procedure;
pub(crate) mod standalone;
mod undo;

use std::collections::BTreeSet;
use std::sync::mpsc;
use std::time::Duration;

use aedile_log::DialectOptions;
use aedile_ops::recovery::{Progress, Restore, RestoreReport};
use aedile_ops::{Cluster, Error};
use aedile_state::{Command, Dialect, NodeId, Registry, StreamId};
use aedile_storage::object_key;
use aedile_tests_s3::Versioned;
use tempfile::NamedTempFile;

use self::decisions::Decisions;
use self::ledger::{Entry, Ledger, Loss};
use self::nodes::Picomq;
use super::{Sim, Site};
use crate::bucket;
use crate::database::{Database, Tables};
use crate::plan::Plan;
use crate::random::Random;
use crate::run::Outcome;

const ROUNDS: usize = 3;
const CHAINS: &str = "aedile/backup/0";

/// The events that a long campaign must include.
pub(crate) const KINDS: [&str; 33] = [
    "an undo was undone",
    "an outdated database lost its archive",
    "a decision was archived early",
    "the health that was shown covered a change",
    "PicoMQ repeated a write",
    "a composite was made",
    "a rehearsal was declared",
    "a request was suspended",
    "a restore was interrupted",
    "a restore was repeated after new writes",
    "a stalled node logged refused records",
    "a stalled node was taken over",
    "a suspended request was resumed",
    "an upload was abandoned",
    "objects were merged",
    "records were copied without a loss",
    "the database was lost again before a backup",
    "Aedile ran on a fork",
    "Aedile was reinstalled",
    "PicoMQ took writes on the wrong database",
    "a damaged chain was replaced",
    "a damaged chain was restored",
    "a fork was set aside",
    "a forked database was replaced",
    "a log object was damaged",
    "a log object was deleted",
    "a mistake was undone",
    "a restore was rehearsed",
    "an object was lost",
    "later records were dropped",
    "only the write-ahead log showed lost rows",
    "the database was lost",
    "the database was set back",
];

/// The cluster of a seed.
pub(crate) fn plan(seed: u64) -> Plan {
    let dialects = [
        Dialect::Base,
        Dialect::Kafka,
        Dialect::Proposer,
        Dialect::Retention,
    ];
    Plan {
        seed,
        nodes: 1,
        stock: true,
        ..Plan::quiet(dialects[seed as usize % dialects.len()])
    }
}

struct Scenario {
    picomq: Picomq,
    random: Random,
    is_versioned: bool,
    ledger: Ledger,
    /// What clients have done on the wrong database.
    forked_ledger: Ledger,
    /// The keys that PicoMQ has deleted from the store while it ran on a wrong database.
    deleted_by_forks: BTreeSet<String>,
    /// The last row at the last backup.
    archived_row: u64,
    /// The decisions then.
    archived_decisions: Decisions,
    /// They stand for the simulated databases, because a restore checks that its file exists.
    files: [NamedTempFile; Site::ALL.len()],
}

/// Runs the scenario of [`plan`].
pub(crate) fn run(plan: &Plan) -> Outcome {
    play(plan, |scenario| {
        scenario.picomq.start();
        (0..ROUNDS).for_each(|_| scenario.round());
        if scenario.random.in_thousand(500) {
            scenario.change_mind_twice();
        }
    })
}

/// Plays a script on a cluster in which nothing runs yet.
fn play(plan: &Plan, script: impl FnOnce(&mut Scenario)) -> Outcome {
    let mut random = Random::new(!plan.seed);
    let is_versioned = random.in_thousand(650);
    let mut sim = Sim::stopped(plan.clone());
    // These clusters often have no live object that identifies their store.
    sim.0.confirmed = true;
    let shared = sim.0.shared.clone();
    shared.lock().has_one_history = false;
    shared.lock().dated_bucket = Some(Versioned::new(is_versioned));
    let mut scenario = Scenario {
        picomq: Picomq::new(sim, random.fork()),
        random,
        is_versioned,
        ledger: Ledger::new(),
        forked_ledger: Ledger::new(),
        deleted_by_forks: BTreeSet::new(),
        archived_row: 0,
        archived_decisions: Decisions::default(),
        files: Site::ALL.map(|_| NamedTempFile::new().expect("a file")),
    };
    super::outcome(&shared, || script(&mut scenario))
}

/// What the node reports about its last backup.
fn is_failing(sim: &Sim) -> Option<bool> {
    Some(*sim.plugin("backup").first()?.metrics.get("failing")? > 0.0)
}

/// Where the decisions in a restored database must come from.
enum Source {
    /// The database, which was current and had these.
    Database(Decisions),
    Backup,
    /// The backup is damaged, or nothing shows whether the database is current.
    Unknown,
}

/// Clients and PicoMQ.
impl Scenario {
    fn fired(&self, what: &'static str) {
        self.picomq.fired(what);
    }

    fn node(&mut self) -> NodeId {
        self.picomq.live(self.random.below(2) as usize)
    }

    fn append(&mut self, stream: StreamId) {
        let node = self.node();
        let tag = self.random.draw();
        let entry = self.ledger.entry(stream).or_insert(Entry {
            tag,
            ..Entry::default()
        });
        let payload = [entry.tag, self.random.draw()]
            .map(u64::to_be_bytes)
            .concat();
        let batch = self
            .picomq
            .append(stream, node, 1 + self.random.below(3), payload);
        entry.end = batch.offsets.end;
        entry.batches.push(batch);
    }

    fn streams(&self) -> Vec<StreamId> {
        let live = self.ledger.iter().filter(|(_, entry)| !entry.is_deleted);
        live.map(|(id, _)| *id).collect()
    }

    /// Stalls a node until the other has taken over its streams.
    fn stall(&mut self) {
        let (ledger, random) = (&self.ledger, &mut self.random);
        self.picomq.take_over(random.below(2) as usize, |streams| {
            let stream = *random.pick(streams).filter(|_| random.in_thousand(800))?;
            let tag = ledger.get(&stream.id)?.tag;
            Some((stream, [&tag.to_be_bytes()[..], ledger::REFUSED].concat()))
        });
    }

    /// Takes up to `most` random steps.
    fn work(&mut self, most: u64) {
        for _ in 0..=self.random.below(most) {
            let node = self.node();
            let streams = self.streams();
            match (self.random.pick(&streams).copied(), self.random.below(32)) {
                (None, _) | (_, 0..=2) => {
                    let stream = self.picomq.create(node);
                    self.append(stream);
                }
                (_, 3..=6) => self.picomq.upload(node),
                (_, 7 | 8 | 13 | 14) => self.picomq.split(node),
                (Some(stream), 15..=17) => self.picomq.compact(stream, node),
                (_, 18) => self.stall(),
                (_, 9) => self.picomq.clean(),
                (_, 10) => self.picomq.restart(self.random.below(2) as usize),
                (Some(stream), 11) => {
                    self.ledger.entry(stream).or_default().start = self.picomq.trim(stream, node)
                }
                (Some(stream), 12) if streams.len() > 2 => {
                    self.picomq.delete(stream, node);
                    self.ledger.entry(stream).or_default().is_deleted = true;
                }
                (Some(stream), _) => self.append(stream),
            }
        }
    }
}

/// Aedile and its operator.
impl Scenario {
    /// The address of the selected database.
    fn url(&self) -> String {
        let file = &self.files[self.picomq.sim.database() as usize];
        format!("sqlite:{}", file.path().display())
    }

    /// Starts a command, and returns the channel for its result.
    fn launch<T: 'static>(
        &mut self,
        run: impl AsyncFnOnce(Cluster) -> T + 'static,
    ) -> mpsc::Receiver<T> {
        let url = self.url();
        let sim = &mut self.picomq.sim;
        let mut cluster = Cluster::new(url.parse().expect("a URL"));
        cluster.dialect = DialectOptions::trusted(sim.0.plan.dialect);
        cluster.storage = bucket::uri(sim.store().bucket()).parse().ok();
        let (result, received) = mpsc::channel();
        let operator = sim.operator();
        sim.launch(operator, &url, move |machine| {
            cluster.clock = machine.clock;
            Box::pin(async move { drop(result.send(run(cluster).await)) })
        });
        received
    }

    fn command<T: 'static>(&mut self, run: impl AsyncFnOnce(Cluster) -> T + 'static) -> T {
        let received = self.launch(run);
        let sim = &mut self.picomq.sim;
        let operator = sim.operator();
        sim.wait_until("the command ends", |sim| !sim.is_up(operator));
        received.try_recv().expect("a result")
    }

    fn restore(&mut self, request: &Restore) -> Result<RestoreReport, Error> {
        let request = request.clone();
        self.command(async move |cluster| {
            cluster.restore_with(&request, &Progress::default()).await
        })
    }

    /// Stops the Aedile node, and returns whether it has reported a successful backup.
    fn stop_node(&mut self) -> bool {
        let sim = &mut self.picomq.sim;
        let is_healthy = is_failing(sim) == Some(false);
        sim.stop(0);
        sim.wait_until("the node has stopped", |sim| sim.status(0).is_none());
        sim.crash(0);
        is_healthy
    }

    fn back_up(&mut self) {
        if self.random.in_thousand(300) {
            let request = self.request_if_enabled();
            let before = self.decisions();
            self.archived_row = self.tables().last();
            self.picomq.sim.boot(0);
            self.picomq
                .sim
                .wait_until("the node has tried to back up", |sim| {
                    is_failing(sim).is_some()
                });
            if let Some(request) = request {
                self.assert_served(request, &before);
            }
            self.assert_backups_keep_up();
        } else {
            self.archived_row = self.tables().last();
            self.back_up_now();
        }
        self.archived_decisions = self.decisions();
        let registry = Registry::of(&self.picomq.state());
        for (id, entry) in &mut self.ledger {
            entry.archived_name = registry.name(*id).map(str::to_owned);
        }
    }

    fn back_up_now(&mut self) {
        self.command(async |cluster| cluster.back_up(&Progress::default()).await)
            .expect("a backup");
    }

    fn tables(&self) -> Tables {
        self.picomq.sim.0.shared.lock().database.tables.clone()
    }

    fn load(&mut self, tables: Tables) {
        let database = &mut self.picomq.sim.0.shared.lock().database;
        *database = Database::default();
        database.tables = tables;
    }

    /// Checks that neither a node nor `backup now` changes the store from the present database.
    fn assert_harmless(&mut self, before: &Versioned) {
        self.picomq.sim.boot(0);
        self.picomq.sim.advance(Duration::from_secs(3));
        let is_healthy = self.stop_node();
        let backup = self.command(async |cluster| cluster.back_up(&Progress::default()).await);
        assert!(
            !is_healthy && backup.is_err(),
            "the wrong database was backed up: {backup:?}"
        );
        let is_unchanged = self.picomq.bucket(|bucket| bucket == before);
        assert!(
            is_unchanged,
            "the wrong database has changed the store: {backup:?}"
        );
    }

    fn rehearse(&mut self) {
        let production = self.tables();
        let before = self.picomq.bucket(|bucket| bucket.clone());
        self.load(Tables::default());
        let request = Restore {
            write: true,
            rehearsal: self.random.in_thousand(500),
            ..Restore::default()
        };
        match self.restore(&request) {
            Ok(_) => self.assert_harmless(&before),
            Err(error) => assert!(
                matches!(error, Error::Precondition(_)) && !request.rehearsal,
                "{error}"
            ),
        }
        if request.rehearsal {
            self.fired("a rehearsal was declared");
        }
        self.load(production);
        self.fired("a restore was rehearsed");
    }

    /// Removes what `uninstall` removes. The simulated database cannot drop tables.
    fn reinstall(&mut self) {
        let state = self.picomq.state();
        let release = state
            .kv_scan("aedile/hold/", None)
            .map(|(key, _)| Command::DeleteKv {
                key: key.to_owned(),
            });
        self.picomq.propose(release);
        let request = aedile_ops::removal::Uninstall {
            write: true,
            ..aedile_ops::removal::Uninstall::default()
        };
        let error = self
            .command(async move |cluster| cluster.uninstall(request).await)
            .expect_err("tables remain");
        assert!(
            aedile_ops::describe(&error).contains("cannot drop tables"),
            "{error}"
        );
        self.fired("Aedile was reinstalled");
    }

    /// Damages one of the newest chain's files from the `first` on. Returns whether there is one.
    fn damage_archive(&mut self, first: usize) -> bool {
        let all = self.picomq.bucket(|bucket| bucket.keys(CHAINS));
        let (chain, _) = all
            .last()
            .and_then(|key| key.rsplit_once('/'))
            .expect("a chain");
        let files = self.picomq.bucket(|bucket| bucket.keys(chain));
        let Some(key) = self.random.pick(&files[first..]) else {
            return false;
        };
        let is_deleted = self.random.in_thousand(500) && Some(key) != files.last();
        self.picomq.store(key, (!is_deleted).then(|| vec![7; 100]));
        true
    }
}

/// Disasters.
impl Scenario {
    fn round(&mut self) {
        self.back_up();
        self.work(12);
        self.check_lagging_replica();
        self.assert_current();
        let dump = (self.tables(), self.ledger.clone());
        for _ in 0..self.random.below(3) {
            self.work(8);
            self.decide();
            match self.random.below(8) {
                0 => self.rehearse(),
                1 => self.reinstall(),
                2 => self.picomq.snapshot(),
                3 if self.damage_archive(0) => self.fired("a damaged chain was replaced"),
                _ => {}
            }
            self.back_up();
        }
        let mut request = Restore::default();
        let (loss, source) = match self.random.below(11) {
            0 | 1 => (
                self.mistake(&mut request),
                Source::Database(self.decisions()),
            ),
            2 => (self.lose_object(), Source::Database(self.decisions())),
            3..=6 => self.lose_database(Default::default()),
            7 => (self.lose_log_object(), Source::Database(self.decisions())),
            _ => self.lose_database(dump),
        };
        let (request, report) = self.restore_as_advised(&request);
        let forked = std::mem::take(&mut self.forked_ledger);
        if report.fork.is_some() {
            self.fired("a fork was set aside");
        } else {
            // The dump lacked nothing that mattered, so the trims and deletions since then stand.
            for (id, entry) in &mut self.ledger {
                if let Some(later) = forked.get(id).filter(|other| other.tag == entry.tag) {
                    entry.start = entry.start.max(later.start);
                    entry.is_deleted |= later.is_deleted;
                }
            }
        }
        match source {
            Source::Database(before) => self.assert_decisions_stand(&before),
            Source::Backup => self.assert_decisions_of_backup(),
            Source::Unknown => {}
        }
        self.resume_service(&report, loss);
        if self.random.in_thousand(400) {
            self.restore_again(&request);
        }
    }

    /// Trims and deletes streams, and asks for the time before that.
    fn mistake(&mut self, request: &mut Restore) -> Loss {
        self.decide();
        self.back_up();
        let before = self.ledger.clone();
        request.at = Some(self.picomq.sim.now().0);
        self.picomq.sim.advance(Duration::from_millis(10));
        self.work(30);
        self.decide();
        if self.random.in_thousand(500) {
            self.back_up();
        }
        if self.random.in_thousand(300) {
            request.until = request.at;
            let ends = std::mem::replace(&mut self.ledger, before);
            for (id, entry) in self
                .ledger
                .iter_mut()
                .filter(|(id, _)| !ends[id].is_deleted)
            {
                entry.end = ends[id].end;
            }
            self.fired("later records were dropped");
        } else {
            for (id, entry) in before {
                let now = self.ledger.entry(id).or_default();
                now.start = entry.start;
                now.archived_name = entry.archived_name;
                now.is_deleted = entry.is_deleted;
            }
            self.fired("a mistake was undone");
        }
        if self.is_versioned {
            Loss::Nothing
        } else {
            Loss::Objects
        }
    }

    fn lose_object(&mut self) -> Loss {
        let live = Vec::from_iter(self.picomq.state().live_after(None));
        if let [_, _, ..] = live[..]
            && let Some(id) = self.random.pick(&live)
        {
            self.picomq.store(&object_key(id.0), None);
            self.fired("an object was lost");
        }
        Loss::Objects
    }

    /// Replaces the database with a dump, on which a supervisor may then start PicoMQ.
    fn lose_database(&mut self, (dump, its_ledger): (Tables, Ledger)) -> (Loss, Source) {
        self.work(10);
        self.decide();
        let mut is_behind = dump.last() < self.archived_row;
        let is_damaged = self.random.in_thousand(150) && self.damage_archive(1);
        if is_damaged {
            self.ledger
                .values_mut()
                .for_each(|entry| entry.archived_name = None);
            self.fired("a damaged chain was restored");
            is_behind = false;
        }
        let source = if is_behind {
            Source::Backup
        } else {
            Source::Unknown
        };
        self.fired(if dump.last() == 0 {
            "the database was lost"
        } else {
            "the database was set back"
        });
        let is_outdated = is_behind && dump.last() > 0;
        self.load(dump);
        if self.random.in_thousand(300) {
            if is_outdated {
                self.assert_alarm_outlasts_archive();
            }
            let preview = self.restore(&Restore::default()).expect("a preview");
            assert_eq!(preview.fork, None, "a false alarm");
            return (Loss::Nothing, source);
        }
        let ledger = std::mem::replace(&mut self.ledger, its_ledger);
        self.picomq.start();
        if self.random.in_thousand(750) {
            let stored = |scenario: &mut Self| {
                BTreeSet::from_iter(scenario.picomq.bucket(|bucket| bucket.keys("")))
            };
            let before = stored(self);
            self.work(40);
            let after = stored(self);
            self.deleted_by_forks.extend(&before - &after);
            self.fired("PicoMQ took writes on the wrong database");
        }
        self.forked_ledger = std::mem::replace(&mut self.ledger, ledger);
        if is_behind && self.random.in_thousand(400) {
            let before = self.picomq.bucket(|bucket| bucket.clone());
            self.assert_harmless(&before);
            if self.random.in_thousand(500) {
                self.assert_fork_stays_refused();
            }
            self.fired("Aedile ran on a fork");
        }
        // If the database continues the archive, only the store's versions can show a fork.
        let shows_fork = is_behind || (!is_damaged && self.is_versioned);
        if !shows_fork || self.random.in_thousand(550) {
            self.load(Tables::default());
        } else if is_behind {
            let refusal = self.restore(&Restore::default());
            assert!(matches!(refusal, Err(Error::Unsafe(_))), "{refusal:?}");
            self.fired("a forked database was replaced");
        }
        let loss = if self.is_versioned {
            Loss::Nothing
        } else {
            Loss::Log
        };
        (loss, source)
    }
}
