//! Runs commands on the clusters of `tests/fixtures/upgrade`, to see their exit codes and JSON fields.

use std::fs;
use std::path::Path;
use std::process::Command;

use aedile_tests_support::binary::{self, Node};
use aedile_tests_support::environment::BOUND;
use aedile_tests_support::wait;
use serde_json::Value;

use super::{Interface, fields};
use crate::upgrade::unpack;

/// Commands without `--json`, each with its exit code.
type Session = &'static [(i32, &'static str)];

/// On format 7, before a node has started.
#[rustfmt::skip]
const STOPPED: Session = &[
    (0, "runs requested --all"),
    (0, "restore --meta-url sqlite:empty.db --storage file://./aedile-data/store"),
    (0, "plugin new fresh --lang rust"),
    (0, r#"plugin test sql --instance try --database app=app.db --plugin-config {"database":"app","statements":"ANALYZE"}"#),
    (0, "apply jobs.toml --check"),
    (2, "apply aedile.toml"),
    (0, "export"),
    (0, r#"plugin deploy http --instance ping --on-demand --grant commands.put-kv,http.send --plugin-config {"url":"http://127.0.0.1/"}"#),
    (0, r#"plugin deploy http --instance ping --canary 2 --plugin-config {"url":"http://127.0.0.1/next"}"#),
    (0, "plugin withdraw http.ping"),
    (0, "plugin remove http.ping"),
    // Unfinished work would make the later output depend on timing.
    (0, "runs cancel sql.totals-625a2ce99919eeab"),
    (0, "plugin disable row-ttl.emails"),
    (0, "plugin disable pagerduty.ops"),
];

/// On format 7, while a node runs.
#[rustfmt::skip]
const RUNNING: Session = &[
    (0, "runs show sql.charge-3e75ca8f6a648d26 --wait"),
    (0, "plugin show sql.own"),
    (0, "plugin list"),
    (0, "status"),
    (0, "check --admin off"),
    (0, "plan"),
    (0, "lease ls"),
    (0, "lease history"),
    (0, "runs retry 8017927de915a63c450fcd88c7262613"),
    (0, "runs show 8017927de915a63c450fcd88c7262613"),
    (0, "runs repeat row-ttl.invoices-174119cef1a4ef90"),
    (0, "runs"),
    (0, "plugin keys list sql.own"),
    (0, r#"plugin set row-ttl.carts --wait 2m --plugin-config {"database":"app","table":"carts","column":"created","zone":"UTC","ttl":"60d"}"#),
    (0, "plugin rollback row-ttl.carts --yes"),
    (0, "plugin history row-ttl.carts"),
    (0, "plugin set row-ttl.visits --attempts 2 --deadline 2h"),
    // The first and the last have a note, because they clear the deadline.
    (0, "plugin set row-ttl.visits --every 1h"),
    (0, "plugin set row-ttl.visits --cron @daily --deadline 2h"),
    (0, "plugin rollback row-ttl.visits --yes"),
    (0, "apply changed.toml --prune --yes --wait"),
    (0, "backup list"),
];

/// On format 4, which is beside PicoMQ.
#[rustfmt::skip]
const PICOMQ: Session = &[
    (0, "restore --meta-url sqlite:empty.db"),
    (0, "store confirm"),
    (0, "usage --price 0.023 --all"),
    (0, "plan"),
    (0, "explain 8"),
    (0, "run --until-idle --only parts --min-age 0s --admin off"),
    (0, "status"),
    (0, "uninstall"),
];

/// Commands that are refused on format 7.
#[rustfmt::skip]
const MISTAKES: Session = &[
    (2, "plugin show missing"),
    (2, "plugin enable missing"),
    (2, "plugin prune missing"),
    (2, "plugin build missing"),
    (2, "plugin deploy missing.wasm"),
    (6, "plugin deploy runs.json"),
    (6, "plugin inspect runs.json"),
    (6, "plugin import runs.json"),
    (2, "plugin deploy contract.wasm --plugin-config {"),
    (2, "plugin deploy contract.wasm --grant nonsense"),
    (2, "plugin deploy contract.wasm --instance Not/Valid"),
    (2, "plugin set sql.own --cron nonsense"),
    (2, "plugin set sql.own --limit nonsense=1"),
    (2, "plugin set sql.own --deadline 2h"),
    (6, r#"plugin set sql.own --yes --plugin-config {"database":"app"}"#),
    (2, "plugin promote sql.own"),
    (2, "plugin rollback sql.totals --to 99"),
    (11, "plugin disable sql.totals --if-revision 1"),
    (2, "plugin export sql.totals bundle"),
    (2, "plugin keys get sql.own missing"),
    (2, "plugin run sql.own --input 1"),
    (2, "runs show sql.own-0000000000000000"),
    (2, "runs resume sql.own-0000000000000000"),
    (2, "runs repeat sql.totals-625a2ce99919eeab"),
    (2, "lease step-down"),
    (2, "usage --price nonsense"),
    (2, "plan --version-grace nonsense"),
    (2, "parked forget 46 --leave-bytes"),
    (2, "hold add stream:/missing"),
    (2, "undelete /missing"),
];

#[test]
fn mistakes_keep_their_exit_codes() {
    let dir = tempfile::tempdir().unwrap();
    unpack(7, dir.path());
    for (code, line) in MISTAKES {
        stdout(dir.path(), *code, line);
    }
}

pub(super) async fn add_all(interface: &mut Interface) {
    let (standalone, picomq) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    let (standalone, picomq) = (standalone.path(), picomq.path());
    unpack(7, standalone);
    write_changed_jobs(standalone);
    add_session(interface, standalone, STOPPED);
    let node = start_node(standalone).await;
    add_session(interface, standalone, RUNNING);
    drop(node);

    unpack(4, picomq);
    let settings = "meta-url = 'sqlite:meta.db'\nstorage = '-2@file://./objects'\n";
    fs::write(picomq.join("aedile.toml"), settings).unwrap();
    add_session(interface, picomq, PICOMQ);
}

/// Writes `changed.toml`, which changes one job and removes another.
fn write_changed_jobs(dir: &Path) {
    let text = fs::read_to_string(dir.join("jobs.toml")).unwrap();
    let text = text.replace("1y6m", "400d");
    let entries = text.split("[[job]]");
    let kept = Vec::from_iter(entries.filter(|entry| !entry.contains("sql.totals")));
    fs::write(dir.join("changed.toml"), kept.join("[[job]]")).unwrap();
}

/// Returns a node that has recorded the retry of `sql.charge`, and reported a run of `sql.own`.
async fn start_node(dir: &Path) -> Node {
    let run = "run --standalone --node new --admin off --heartbeat 1s";
    let node = Node::of(command(dir, run), "new", dir);
    json(dir, 0, "plugin run sql.own --wait");
    let has_reported = async || {
        let cluster = json(dir, 0, "plugin show sql.own")["cluster"].take();
        let runs = json(dir, 0, "runs --plugin sql.charge");
        let has_retried = runs["runs"][0]["node"] == "new";
        (has_retried && cluster["node"] == "new" && cluster["status"]["ticks"] == 1).then_some(())
    };
    wait::until("the node's reports", BOUND, has_reported).await;
    node
}

fn add_session(interface: &mut Interface, dir: &Path, session: Session) {
    for (code, line) in session {
        let item = format!("json aedile {}", command_name(interface, line));
        interface.add(&item, fields::of_value(&json(dir, *code, line), ""));
    }
}

/// The words with which a line names its command.
fn command_name<'a>(interface: &'a Interface, line: &str) -> &'a str {
    let items = interface.0.keys();
    let names = items.filter_map(|item| item.strip_prefix("command aedile "));
    let line = format!("{line} ");
    let matches = names.filter(|name| line.starts_with(&format!("{name} ")));
    matches.max_by_key(|name| name.len()).expect(&line)
}

fn command(dir: &Path, line: &str) -> Command {
    let mut command = binary::unconfigured(binary::path());
    command.current_dir(dir).args(line.split(' '));
    command
}

/// Runs a command with `--json`, and asserts its exit code.
fn stdout(dir: &Path, code: i32, line: &str) -> String {
    let output = command(dir, line).arg("--json").output().unwrap();
    let stdout = String::from_utf8_lossy(&output.stdout).into_owned();
    let stderr = String::from_utf8_lossy(&output.stderr);
    assert_eq!(output.status.code(), Some(code), "{line}\n{stdout}{stderr}");
    stdout
}

fn json(dir: &Path, code: i32, line: &str) -> Value {
    serde_json::from_str(&stdout(dir, code, line)).expect(line)
}
