//! Reads JSON as an operator does: from the command line, or from a node's API.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use aedile_admin::AdminOptions;
use aedile_admin::internal::Api;
use aedile_clock::SharedClock;
use aedile_runtime::Observer;
use serde_json::Value;
use tokio_util::sync::CancellationToken;

use crate::script::Sim;
use crate::script::disaster::Scenario;

#[derive(Debug)]
struct Terminal {
    clock: SharedClock,
    url: String,
    stdout: RefCell<String>,
    stderr: RefCell<String>,
}

impl aedile::internal::Process for Terminal {
    fn clock(&self) -> SharedClock {
        self.clock.clone()
    }

    fn stop(&self) -> CancellationToken {
        CancellationToken::new()
    }

    fn variable(&self, name: &str) -> Option<String> {
        (name == "AEDILE_META_URL").then(|| self.url.clone())
    }

    fn stdout(&self, line: &str) {
        self.stdout.borrow_mut().push_str(line);
    }

    fn stderr(&self, line: &str) {
        self.stderr.borrow_mut().push_str(line);
    }

    fn started(&self, _: &Observer) {}
}

/// Runs a command with `--json`.
pub(super) fn command(scenario: &mut Scenario, line: &str) -> Value {
    let arguments = Vec::from_iter(line.split(' ').chain(["--json"]).map(str::to_owned));
    let url = format!("sqlite:{}", scenario.file.path().display());
    let (code, terminal) = scenario.command(async move |cluster| {
        let terminal = Rc::new(Terminal {
            clock: cluster.clock,
            url,
            stdout: RefCell::default(),
            stderr: RefCell::default(),
        });
        (
            aedile::internal::execute(arguments, terminal.clone()).await,
            terminal,
        )
    });
    assert_eq!(code, 0, "{line}: {}", terminal.stderr.borrow());
    serde_json::from_str(&terminal.stdout.take()).expect("JSON")
}

/// By machine and start. Each lasts as long as its node, so that a stale cache would show.
#[derive(Debug, Default)]
pub(super) struct Apis(BTreeMap<(usize, u64), Api>);

impl Apis {
    /// The node must be running.
    pub(super) fn get(&mut self, sim: &mut Sim, machine: usize, path: &str) -> Value {
        let start = sim.0.shared.lock().machines[machine].starts;
        let api = self.0.entry((machine, start)).or_insert_with(|| {
            let api = sim.within(machine, async |node| {
                Api::start(node, AdminOptions::default())
            });
            // A real node starts its API, and so its first poll, before anyone asks.
            sim.advance(Duration::from_millis(200));
            api
        });
        let request = http::Request::get(path).header("host", "localhost");
        let call = api
            .clone()
            .call(request.body(String::new()).expect("a request"));
        let response = sim.within(machine, |_| call);
        assert_eq!(response.status(), 200, "{path}: {}", response.body());
        serde_json::from_str(response.body()).expect("JSON")
    }
}
