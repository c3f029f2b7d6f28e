//! Running jobs without PicoMQ.

#![allow(clippy::unwrap_used, reason = "a panic fails the test")]

use std::fs;
use std::process::Command;
use std::time::{Duration, UNIX_EPOCH};

use aedile_state::{Dialect, NodeId};
use aedile_tests_support::binary::{self, Node};
use aedile_tests_support::databases::{Database, Kind};
use aedile_tests_support::environment::{BOUND, logged};
use aedile_tests_support::guests::modules::Module;
use aedile_tests_support::inspect;
use aedile_tests_support::picomq::{Picomq, assert_contains, register};
use aedile_tests_support::wait::until;
use serde_json::Value;
use tempfile::TempDir;

const DEPLOY: &str = "plugin deploy job.wasm --grant commands.put-kv --wait 2m";

/// A working directory, and the variables of its commands.
pub(crate) struct Shell {
    pub(crate) dir: TempDir,
    pub(crate) variables: Vec<(&'static str, String)>,
}

impl Shell {
    pub(crate) fn new(job: &Module) -> Self {
        let dir = tempfile::Builder::new()
            .prefix("my jobs 100% ")
            .tempdir()
            .unwrap();
        fs::write(dir.path().join("job.wasm"), &job.bytes).unwrap();
        Self {
            dir,
            variables: Vec::new(),
        }
    }

    fn with_noter() -> Self {
        Self::new(&Module::noter("job", "1.0.0", "key", "value"))
    }

    pub(crate) fn connect(&mut self, url: String) {
        fs::create_dir_all(self.dir.path().join("store")).unwrap();
        self.variables = vec![
            ("AEDILE_META_URL", url),
            ("AEDILE_STORAGE", "file://./store".to_owned()),
        ];
    }

    fn lose_database(&self) {
        for file in fs::read_dir(self.dir.path().join("aedile-data")).unwrap() {
            let path = file.unwrap().path();
            if path.is_file() {
                fs::remove_file(path).unwrap();
            }
        }
    }

    pub(crate) fn copy(&self, from: &str, to: &str) {
        let mut command = Command::new("cp");
        command.args(["-R", from, to]).current_dir(self.dir.path());
        assert!(command.status().unwrap().success());
    }

    fn command(&self, line: &str) -> Command {
        let mut command = binary::unconfigured(binary::path());
        command
            .current_dir(self.dir.path())
            .args(line.split_whitespace())
            .envs(self.variables.clone());
        command
    }

    pub(crate) fn node(&self, name: &str, flags: &str) -> Node {
        Node::of(
            self.command(&format!("run --node {name} --admin off {flags}")),
            name,
            self.dir.path(),
        )
    }

    /// Standard output, then standard error.
    #[track_caller]
    pub(crate) fn aedile(&self, code: i32, line: &str) -> String {
        let output = self.command(line).output().unwrap();
        let text = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
        assert_eq!(output.status.code(), Some(code), "aedile {line}\n{text}");
        text
    }

