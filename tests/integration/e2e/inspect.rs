//! What an operator sees from the command line: runs, one object's story, and the
//! status as it changes.

#![allow(clippy::unwrap_used, reason = "a panic fails the test")]

use std::io::{BufRead as _, BufReader, Read as _};
use std::process::{Child, Command, Stdio};

use aedile_storage::object_key;
use aedile_tests_support::databases::Kind;
use aedile_tests_support::environment::Environment;
use aedile_tests_support::{binary, catalog};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use serde_json::{Value, json};

aedile_tests_support::for_each_database!(runs_and_objects_are_explained);

async fn runs_and_objects_are_explained(kind: Kind) {
    let env = Environment::new(kind, 4, 30).await;
    let (url, storage) = (env.url(), env.storage());
    let cluster_flags = ["--meta-url", url, "--storage", &storage];
    binary::run_for(
        0,
        &[["run", "--until-idle", "--node", "anna"], cluster_flags].concat(),
    );

    let runs = binary::json_for(
        0,
        &["runs", "--plugin", "cleaner", "--json", "--meta-url", url],
    );
    let run = &runs["runs"][0];
    assert_eq!(
        (&run["node"], &run["outcome"]),
        (&json!("anna"), &json!("done"))
    );
    let id = run["id"].to_string();
    let shown = binary::run_for(0, &["runs", "show", &id, "--meta-url", url]);
    for part in [
        "cleaner",
        "on anna",
        "CleanDestroyedObjects",
        "deleted  30 objects",
    ] {
        assert!(shown.contains(part), "{part}: {shown}");
    }
    assert!(!shown.contains('\x1b'), "colour in a pipe: {shown:?}");
    // The admin API's name of it is another way to say it.
    let name = run["run"].as_str().unwrap();
    let detail = binary::json_for(0, &["runs", "show", name, "--json", "--meta-url", url]);
    assert_eq!(detail["id"], run["id"]);
    assert_eq!(detail["detail"]["deletions"], json!({"deleted": 30}));
    let failed = binary::run_for(0, &["runs", "--failed", "--since", "2h", "--meta-url", url]);
    assert!(failed.contains("no matching runs"), "{failed}");
    let slip = binary::run(&["runs", "--plugin", "claener", "--meta-url", url]);
    assert_eq!(slip.status.code(), Some(2));
    let printed = String::from_utf8_lossy(&slip.stderr).into_owned();
    assert!(printed.contains("did you mean `cleaner`"), "{printed}");
    binary::run_for(2, &["runs", "show", "999999", "--meta-url", url]);
    binary::run_for(2, &["runs", "--since", "yesterday", "--meta-url", url]);

    // Who marked it, when it went, what the store said.
    let gone = env.catalog.marked[3];
    let key = object_key(gone);
    let reported = binary::json_for(0, &["explain", &key, "--json", "--meta-url", url]);
    assert_eq!(reported["object"], gone);
    assert!(
        reported["answer"]
            .as_str()
            .unwrap()
            .starts_with("it is gone"),
        "{reported}"
    );
    assert_eq!(reported["deletions"][0]["outcome"], "deleted");
    assert_eq!(reported["deletions"][0]["run"]["node"], "anna");
    let steps: Vec<&str> = reported["history"]["steps"]
        .as_array()
        .unwrap()
        .iter()
        .map(|step| step["what"].as_str().unwrap())
        .collect();
    for (step, begins) in steps.iter().zip([
        "reserved by node 1",
        "committed by node 1",
        "marked Delete: node 1 compacted 30 objects of stream 0",
        "removed from the destroyed queue after deletion: by Aedile",
    ]) {
        assert!(step.starts_with(begins), "{begins}: {steps:?}");
    }
    assert_eq!(steps.len(), 4, "{steps:?}");
    let live = env.catalog.live[0].to_string();
    let text = binary::run_for(0, &["explain", &live, "--meta-url", url]);
    assert!(text.contains("it is live"), "{text}");
    binary::run_for(2, &["explain", "x/DEFAULT/46", "--meta-url", url]);
}

