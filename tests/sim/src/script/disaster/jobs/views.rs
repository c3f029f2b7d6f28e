//! Reads JSON as an operator does: from the command line, or from a node's API.

use std::collections::BTreeMap;
use std::time::Duration;

use aedile_admin::{AdminOptions, Api};
use serde_json::Value;

use crate::script::Sim;
use crate::script::disaster::Scenario;

/// Runs a command with `--json`.
pub(super) fn command(scenario: &mut Scenario, line: &str) -> Value {
    let arguments: Vec<_> = line
        .split(' ')
        .chain(["--json"])
        .map(str::to_owned)
        .collect();
    let url = scenario.url();
    let sim = &mut scenario.picomq.sim;
    let process = sim.execute(sim.operator(), &url, arguments, BTreeMap::new());
    sim.wait_until("the command ends", |_| process.code().is_some());
    assert_eq!(process.code(), Some(0), "{line}: {}", sim.output(&process));
    serde_json::from_str(&process.stdout()).expect("JSON")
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
