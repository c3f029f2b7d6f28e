//! Behaviour that must be the same in every language.
//!
//! Each language has one guest in `guests/`. Its `case` setting selects what it does, so it is
//! compiled only once.

#![allow(clippy::unwrap_used, reason = "test helpers")]

use std::sync::Arc;
use std::time::Duration;

use aedile_engine::wit::{HostError, Level, RunInfo, RunTrigger};
use aedile_engine::{Grant, Grants, LimitName, Limits, Plugin, Tick, TickEnd, TickInput};
use aedile_state::Dialect;
use aedile_tests_examples::{Language, Pair, build, engine, root};
use aedile_tests_support::databases::Kind;
use aedile_tests_support::environment::BOUND;
use aedile_tests_support::guests::{Behaviour, Double, Trial, first};
use aedile_tests_support::operator::Module;
use aedile_tests_support::picomq::{Picomq, assert_contains};
use aedile_tests_support::wait::{clock, until};
use serde_json::json;

const GUESTS: &str = "tests/examples/guests";

struct Guest {
    bytes: Arc<[u8]>,
    plugin: Plugin,
    /// The file name and the text of the guest's source.
    source: (&'static str, String),
}

impl Guest {
    async fn build(language: Language, folder: &str, file: &'static str) -> Self {
        let bytes = build(language, &format!("{GUESTS}/{folder}"), "contract");
        Self::load(bytes, folder, file).await
    }

    async fn load(bytes: Arc<[u8]>, folder: &str, file: &'static str) -> Self {
        let text = std::fs::read_to_string(root().join(GUESTS).join(folder).join(file)).unwrap();
        let plugin = engine().load(bytes.clone(), &Grants::all()).await.unwrap();
        Self {
            bytes,
            plugin,
            source: (file, text),
        }
    }

    fn trial(&self, case: &str) -> Trial {
        let mut trial = Trial::with(self.plugin.clone());
        trial.limits = Limits::default();
        trial.config = json!({ "case": case }).to_string();
        trial
    }

    async fn tick(&self, case: &str) -> Tick {
        self.trial(case).run(Double::default()).await
    }

    async fn expect(&self, case: &str, end: &str) {
        assert_eq!(self.tick(case).await.end.to_string(), end, "{case}");
    }

    /// Asserts that `message` has the error's text and a line of the source that raises it.
    fn assert_located(&self, message: &str) {
        println!("{message}");
        assert_contains(message, "boom");
        let (file, text) = &self.source;
        let located = (1..).zip(text.lines()).any(|(number, line)| {
            line.contains("boom") && message.contains(&format!("{file}:{number}"))
        });
        assert!(located, "{message}");
    }

    /// What every toolchain supports.
    async fn check_core(&self) {
        self.check_configuration().await;
        self.check_failures().await;
        self.check_run().await;
        self.check_rollback().await;
    }

