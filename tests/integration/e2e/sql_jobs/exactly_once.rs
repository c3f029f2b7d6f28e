//! Three nodes post 1,000 transactions, with every fault under every trigger.
//!
//! The job announces each stage over HTTP and waits for the response, so a fault strikes at an exact
//! point. The test admits a fixed number of runs, so it knows the balance in advance. A run that
//! changed its id would be left incomplete.

use aedile_control::{JobReport, WantedState};
use aedile_tests_support::binary::Node;
use aedile_tests_support::databases::{Database, Kind};
use aedile_tests_support::environment::{BOUND, SHORT_TTL, leader};
use aedile_tests_support::ledger::{Ledger, Site, database_entry, run_total};
use aedile_tests_support::mock_api::{Api, Request};
use aedile_tests_support::proxy::{Lose, Proxy};
use aedile_tests_support::wait::clock;
use serde_json::{Value, json};

aedile_tests_support::for_each_database!(
    keyed_transactions_apply_once_through_faults,
    the_same_faults_repeat_transactions_without_a_key,
);

/// The transactions of a run, and of one of its ticks.
const STEPS: i64 = 50;
const BATCH: i64 = 10;
/// A step before which a tick has committed work that its cursor does not cover.
const MID_BATCH: i64 = BATCH + BATCH / 2;

const ON_DEMAND: &str = "--on-demand";
/// Each instance with its schedule and its number of runs.
const TRIGGERS: [(&str, &str, usize); 3] = [
    ("ledger.cron", "--cron=* * * * * *", 7),
    ("ledger.interval", "--every=1s", 7),
    ("ledger.requests", ON_DEMAND, 6),
];
const TRANSACTIONS: i64 = 1000;

const ENTRIES: &str = "SELECT count(*) FROM entry";

fn exact_balance() -> i64 {
    TRANSACTIONS / STEPS * run_total(STEPS)
}

async fn keyed_transactions_apply_once_through_faults(kind: Kind) {
    let mut scenario = Scenario::play(kind, Keys::FromRunId).await;
    assert_eq!(scenario.ledger.balance().await, exact_balance());
    assert_eq!(scenario.ledger.number(ENTRIES).await, TRANSACTIONS);
}

