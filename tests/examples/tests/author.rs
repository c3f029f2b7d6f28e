//! Creates, builds and deploys a plugin with the commands that `aedile plugin new` prints.

use std::fs::create_dir_all;
use std::os::unix::fs::symlink;
use std::path::Path;

use aedile_tests_examples::{guests, run};
use aedile_tests_support::binary;
use aedile_tests_support::databases::Kind;
use aedile_tests_support::nodes::{NAMES, ThreeNodes, key};

const NAME: &str = "night-count";

/// Maximum number of commands, including `plugin new`.
const COMMANDS: usize = 5;

/// Runs a shell command with `aedile` on the path and the cluster in the environment.
fn shell(line: &str, project: &Path, three: &ThreeNodes) {
    let folder = binary::path().parent().expect("a file lies in a folder");
    let path = std::env::var_os("PATH").unwrap_or_default();
    let mut path: Vec<_> = std::env::split_paths(&path).collect();
    path.insert(0, folder.to_owned());
    let mut command = binary::unconfigured("sh");
    // The cargo that runs this test has set up its own build.
    for (name, _) in std::env::vars_os() {
        let text = name.to_string_lossy();
        let home = text == "CARGO_HOME" || text == "RUSTUP_HOME";
        if !home && (text.starts_with("CARGO") || text.starts_with("RUST")) {
            command.env_remove(name);
        }
    }
    run(command
        .args(["-c", line])
        .current_dir(project)
        .env("PATH", std::env::join_paths(path).expect("a path"))
        // Shares compiled dependencies with `make test-plugins`.
        .env("CARGO_PROFILE_DEV_DEBUG", "false")
        .env("AEDILE_META_URL", three.env.url())
        .env("AEDILE_STORAGE", three.env.storage()));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_rust_plugin_runs_on_three_nodes_after_five_commands() {
    let three = ThreeNodes::start(Kind::Postgres).await;
    let folder = tempfile::tempdir().expect("a folder can be made");
    let workspace = "[workspace]\nresolver = '3'\n";
    std::fs::write(folder.path().join("Cargo.toml"), workspace).expect("an enclosing workspace");
    let project = folder.path().join(NAME);
    let path = project.to_str().expect("a path in UTF-8");
    let new = ["plugin", "new", NAME, "--dir", path, "--json"];
    let written = binary::json_for(0, &new);
    let next: Vec<&str> = written["next"]
        .as_array()
        .expect("a list")
        .iter()
        .map(|line| line.as_str().expect("a line"))
        .collect();
    assert!(next.len() < COMMANDS, "{next:?}");
    // Cargo does not build through a link to a folder that is not there yet.
    create_dir_all(guests()).expect("a folder can be made");
    symlink(guests(), project.join("target")).expect("a link");
    for line in &next {
        shell(line, &project, &three);
    }
    let on_live_state = r#"aedile plugin test night_count.wasm --state "$AEDILE_META_URL""#;
    shell(on_live_state, &project, &three);
    let newest = three.operator.newest(NAME).await.expect("a revision");
    let digest = newest.record.module.digest().expect("a module").to_owned();
    three
        .operator
        .all(&NAMES, NAME, "it runs everywhere", |plugin| {
            plugin.digest == digest
        })
        .await;
    three.operator.key(&key(NAME, "started"), true).await;
    three.end().await;
}