    async fn check_configuration(&self) {
        let limits = Limits::default();
        let validate = async |config| self.plugin.validate_config(config, &limits).await;
        for (config, word) in [
            (r#"{"tpo":1}"#, "tpo"),
            (r#"{"top":0}"#, "top"),
            (r#"{"top":101}"#, "top"),
            (r#"{"top":1.5}"#, "configuration"),
            (r#"{"top":"1"}"#, "configuration"),
            (r#"{"top":-1}"#, "configuration"),
            (r#"{"top":1"#, "configuration"),
            (r#"{"top":1}x"#, "configuration"),
        ] {
            assert_contains(&validate(config).await.unwrap().unwrap_err(), word);
        }
        for config in ["{}", r#" { "top" : 100 } "#, "{\"\\u0074op\":\t7}"] {
            assert_eq!(validate(config).await, Ok(Ok(())), "{config}");
        }
        // JavaScript rejects a configuration by throwing, so there it is not a trap.
        let crashed = validate(r#"{"case":"crash-in-configure"}"#).await;
        self.assert_located(&crashed.map_or_else(trap, Result::unwrap_err));
    }

    async fn check_failures(&self) {
        self.expect("none", "done: ok").await;
        self.expect("library", "done: 2024-02-29 1.50").await;
        self.expect("retry", "retry in 1.5s: later").await;
        self.expect("reject", "rejected: never").await;
        self.assert_located(&trap(self.tick("crash").await.end));
        for (error, end) in [
            (HostError::Unavailable("down".into()), "retry: down"),
            (
                HostError::InvalidArgument("id".into()),
                "rejected: invalid argument: id",
            ),
        ] {
            let behaviour = Behaviour::Error(error);
            let host = Double {
                behaviour,
                ..Double::default()
            };
            assert_eq!(
                self.trial("host-error").run(host).await.end.to_string(),
                end
            );
        }
        // The double has no bucket.
        let end = self.tick("bucket").await.end;
        assert!(matches!(end, TickEnd::Reject { .. }), "{end}");
    }

    /// Reading the run needs neither a grant nor a command.
    async fn check_run(&self) {
        assert!(!self.plugin.manifest().grants.contains(&Grant::RUN_INPUT));
        for (trigger, scheduled_at, end) in [
            (
                RunTrigger::Schedule,
                Some(1_790_000_000_123),
                "done: a-1 schedule 1790000000123",
            ),
            (RunTrigger::Request, None, "done: a-1 request -1"),
            (RunTrigger::Pass, None, "done: a-1 pass -1"),
        ] {
            let host = Double {
                run: Some(RunInfo {
                    id: "a-1".to_owned(),
                    trigger,
                    scheduled_at,
                }),
                ..Double::default()
            };
            let tick = self.trial("run").run(host).await;
            assert_eq!(tick.end.to_string(), end);
            assert_eq!(tick.usage.commands, 0);
        }
        self.expect("run", "retry: no run").await;
    }

    /// A revision that crashes is rolled back, with and without a canary.
    async fn check_rollback(&self) {
        let pico = Picomq::new(Kind::Sqlite, Dialect::Base, 1).await;
        let pair = Pair::start(&pico.url(), pico.dir(), |_, _| {}).await;
        let module = Module {
            name: "contract".to_owned(),
            version: "0.1.0".to_owned(),
            bytes: self.bytes.clone(),
            grants: self
                .plugin
                .manifest()
                .grants
                .iter()
                .map(ToString::to_string)
                .collect(),
        };
        let deploy = async |case: &str, canary, fenced| {
            let deployed = pair.operator.deploy(&module, |record| {
                record.spec.config.insert("case".to_owned(), case.into());
                record.canary = canary;
                record.spec.fenced = fenced;
            });
            deployed.await
        };
        deploy("bucket", 0, false).await;
        pair.wait_for_run("ok").await;
        let file = pico.dir().join("objects/aedile/data/contract/file");
        assert_eq!(std::fs::read(file).unwrap(), [0, 255]);

        // The plugin has effects, so a live version goes back only to the same configuration.
        for (live, case, canary, cause) in [
            ("bucket", "crash", 3, "boom"),
            ("bucket", "outside", 3, "../file"),
            ("crash", "crash", 0, "boom"),
        ] {
            if live == case {
                deploy(live, 0, false).await;
            }
            let broken = deploy(case, canary, true).await;
            let (restored, _) = until("a rollback", BOUND, async || {
                let newest = pair.operator.newest("contract").await;
                newest.filter(|newest| newest.number > broken)
            })
            .await;
            assert_eq!(restored.record.spec.config["case"], live);
            assert!(!restored.record.spec.fenced);
            assert_contains(&restored.record.why, cause);
        }
    }

    /// Output, time and randomness through the language's standard library.
    async fn check_standard_library(&self) {
        let lines = [
            (Level::Info, "straße 1"),
            (Level::Error, "logged"),
            (Level::Warn, "warning"),
            (Level::Info, "last"),
        ];
        let expected = lines.map(|(level, line)| (level, line.to_owned()));
        assert_eq!(Double::from(self.tick("print").await.host).log, expected);
        assert_eq!(
            Double::from(self.tick("crash").await.host).log[0].1,
            "before"
        );

        // A line costs 100 bytes of the limit. A crash after the limit is still explained.
        let flood = self.tick("flood").await;
        assert_eq!(
            Double::from(flood.host).log.len(),
            Limits::default().log_bytes / 100
        );
        assert!(flood.usage.log_lines + flood.usage.log_dropped > 1000);
        self.assert_located(&trap(flood.end));

        self.expect("time", "done: 1790000000").await;
        let (one, other) = (self.random(1).await, self.random(2).await);
        assert_eq!(one, self.random(1).await);
        for (one, other) in one.split(' ').zip(other.split(' ')) {
            assert_ne!(one, other);
        }
    }

    async fn random(&self, seed: u64) -> String {
        let trial = self.trial("random");
        let input = TickInput {
            now: 0,
            plugin: "contract".to_owned(),
            node: "a".to_owned(),
            epoch: 1,
            config: trial.config,
            seed,
        };
        let host = Box::new(Double::default());
        match self
            .plugin
            .tick(input, host, &trial.limits, trial.control)
            .await
            .end
        {
            TickEnd::Done(report) => report.summary,
            other => panic!("{other}"),
        }
    }

    /// A sleep ends with the tick's time or the lease, without waiting for the grace period.
    async fn check_sleep(&self) {
        let nap = self.tick("nap").await;
        assert_eq!(nap.end.to_string(), "done: ok");
        assert!(nap.usage.wall >= Duration::from_millis(50));

        let sleep = async |change: fn(&mut Trial)| {
            let mut trial = self.trial("sleep");
            trial.limits.grace = 2 * BOUND;
            change(&mut trial);
            clock()
                .timeout(BOUND, trial.run(Double::default()))
                .await
                .unwrap()
                .end
        };
        let end = sleep(|trial| trial.limits.wall = Duration::from_millis(500)).await;
        assert_eq!(limit(end), LimitName::Wall);
        let end = sleep(|trial| trial.control.authority = first(50)).await;
        assert_eq!(end, TickEnd::LeaseLost);
    }

    /// No files or environment, and `exit` fails the tick.
    async fn check_process(&self) {
        self.expect("sandbox", "done: ok").await;
        assert_contains(&trap(self.tick("exit").await.end).to_lowercase(), "exit");
    }

    /// In a dynamic language, only a call shows that an interface is bound.
    async fn check_bindings(&self) {
        let end = format!("done:{}", " unsupported".repeat(6));
        self.expect("capabilities", &end).await;
        let end = "rejected: the manifest does not ask for the grant state";
        self.expect("ungranted", end).await;
    }

    /// The packages in `packages.py` work, and no TLS setting is ignored.
    async fn check_python_packages(&self) {
        self.expect("package-data", "done: +0200 978-0-471-11709-4 True")
            .await;
        // A request reaches the double, which has no HTTP.
        for case in ["package-httpx", "package-slack"] {
            let end = self.tick(case).await.end;
            assert!(matches!(end, TickEnd::Reject { .. }), "{end}");
        }
        for (case, settings) in [
            ("package-httpx-unverified", "check_hostname, verify_mode"),
            ("package-slack-certificate", "certfile"),
        ] {
            let message = trap(self.tick(case).await.end);
            assert_contains(
                &message,
                &format!("cannot change TLS settings ({settings})"),
            );
            assert_contains(&message, "verifies the server (packages.py:");
        }
    }
}

fn trap(end: TickEnd) -> String {
    match end {
        TickEnd::Trap { message } => message,
        other => panic!("expected a trap: {other}"),
    }
}

fn limit(end: TickEnd) -> LimitName {
    match end {
        TickEnd::Limit { which, .. } => which,
        other => panic!("expected a limit: {other}"),
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn c() {
    let guest = Guest::build(Language::C, "c", "plugin.c").await;
    guest.check_standard_library().await;
    guest.check_process().await;
    assert_contains(&trap(guest.tick("abort").await.end), "aedile_tick");
    let log = Double::from(guest.tick("binary").await.host).log;
    assert_eq!(log[0].1, "? ??? ✓ ??");
    guest.check_core().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn javascript() {
    let guest = Guest::build(Language::JavaScript, "js", "plugin.js").await;
    guest.check_standard_library().await;
    guest.check_sleep().await;
    guest.check_bindings().await;
    guest.assert_located(&trap(guest.tick("crash-later").await.end));
    let host = Double {
        behaviour: Behaviour::Error(HostError::Unavailable("down".into())),
        ..Double::default()
    };
    let caught = guest.trial("caught-error").run(host).await;
    assert_eq!(
        caught.end.to_string(),
        "done: Error: down; down; unavailable"
    );
    let printed = format!("{:?}", Double::from(caught.host).log);
    assert!(
        printed.contains("down") && !printed.contains("[object"),
        "{printed}"
    );
    guest.check_core().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn python() {
    let guest = Guest::build(Language::Python, "python", "plugin.py").await;
    guest.check_python_packages().await;
    guest.check_standard_library().await;
    guest.check_sleep().await;
    guest.check_process().await;
    guest.check_bindings().await;
    guest.check_core().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn rust() {
    let guest = Guest::build(Language::Rust, "rust", "src/lib.rs").await;
    guest.check_core().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn rust_wasip2() {
    // Written by `build-wasip2.sh`.
    let bytes = std::fs::read(root().join(GUESTS).join("rust/wasip2.wasm")).unwrap();
    let guest = Guest::load(bytes.into(), "rust", "src/lib.rs").await;
    guest.check_standard_library().await;
    guest.check_sleep().await;
    guest.check_process().await;
    guest.assert_located(&trap(guest.tick("crash-without-sdk").await.end));
    let mut trial = guest.trial("print");
    trial.limits.handles = 0;
    assert_eq!(
        limit(trial.run(Double::default()).await.end),
        LimitName::Handles
    );
    guest.check_core().await;
}
