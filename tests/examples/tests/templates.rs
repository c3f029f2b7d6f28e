//! The project that `aedile plugin new` writes in each language: it builds with
//! the commands that it prints, and what it builds runs.

use std::fs;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::process::Command;

use aedile_runtime::Outcome;
use aedile_tests_examples::{Stage, Toolchain, engine, root, run};
use aedile_tests_support::binary::{self, Node};
use aedile_tests_support::{environment::BOUND, wait::until};
use serde_json::{Value, json};

const NAME: &str = "night-count";
const MODULE: &str = "night_count.wasm";

fn create(parent: &Path, name: &str, language: &str) -> PathBuf {
    let project = parent.join(name);
    let path = project.to_str().expect("a path in UTF-8");
    binary::run_for(
        0,
        &["plugin", "new", name, "--lang", language, "--dir", path],
    );
    project
}

fn build_command(project: &Path) -> Command {
    let mut command = binary::unconfigured(binary::path());
    command
        .args(["plugin", "build"])
        .arg(project)
        .env("CLANG", Toolchain::clang());
    command
}

fn npm_test(project: &Path) -> Command {
    let mut command = Command::new("npm");
    command.arg("test").current_dir(project);
    command
}

fn assert_fails(command: &mut Command, code: i32, expected: &str) {
    let output = command.output().expect("the binary starts");
    assert_eq!(output.status.code(), Some(code), "{output:?}");
    assert!(
        String::from_utf8_lossy(&output.stderr).contains(expected),
        "{output:?}"
    );
}

fn replace(file: &Path, old: &str, new: &str) {
    let text = fs::read_to_string(file).expect("a file");
    assert!(text.contains(old), "{old}");
    fs::write(file, text.replace(old, new)).expect("a writable file");
}

/// Creates a project, prepares and builds it, and runs it on a cluster.
async fn build_and_run(language: &str, prepare: impl FnOnce(&Path)) {
    let folder = tempfile::tempdir().expect("a folder can be made");
    let project = create(folder.path(), NAME, language);
    prepare(&project);
    run(&mut build_command(&project));
    let bytes = fs::read(project.join(MODULE)).expect("a module");

    let inspection = engine().inspect(&bytes).expect("a module that loads");
    let mut wanted = inspection.manifest.grants.clone();
    wanted.sort_unstable();
    assert_eq!(
        (inspection.manifest.name.as_str(), &inspection.imports),
        (NAME, &wanted)
    );

    let stage = Stage::new();
    for key in ["/orders", "/payments", "other"] {
        stage.put(key, "1").await;
    }
    let state = stage.state().await;
    let keys = state.kv_scan("/", None).count();
    let outcome = stage
        .pass(NAME, bytes.into(), json!({ "prefix": "/" }))
        .await;
    if let Outcome::LeftOver { plugins, .. } = outcome {
        assert_eq!(plugins, []);
    }
    let noted = stage.text("aedile/kv/night-count/keys").await;
    assert_eq!(noted, Some(keys.to_string()));
    // Recorded only once, although the write triggers another tick.
    let runs = stage.runs().await;
    let summaries: Vec<_> = runs.iter().map(|run| run.summary.as_str()).collect();
    assert_eq!(summaries, [format!("{keys} keys begin with /")]);
}

/// One test, one after the other: compiling a runtime takes all cores.
#[tokio::test(flavor = "multi_thread")]
async fn projects_in_c_javascript_and_python_build_and_run() {
    build_and_run("c", |_| {}).await;
    build_and_run("js", |project| {
        symlink(Toolchain::node_modules(), project.join("node_modules")).expect("a link");
        run(&mut npm_test(project));
    })
    .await;
    build_and_run("python", |project| {
        let python = Toolchain::python();
        let venv = python.ancestors().nth(2).expect("a virtual environment");
        symlink(venv, project.join(".venv")).expect("a link");
        fs::write(project.join("test_http.py"), include_str!("test_http.py")).expect("a file");
        run(Command::new(&python)
            .args(["-m", "unittest", "test_plugin", "test_http"])
            .current_dir(project));
    })
    .await;
}

/// The module is validated but not run, because the JavaScript project has the same runtime.
#[test]
fn a_typescript_project_is_checked_against_the_sdk_and_builds() {
    let folder = tempfile::tempdir().expect("a folder can be made");
    let project = create(folder.path(), NAME, "ts");
    let typescript = root().join("target/toolchains/lint-js/node_modules");
    symlink(typescript, folder.path().join("node_modules")).expect("a link");
    symlink(Toolchain::node_modules(), project.join("node_modules")).expect("a link");
    run(&mut build_command(&project));
    assert!(project.join(MODULE).is_file());
    run(&mut npm_test(&project));
    replace(&project.join("plugin.ts"), "Number(keys)", "keys");
    assert_fails(
        &mut build_command(&project),
        6,
        "'bigint' is not assignable",
    );
}