async fn the_same_faults_repeat_transactions_without_a_key(kind: Kind) {
    let mut scenario = Scenario::play(kind, Keys::None).await;
    assert!(scenario.ledger.balance().await > exact_balance());
    assert!(scenario.ledger.number(ENTRIES).await > TRANSACTIONS);
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Keys {
    FromRunId,
    None,
}

/// A stage at which a tick is waiting.
struct Event {
    fields: Value,
    request: Request,
}

impl Event {
    fn text(&self, field: &str) -> &str {
        self.fields[field].as_str().unwrap()
    }

    fn step(&self) -> i64 {
        self.fields["step"].as_i64().unwrap()
    }

    fn is(&self, stage: &str) -> bool {
        self.text("stage") == stage
    }

    async fn proceed(self) {
        self.respond("200 OK").await;
    }

    /// The tick may have ended meanwhile.
    async fn respond(mut self, status: &str) {
        let head = format!("HTTP/1.1 {status}\r\nContent-Length: 0\r\nConnection: close\r\n\r\n");
        self.request.write(&head).await;
    }
}

/// The runs of one trigger.
#[derive(Default)]
struct Phase {
    plugin: &'static str,
    schedule: &'static str,
    quota: usize,
    admitted: Vec<String>,
}

struct Scenario {
    nodes: Vec<Node>,
    phase: Phase,
    keys: Keys,
    observer: Api,
    /// SQLite has none.
    proxy: Option<Proxy>,
    ledger: Ledger,
    site: Site,
    _target: Database,
}

impl Scenario {
    /// Plays all phases, and checks that every step was posted at least once.
    async fn play(kind: Kind, keys: Keys) -> Self {
        let mut scenario = Self::start(kind, keys).await;
        for (plugin, schedule, quota) in TRIGGERS {
            scenario.begin_phase(Phase {
                plugin,
                schedule,
                quota,
                admitted: Vec::new(),
            });
            scenario.kill().await;
            scenario.pause_in_transaction().await;
            scenario.pause_before_saving_cursor().await;
            scenario.swap().await;
            if kind != Kind::Sqlite {
                scenario.lose_reply_to_commit().await;
            }
            while let Some(event) = scenario.next().await {
                event.proceed().await;
            }
            scenario.site.command(0, &["plugin", "disable", plugin]);
        }
        for node in &mut scenario.nodes {
            assert_eq!(node.stop(), Some(0), "{}", node.name);
        }
        let steps = "SELECT count(*) FROM (SELECT DISTINCT run, step FROM entry) AS steps";
        assert_eq!(scenario.ledger.number(steps).await, TRANSACTIONS);
        scenario
    }

    async fn start(kind: Kind, keys: Keys) -> Self {
        let target = Database::create(kind).await.unwrap();
        let ledger = Ledger::create(&target.url()).await;
        let (proxy, url) = match kind {
            Kind::Sqlite => (None, target.url()),
            Kind::Postgres | Kind::Mariadb => {
                let (proxy, url) = Proxy::of_commits(&target).await.unwrap();
                (Some(proxy), url)
            }
        };
        let observer = Api::start();
        let origins = TRIGGERS.map(|(plugin, ..)| format!("{plugin}={}", observer.url()));
        let config = format!(
            "ttl = '{SHORT_TTL}'\nheartbeat = '1s'\nhttp-allow = {origins:?}\n\
             {}trusted = true\nidle-transaction-timeout = '4s'",
            database_entry("app", &url)
        );
        // A paused node could keep the others from writing to metadata in SQLite.
        let site = Site::new(Kind::Postgres, &config).await;
        Self {
            nodes: vec![site.leader("a").await, site.node("b"), site.node("c")],
            phase: Phase::default(),
            keys,
            observer,
            proxy,
            ledger,
            site,
            _target: target,
        }
    }

    fn begin_phase(&mut self, phase: Phase) {
        let config = json!({
            "steps": STEPS,
            "batch": BATCH,
            "keyed": self.keys == Keys::FromRunId,
            "observer": self.observer.url(),
        });
        let flags = [phase.schedule, "--plugin-config", &config.to_string()];
        self.site.deploy(phase.plugin, 1, &flags);
        if phase.schedule == ON_DEMAND {
            // The input keeps the requests from sharing a run. The last one ends the phase.
            for _ in 0..=phase.quota {
                self.site.request(phase.plugin, &json!({"steps": STEPS}));
            }
        }
        self.phase = phase;
    }

    /// The next event of an admitted run, or `None` once a run beyond the quota has followed them.
    async fn next(&mut self) -> Option<Event> {
        const REFUSAL: &str = "410 Gone";
        let phase = &mut self.phase;
        loop {
            let request = self.observer.receive(&[]).await;
            // An interrupted tick can leave its request incomplete.
            let Some(Ok(fields)) = request.text.lines().last().map(serde_json::from_str) else {
                continue;
            };
            let event = Event { fields, request };
            if event.text("plugin") != phase.plugin {
                event.respond(REFUSAL).await;
                continue;
            }
            assert_eq!(event.fields["requested"], phase.schedule == ON_DEMAND);
            let run = event.text("run").to_owned();
            if !phase.admitted.contains(&run) {
                if phase.admitted.len() == phase.quota {
                    event.respond(REFUSAL).await;
                    return None;
                }
                phase.admitted.push(run);
            }
            return Some(event);
        }
    }

    /// Lets the job proceed up to a wanted event.
    async fn until(&mut self, what: &str, is_wanted: impl Fn(&Event) -> bool) -> Event {
        let search = async {
            loop {
                let event = self.next().await?;
                if is_wanted(&event) {
                    return Some(event);
                }
                event.proceed().await;
            }
        };
        let found = clock().timeout(BOUND, search).await.ok().flatten();
        found.unwrap_or_else(|| panic!("{} never reached {what}", self.phase.plugin))
    }

    /// Holds the next run at this point, so that each fault has a run of its own.
    async fn hold_next_run(&mut self, stage: &str, step: i64) -> Event {
        let earlier = self.phase.admitted.clone();
        self.until("the point of the next fault", |event| {
            let is_new = earlier.iter().all(|run| run != event.text("run"));
            is_new && event.is(stage) && event.step() == step
        })
        .await
    }

    /// Requires that the held event's run tries a committed step again, and lets it.
    async fn expect_repeat(&mut self, held: &Value, step: i64) {
        let stage = match self.keys {
            Keys::FromRunId => "redundant",
            Keys::None => "open",
        };
        self.expect_stage(held, stage, step).await;
    }

    async fn expect_stage(&mut self, held: &Value, stage: &str, step: i64) {
        let what = format!("`{stage}` at step {step} after {held}");
        let is_wanted = |event: &Event| {
            held["run"] == event.text("run") && event.is(stage) && event.step() == step
        };
        self.until(&what, is_wanted).await.proceed().await;
    }

    fn node_of(&self, event: &Event) -> usize {
        let name = event.text("node");
        self.nodes
            .iter()
            .position(|node| node.name == name)
            .unwrap()
    }

    /// Pauses the event's node until another holds the lease, and returns its position.
    async fn pause_past_ttl(&self, event: &Event) -> usize {
        let paused = self.node_of(event);
        let mut others = Vec::from_iter(&self.nodes);
        others.remove(paused).pause();
        leader(&mut self.site.metadata.raw().await.unwrap(), &others, BOUND).await;
        paused
    }

    async fn kill(&mut self) {
        let held = self.hold_next_run("open", MID_BATCH).await;
        let killed = self.node_of(&held);
        self.nodes[killed].crash();
        self.nodes[killed] = self.site.node(&format!("{}x", held.text("node")));
        self.expect_repeat(&held.fields, MID_BATCH - 1).await;
    }

    /// The former leader wakes up just before its commit.
    async fn pause_in_transaction(&mut self) {
        let held = self.hold_next_run("open", MID_BATCH).await;
        let paused = self.pause_past_ttl(&held).await;
        let fields = held.fields.clone();
        held.proceed().await;
        if self.proxy.is_none() {
            // SQLite has no server that could release the paused node's lock.
            self.nodes[paused].resume();
        }
        self.expect_repeat(&fields, MID_BATCH - 1).await;
        self.expect_stage(&fields, "end", 2 * BATCH).await;
        self.nodes[paused].resume();
    }

    /// The former leader wakes up with a cursor that its successor has passed.
    async fn pause_before_saving_cursor(&mut self) {
        let held = self.hold_next_run("end", BATCH).await;
        let paused = self.pause_past_ttl(&held).await;
        self.expect_repeat(&held.fields, BATCH).await;
        self.expect_stage(&held.fields, "end", 3 * BATCH).await;
        held.proceed().await;
        self.nodes[paused].resume();
    }

    /// A new module arrives during a transaction, and finishes its run.
    async fn swap(&mut self) {
        let held = self.hold_next_run("open", MID_BATCH).await;
        assert_eq!(held.fields["version"], 1);
        self.site.deploy(self.phase.plugin, 2, &[]);
        let is_loaded = |plugin: &JobReport| {
            plugin.wanted.as_ref().is_some_and(|wanted| {
                wanted.version == "2.0.0"
                    && matches!(wanted.state, WantedState::Swapping | WantedState::Running)
            })
        };
        let names: Vec<_> = self.nodes.iter().map(|node| node.name.as_str()).collect();
        let operator = self.site.operator().await;
        operator
            .all(&names, self.phase.plugin, "version 2 is loaded", is_loaded)
            .await;
        operator.close().await;
        let run = held.text("run").to_owned();
        held.proceed().await;
        let swapped = self
            .until("version 2", |event| event.fields["version"] == 2)
            .await;
        assert_eq!(swapped.text("run"), run);
        swapped.proceed().await;
    }

    /// The database commits, but the job receives `outcome-unknown`.
    async fn lose_reply_to_commit(&mut self) {
        let mut event = self.hold_next_run("open", MID_BATCH).await;
        let lost = self.proxy().lost();
        // A stall can end the term or the transaction first. The fault then strikes the next one.
        while !(event.is("unknown") && self.proxy().lost() > lost && self.is_posted(&event).await) {
            self.proxy().lose(Lose::Reply, event.is("open").into());
            event.proceed().await;
            event = self.next().await.expect("a commit whose reply is lost");
        }
        let (fields, step) = (event.fields.clone(), event.step());
        event.proceed().await;
        self.expect_repeat(&fields, step).await;
    }

    fn proxy(&self) -> &Proxy {
        self.proxy.as_ref().unwrap()
    }

    async fn is_posted(&mut self, event: &Event) -> bool {
        let (run, step) = (event.text("run"), event.step());
        let entries = format!("{ENTRIES} WHERE run = '{run}' AND step = {step}");
        self.ledger.number(&entries).await > 0
    }
}