    #[track_caller]
    pub(crate) fn json(&self, line: &str) -> Value {
        let text = self.aedile(0, &format!("{line} --json"));
        serde_json::Deserializer::from_str(&text)
            .into_iter()
            .next()
            .unwrap()
            .unwrap()
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn one_flag_runs_backs_up_and_restores_jobs_without_a_word_about_picomq() {
    let shell = Shell::with_noter();
    let mut node = shell.node("a", "--standalone");
    logged(&node, "leading").await;
    let mut output = String::new();
    let mut run = |code, line| output += &shell.aedile(code, line);
    for line in [
        DEPLOY,
        "check",
        "status",
        "plan",
        "backup now",
        "backup list",
        "restore",
    ] {
        run(0, line);
    }
    assert_eq!(shell.json("status")["standalone"], true);
    run(2, "plugin run cleaner");
    run(0, "plugin keys set job cursor 42");
    assert_eq!(node.stop(), Some(0));

    shell.lose_database();
    run(5, "run --standalone --admin off");
    run(5, "run --admin off");
    run(5, "check");
    run(0, "restore --yes");
    run(5, "backup now");
    for line in [
        "status",
        "check",
        "store confirm",
        "run --until-idle",
        "backup now",
        "check",
        "lease freeze --why test",
    ] {
        run(0, line);
    }
    assert_eq!(shell.aedile(0, "plugin keys get job cursor").trim(), "42");
    output += &node.log();
    assert!(!output.contains("PicoMQ"), "{output}");
}

#[test]
fn undoing_a_restore_returns_the_keys_that_had_no_backup() {
    let shell = Shell::with_noter();
    shell.aedile(0, "run --standalone --until-idle");
    shell.aedile(0, "plugin deploy job.wasm --grant commands.put-kv");
    shell.aedile(0, "plugin keys set job cursor archived");
    shell.aedile(0, "backup now");
    let chain = shell.json("backup list")["chains"][0].take();
    let archived_at = UNIX_EPOCH + Duration::from_millis(chain["times"][1].as_u64().unwrap());
    shell.aedile(0, "plugin keys set job cursor newer");
    let cursor = || shell.aedile(0, "plugin keys get job cursor");

    let time = humantime::format_rfc3339_millis(archived_at);
    shell.aedile(0, &format!("restore --at {time} --yes"));
    assert_eq!(cursor().trim(), "archived");
    shell.aedile(0, "restore --chain 1 --yes");
    assert_eq!(cursor().trim(), "newer");
    shell.aedile(0, "store confirm");
    shell.aedile(0, "backup now");
    assert_eq!(shell.json("uninstall")["standalone"], true);
}

#[test]
fn a_restore_ends_the_refusal_of_an_outdated_database_whose_backups_are_gone() {
    let mut shell = Shell::with_noter();
    fs::create_dir(shell.dir.path().join("new")).unwrap();
    shell.connect("sqlite:new/meta.db".to_owned());
    shell.aedile(0, "run --standalone --until-idle");
    shell.copy("new", "old");
    shell.aedile(0, "plugin deploy job.wasm --grant commands.put-kv");
    shell.aedile(0, "backup now");

    shell.connect("sqlite:old/meta.db".to_owned());
    shell.aedile(5, "backup now");
    fs::remove_dir_all(shell.dir.path().join("store/aedile/backup")).unwrap();
    shell.aedile(5, "restore --yes");
    let report = shell.json("restore --yes --accept-loss");
    assert_eq!(report["outcome"], "restored");
    for line in ["store confirm", "backup now", "check"] {
        shell.aedile(0, line);
    }
}

#[test]
fn backups_that_return_after_they_were_given_up_do_not_outrank_newer_ones() {
    let confirm = ["store confirm"].as_slice();
    for decision in [confirm, &["restore --yes --accept-loss", "store confirm"]] {
        let mut shell = Shell::with_noter();
        let root = shell.dir.path().to_owned();
        fs::create_dir(root.join("new")).unwrap();
        shell.connect("sqlite:new/meta.db".to_owned());
        shell.aedile(0, "run --standalone --until-idle");
        shell.aedile(0, "plugin deploy job.wasm --grant commands.put-kv");
        shell.copy("new", "old");
        shell.aedile(0, "plugin keys set job cursor abandoned");
        shell.aedile(0, "backup now");

        shell.connect("sqlite:old/meta.db".to_owned());
        shell.aedile(5, "backup now");
        fs::rename(root.join("store/aedile/backup"), root.join("backup")).unwrap();
        for line in decision {
            shell.aedile(0, line);
        }
        shell.aedile(0, "plugin keys set job cursor chosen");
        shell.aedile(0, "backup now");
        shell.copy("backup", "store/aedile");
        shell.aedile(0, "check");
        shell.connect("sqlite:empty.db".to_owned());
        shell.aedile(0, "restore --yes");
        assert_eq!(
            shell.aedile(0, "plugin keys get job cursor").trim(),
            "chosen"
        );
    }
}

#[test]
fn a_replaced_state_can_be_restored_as_a_chain() {
    let shell = Shell::with_noter();
    shell.aedile(0, "run --standalone --until-idle");
    shell.aedile(0, "plugin deploy job.wasm --grant commands.put-kv");
    shell.aedile(0, "plugin keys set job cursor unarchived");
    let report = shell.json("restore --chain 1 --yes");
    assert_eq!(report["changes"]["plugin_keys"]["job"], 1);

    let chain = report["saved"]
        .as_str()
        .unwrap()
        .rsplit('/')
        .nth(1)
        .unwrap();
    let archive = "aedile-data/store/aedile/backup";
    shell.copy(&format!("{archive}/replaced/{chain}"), archive);
    shell.aedile(0, &format!("restore --chain {chain} --yes"));
    for line in ["store confirm", "backup now", "check"] {
        shell.aedile(0, line);
    }
    assert_eq!(
        shell.aedile(0, "plugin keys get job cursor").trim(),
        "unarchived"
    );
}

#[test]
fn a_lost_database_without_a_backup_is_not_replaced_by_an_empty_one() {
    let shell = Shell::with_noter();
    let root = shell.dir.path();
    fs::write(root.join("aedile.toml"), "plugins.backup.enabled = false").unwrap();
    shell.aedile(0, "run --standalone --until-idle");
    shell.aedile(0, "plugin deploy job.wasm --grant commands.put-kv");
    shell.lose_database();
    assert_contains(&shell.aedile(0, "check"), "aedile/modules/");
    shell.aedile(5, "run --until-idle");
    shell.aedile(5, "run --standalone --until-idle");
    assert!(!root.join("aedile-data/meta.db").exists());
}

#[test]
fn a_missing_or_misspelt_setting_never_selects_the_local_directory() {
    let mut shell = Shell::with_noter();
    shell.aedile(2, "run --until-idle");
    for (variable, value, flag) in [
        ("AEDILE_STANDALONE", "true", ""),
        ("AEDILE_META_URL", "sqlite:other.db", "--standalone"),
        ("AEDILE_STORAGE", "file://.", "--standalone"),
        ("AEDILE_META_URL", "", "--standalone"),
        ("PICO_META_URL", "", "--standalone"),
        ("PICO_METAURL", "sqlite:other.db", "--standalone"),
        ("AEDILE_METAURL", "sqlite:other.db", "--standalone"),
    ] {
        shell.variables = vec![(variable, value.to_owned())];
        shell.aedile(2, &format!("run --until-idle {flag}"));
        assert_eq!(
            fs::read_dir(shell.dir.path()).unwrap().count(),
            1,
            "{variable}"
        );
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn it_is_refused_and_never_suggested_where_picomq_has_written() {
    let pico = Picomq::new(Kind::Sqlite, Dialect::Base, 1).await;
    let mut shell = Shell::with_noter();
    shell.connect(pico.url());
    let before = shell.json("status")["state"].take();
    shell.aedile(2, "run --standalone --until-idle");
    assert_eq!(shell.json("status")["state"]["index"], before["index"]);

    shell.variables = vec![
        ("AEDILE_META_URL", "sqlite:new.db".to_owned()),
        ("AEDILE_STORAGE", pico.storage()),
    ];
    shell.aedile(5, "run --standalone --until-idle");
    assert!(!shell.dir.path().join("new.db").exists());
    let node = shell.node("a", "");
    logged(&node, "leading").await;
    shell.aedile(0, "plugin disable parts");
    let output = shell.aedile(5, "check") + &shell.aedile(0, "status") + &node.log();
    assert!(!output.contains("standalone"), "{output}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_used_database_becomes_standalone_until_picomq_starts() {
    let database = Database::create(Kind::Sqlite).await.unwrap();
    let mut shell = Shell::with_noter();
    shell.connect(database.url());
    let node = shell.node("a", "");
    logged(&node, "leading").await;
    shell.aedile(0, DEPLOY);
    for line in ["check", "status"] {
        assert_contains(&shell.aedile(0, line), "--standalone");
    }
    assert_contains(
        &shell.aedile(0, "plugin run backup --wait 2m"),
        "nothing was backed up",
    );
    let second = shell.node("b", "--standalone");
    logged(&second, "is now standalone").await;
    shell.aedile(0, "plugin run backup --wait 2m");
    assert_eq!(
        shell.json("backup list")["chains"]
            .as_array()
            .unwrap()
            .len(),
        1
    );
    assert_eq!(shell.aedile(0, "plugin keys get job key").trim(), "value");
    let warnings = || shell.json("status")["warnings"].as_array().unwrap().len();
    assert_eq!(warnings(), 0);

    let mut raw = database.raw().await.unwrap();
    raw.append_next(&[register(NodeId(1))]).await.unwrap();
    logged(&node, "no longer truncates").await;
    assert_eq!(shell.json("status")["standalone"], false);
    assert_eq!(warnings(), 1);
    shell.aedile(0, "plugin enable cleaner");
    assert_eq!(warnings(), 0);
}

#[test]
fn stream_functions_are_unsupported() {
    let shell = Shell::with_noter();
    fs::write(shell.dir.path().join("job.wasm"), &*crate::jobs::MODULE).unwrap();
    shell.aedile(0, "run --standalone --until-idle");
    let refusal = shell.aedile(
        6,
        r#"plugin deploy job.wasm --plugin-config {"job":"heartbeat"}"#,
    );
    assert_contains(&binary::unwrapped(&refusal), "has no streams");
}

#[tokio::test(flavor = "multi_thread")]
async fn no_file_is_written_from_an_outdated_database_or_to_another_store() {
    let mut shell = Shell::with_noter();
    let root = shell.dir.path().to_owned();
    fs::write(root.join("job.wasm"), &*crate::jobs::MODULE).unwrap();
    fs::create_dir(root.join("new")).unwrap();
    shell.connect("sqlite:new/meta.db".to_owned());
    shell.aedile(0, "run --standalone --until-idle");
    let grants = crate::jobs::GRANTS;
    shell.aedile(
        0,
        &format!(r#"plugin deploy job.wasm --grant {grants} --plugin-config {{"job":"count"}}"#),
    );
    // Otherwise a backup could notice first.
    shell.aedile(0, "plugin disable backup");
    shell.copy("new", "old");
    shell.aedile(0, "backup now");
    shell.copy("store", "other");
    for (name, database, store, is_written) in [
        ("a", "old", "store", false),
        ("b", "new", "other", false),
        ("c", "new", "store", true),
    ] {
        shell.variables = vec![
            ("AEDILE_META_URL", format!("sqlite:{database}/meta.db")),
            ("AEDILE_STORAGE", format!("file://./{store}")),
        ];
        let mut node = shell.node(name, "");
        if is_written {
            shell.aedile(0, "plugin run job --wait 2m");
        } else {
            logged(&node, "does not contend").await;
            shell.aedile(5, "run --until-idle");
        }
        assert_eq!(node.stop(), Some(0));
        let file = root.join(store).join("aedile/data/job/file");
        assert_eq!(file.exists(), is_written, "{name}");
    }
}

const COUNT: &str = "aedile/kv/job/count";

/// Adds one to a key in each tick, and asks for more until that has reached `ticks`.
fn counter(ticks: u32) -> Module {
    let length = COUNT.len();
    let text = format!(
        r#"(import "aedile:maintenance/state@0.1.0" "kv-get" (func $get (param i32 i32 i32)))
(import "aedile:maintenance/commands@0.1.0" "put-kv" (func $put (param i32 i32 i32)))
(memory (export "memory") 4)
(data (i32.const 0) "{COUNT}")
(func (export "aedile:maintenance/maintenance@0.1.0#tick") (result i32) (local $count i32)
    (call $get (i32.const 0) (i32.const {length}) (i32.const 2064))
    (if (i32.load8_u (i32.const 2064)) (then (local.set $count (i32.load (i32.load (i32.const 2068))))))
    (if (i32.lt_u (local.get $count) (i32.const {ticks})) (then
        (i32.store (i32.const 512) (i32.add (local.get $count) (i32.const 1)))
        (i32.store (i32.const 772) (i32.const {length}))
        (i32.store (i32.const 776) (i32.const 512))
        (i32.store (i32.const 780) (i32.const 4))
        (call $put (i32.const 768) (i32.const 1) (i32.const 2112))
        (i32.store8 (i32.const 1056) (i32.const 1))))
    (i32.const 1024))"#
    );
    Module::of("job", "1.0.0", &["state", "commands.put-kv"], &text)
}

fn resident_mib(node: &Node) -> u64 {
    let status = fs::read_to_string(format!("/proc/{}/status", node.id())).unwrap();
    let (_, rest) = status.split_once("RssAnon:").unwrap();
    rest.split_whitespace()
        .next()
        .unwrap()
        .parse::<u64>()
        .unwrap()
        / 1024
}

/// `AEDILE_STANDALONE_TICKS` makes it a long run.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs PostgreSQL"]
async fn three_nodes_keep_the_log_and_their_memory_bounded_through_kills() {
    const MAX_ROWS: i64 = 2 * 1024;
    /// The rows that a node keeps for backups take up to 16 MiB.
    const MAX_GROWTH_MIB: u64 = 64;
    let ticks = std::env::var("AEDILE_STANDALONE_TICKS").map_or(2400, |text| text.parse().unwrap());
    let database = Database::create(Kind::Postgres).await.unwrap();
    let mut shell = Shell::new(&counter(ticks));
    shell.connect(database.url());
    let mut nodes = ["a", "b", "c"].map(|name| shell.node(name, "--standalone"));
    let mut raw = database.raw().await.unwrap();
    until("three nodes report", BOUND, async || {
        (raw.integers("SELECT count(*) FROM aedile_node")
            .await
            .ok()?
            == [3])
        .then_some(())
    })
    .await;
    shell.aedile(0, DEPLOY);
    let at_start = nodes.iter().map(resident_mib).max().unwrap();

    let (mut count, mut kills, mut most_rows, mut most_memory) = (0, 0, 0, 0);
    while count < ticks {
        let (rows, _) = until("the job advances", BOUND, async || {
            let rows = raw.integers("SELECT count(*) FROM meta_log").await.unwrap()[0];
            let output = shell.command("plugin keys get job count").output().unwrap();
            let now = u32::from_le_bytes(*output.stdout.first_chunk()?);
            assert!(now >= count, "the count fell from {count} to {now}");
            (now > std::mem::replace(&mut count, now)).then_some(rows)
        })
        .await;
        most_rows = most_rows.max(rows);
        most_memory = nodes.iter().map(resident_mib).fold(most_memory, u64::max);
        // With two kills, one node lives through the whole run.
        let lease = inspect::lease(&mut raw).await.unwrap();
        if kills < 2
            && count > (kills + 1) * ticks / 3
            && let Some(leader) = nodes.iter_mut().find(|node| lease.names(&node.name))
        {
            leader.crash();
            *leader = shell.node(&format!("successor-{kills}"), "");
            kills += 1;
        }
    }
    println!(
        "{count} ticks, {kills} kills, at most {most_rows} rows; memory from {at_start} to {most_memory} MiB"
    );
    assert_eq!(count, ticks);
    assert!(most_rows <= 2 * MAX_ROWS && most_memory <= at_start + MAX_GROWTH_MIB);
    until("the log is truncated", BOUND, async || {
        (raw.integers("SELECT count(*) FROM meta_log").await.unwrap()[0] <= MAX_ROWS).then_some(())
    })
    .await;
    shell.aedile(0, "plugin run backup --wait 2m");
    nodes.iter_mut().for_each(Node::crash);

    let revisions = shell.json("plugin history job");
    let empty = Database::create(Kind::Postgres).await.unwrap();
    shell.connect(empty.url());
    assert_eq!(shell.json("restore --yes")["standalone"], true);
    assert_eq!(
        shell.json("plugin history job")["revisions"],
        revisions["revisions"]
    );
    let restored = inspect::state(&mut empty.raw().await.unwrap()).await;
    assert_eq!(restored.kv_get(COUNT), Some(&ticks.to_le_bytes()[..]));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_configuration_file_that_appears_after_the_start_is_loaded() {
    let shell = Shell::with_noter();
    let node = shell.node("a", "--standalone");
    logged(&node, "leading").await;
    // A node that looks only once, just after its start, could still find the first of these.
    for reloads in 1..=2 {
        let entry = format!("http-allow = ['job=http://127.0.0.1:{reloads}']");
        fs::write(shell.dir.path().join("aedile.toml"), entry).unwrap();
        let reloaded =
            async || (node.log().matches("reloaded http-allow").count() >= reloads).then_some(());
        until("a reload", BOUND, reloaded).await;
    }
}