#[test]
fn build_names_the_missing_toolchain() {
    let folder = tempfile::tempdir().expect("a folder can be made");
    let empty = folder.path();
    assert_fails(&mut build_command(empty), 2, "not a plugin project");
    for (language, tool) in [
        ("rust", "rustc"),
        ("c", "make"),
        ("js", "npm"),
        ("ts", "npm"),
        ("python", "python3 with venv"),
    ] {
        let mut build = build_command(&create(empty, language, language));
        assert_fails(
            build.env("PATH", empty),
            2,
            &format!("{tool} is not installed"),
        );
    }
    let mut build = build_command(&empty.join("c"));
    assert_fails(build.env("CLANG", "no-such-clang"), 2, "wasi-libc");
}

#[test]
fn rust_projects_keep_an_enclosing_workspace_valid() {
    let folder = tempfile::tempdir().expect("a folder can be made");
    let top = folder.path().canonicalize().expect("a folder");
    let manifest = "[workspace]\nresolver = '3'\nmembers = ['jobs/*']\nexclude = ['jobs/apart']";
    fs::write(top.join("Cargo.toml"), manifest).expect("a file");
    for (parent, name, member) in [
        ("jobs", "first", true),
        ("jobs", "second", true),
        ("jobs", "apart", false),
        ("tools", "unlisted", false),
    ] {
        let project = create(&top.join(parent), name, "rust");
        let output = Command::new("cargo")
            .args(["metadata", "--no-deps", "--format-version=1"])
            .current_dir(&project)
            .output()
            .expect("cargo starts");
        assert!(output.status.success(), "{output:?}");
        let metadata: Value = serde_json::from_slice(&output.stdout).expect("JSON");
        assert_eq!(
            metadata["workspace_root"],
            json!(if member { &top } else { &project })
        );
    }
}

#[tokio::test]
async fn dev_retests_after_each_save_and_survives_errors() {
    let folder = tempfile::tempdir().expect("a folder can be made");
    let project = create(folder.path(), NAME, "c");
    let mut command = binary::unconfigured("sh");
    command
        .args(["-c", "exec \"$0\" plugin dev --json > reports.json"])
        .arg(binary::path());
    command
        .current_dir(&project)
        .env("CLANG", Toolchain::clang());
    let mut dev = Node::of(command, "dev", folder.path());
    let report = async |index: usize| {
        let read = async || {
            let text = fs::read_to_string(project.join("reports.json")).ok()?;
            serde_json::from_str::<Value>(text.lines().nth(index)?).ok()
        };
        until("a test report", BOUND, read).await.0
    };
    let built_at = || {
        project
            .join(MODULE)
            .metadata()
            .and_then(|file| file.modified())
            .ok()
    };
    assert_eq!(report(0).await["ticks"][0]["text"], "0 keys begin with /");
    let first_build = built_at();
    replace(&project.join("night-count.toml"), "\"/\"", "\"zzz\"");
    assert_eq!(report(1).await["ticks"][0]["text"], "0 keys begin with zzz");
    assert_eq!(built_at(), first_build, "settings need no rebuild");
    replace(&project.join("plugin.c"), "\" keys begin with \"", "oops");
    assert_eq!(report(2).await["passed"], false);
    assert!(dev.log().contains("oops"), "{}", dev.log());
    replace(&project.join("plugin.c"), "oops", "\" under \"");
    assert_eq!(report(3).await["ticks"][0]["text"], "0 under zzz");
    assert_eq!(dev.stop(), Some(0));
}

#[test]
fn the_typescript_project_locks_the_packages_that_are_tested() {
    let packages = |directory: &str| {
        let lock = fs::read(root().join(directory).join("package-lock.json")).expect("a file");
        serde_json::from_slice::<Value>(&lock).expect("JSON")["packages"].take()
    };
    let mut expected = packages("host/cli/templates/js");
    let mut typescript = packages(".ci/lint")["node_modules/typescript"].take();
    typescript["dev"] = true.into();
    expected[""]["devDependencies"]["typescript"] = typescript["version"].clone();
    expected["node_modules/typescript"] = typescript;
    assert_eq!(packages("host/cli/templates/ts"), expected);
}

/// These tests reuse the examples' toolchains, so the templates must pin the same ones.
#[test]
fn projects_install_what_the_examples_do() {
    let root = root();
    let read = |path: &str| fs::read_to_string(root.join(path)).expect("a file");
    for file in [
        "js/package.json",
        "js/package-lock.json",
        "python/requirements.txt",
    ] {
        let (language, name) = file.split_once('/').expect("a folder");
        let template =
            read(&format!("host/cli/templates/{file}")).replace("{{name}}", "backlog-webhook");
        let example = match language {
            "python" => read(&format!("examples/python-usage-report/{name}")),
            _ => read(&format!("examples/js-backlog-webhook/{name}")),
        };
        let lines = |text: &str| -> Vec<String> {
            let lines = text
                .lines()
                .filter(|line| !line.contains("\"build\"") && !line.contains("\"test\":"));
            lines.map(str::to_owned).collect()
        };
        assert_eq!(lines(&template), lines(&example), "{file}");
    }
}