fn interrupt(child: &Child) {
    let pid = Pid::from_raw(i32::try_from(child.id()).unwrap());
    kill(pid, Signal::SIGINT).unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_watched_status_writes_a_line_for_each_change_and_ends_on_a_signal() {
    let env = Environment::without_bytes(Kind::Sqlite, 8, 2).await;
    for json in [false, true] {
        let mut command = binary::unconfigured(binary::path());
        command.args(["status", "--watch", "--meta-url", env.url()]);
        if json {
            command.arg("--json");
        }
        let mut child = command.stdout(Stdio::piped()).spawn().unwrap();
        let mut lines = BufReader::new(child.stdout.take().unwrap()).lines();
        let first = lines.next().unwrap().unwrap();
        let mut raw = env.raw().await;
        let next = env.catalog.live[usize::from(json)];
        catalog::destroyed(&mut raw, &[next]).await;
        raw.close().await.unwrap();
        let second = lines.next().unwrap().unwrap();
        let marks = 2 + usize::from(json);
        if json {
            let destroyed = |line: &str| {
                let value: Value = serde_json::from_str(line).unwrap();
                value["state"]["destroyed"].clone()
            };
            assert_eq!(destroyed(&first), json!(marks));
            assert_eq!(destroyed(&second), json!(marks + 1));
        } else {
            assert!(first.contains("no leader; 2 marks"), "{first}");
            assert!(second.contains("3 marks"), "{second}");
        }
        interrupt(&child);
        assert_eq!(child.wait().unwrap().code(), Some(0));
        assert!(
            lines.next().is_none(),
            "something was written after the end"
        );
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_watched_status_says_when_the_database_does_not_answer() {
    // Nobody listens there.
    let url = "postgres://nobody@127.0.0.1:1/none";
    let mut child = binary::unconfigured(binary::path())
        .args(["status", "--watch", "--meta-url", url])
        .stdout(Stdio::piped())
        .spawn()
        .unwrap();
    let mut lines = BufReader::new(child.stdout.take().unwrap()).lines();
    let line = lines.next().unwrap().unwrap();
    assert!(line.contains("the database is unreachable"), "{line}");
    interrupt(&child);
    assert_eq!(child.wait().unwrap().code(), Some(3));
    // What no waiting mends ends it at once.
    binary::run_for(2, &["status", "--watch", "--meta-url", "redis://x"]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn on_a_terminal_the_status_is_redrawn_in_place_and_stays_at_the_end() {
    let env = Environment::without_bytes(Kind::Sqlite, 8, 2).await;
    let watch = format!(
        "exec {} status --watch --meta-url {}",
        binary::path().display(),
        env.url()
    );
    let mut child = binary::unconfigured("script")
        .env("TERM", "xterm")
        .args(["--quiet", "--return", "--command", &watch, "/dev/null"])
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .spawn()
        .expect("script is needed (Debian and Ubuntu: apt install bsdutils)");
    let mut out = child.stdout.take().unwrap();
    let mut seen = String::new();
    let mut buffer = [0; 4096];
    while !seen.contains("2 marks") {
        let count = out.read(&mut buffer).unwrap();
        assert!(count > 0, "it ended: {seen:?}");
        seen.push_str(&String::from_utf8_lossy(&buffer[..count]));
    }
    assert!(seen.contains("\x1b[?1049h\x1b[?25l"), "{seen:?}");
    let watched = children(&child);
    kill(watched, Signal::SIGINT).unwrap();
    out.read_to_string(&mut seen).unwrap();
    assert_eq!(child.wait().unwrap().code(), Some(0), "{seen:?}");
    let (_, after) = seen
        .split_once("\x1b[?1049l")
        .expect("the terminal is given back");
    assert!(after.contains("2 marks"), "{after:?}");
}

/// The process that `script` runs.
fn children(script: &Child) -> Pid {
    let id = script.id().to_string();
    let found = Command::new("ps")
        .args(["-o", "pid=", "--ppid", &id])
        .output();
    let found = String::from_utf8(found.unwrap().stdout).unwrap();
    Pid::from_raw(found.trim().parse().unwrap())
}
