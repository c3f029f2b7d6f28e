//! The project that `aedile plugin new` writes in each language: it builds with
//! the commands that it prints, and what it builds runs.

use std::collections::BTreeSet;
use std::fs;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::process::Command;

use aedile_control::Outcome;
use aedile_tests_examples::{Stage, Toolchain, engine, root, run};
use aedile_tests_support::binary;
use serde_json::{Value, json};

const NAME: &str = "night-count";
const MODULE: &str = "night_count.wasm";

pub(crate) fn create(parent: &Path, name: &str, language: &str) -> PathBuf {
    let project = parent.join(name);
    let path = project.to_str().expect("a path in UTF-8");
    binary::run_for(
        0,
        &["plugin", "new", name, "--lang", language, "--dir", path],
    );
    project
}

/// Leaves only what a fresh clone has, and returns the number of files.
fn keep_committed_files(project: &Path) -> usize {
    let git = |arguments: &[&str]| {
        let mut git = Command::new("git");
        git.arg("--git-dir=.git")
            .args(arguments)
            .current_dir(project);
        let output = git.output().expect("git starts");
        assert!(output.status.success(), "{output:?}");
        String::from_utf8_lossy(&output.stdout).lines().count()
    };
    git(&["init"]);
    git(&["clean", "-fdX"]);
    git(&["ls-files", "--others"])
}

/// Copies tests from this directory into a project, with the table of behaviours.
fn add_tests(project: &Path, files: &[&str]) {
    let table = root().join("sdk/behaviours.json");
    fs::copy(table, project.join("behaviours.json")).expect("a file");
    for file in files {
        let source = root().join("tests/examples/tests").join(file);
        fs::copy(source, project.join(file)).expect("a file");
    }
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
    let outcome = stage
        .pass(NAME, bytes.into(), json!({ "task": "Renew", "days": 7 }))
        .await;
    if let Outcome::LeftOver { plugins, .. } = outcome {
        assert_eq!(plugins, []);
    }
    assert!(stage.text("aedile/kv/night-count/started").await.is_some());
    let runs = stage.runs().await;
    let summaries = BTreeSet::from_iter(runs.iter().map(|run| run.summary.as_str()));
    assert_eq!(summaries, ["Renew: due in 7 days"].into());
}

/// One test, one after the other: compiling a runtime takes all cores.
#[tokio::test(flavor = "multi_thread")]
async fn projects_in_c_javascript_and_python_build_and_run() {
    build_and_run("c", |_| {}).await;
    build_and_run("js", |project| {
        symlink(Toolchain::node_modules(), project.join("node_modules")).expect("a link");
        let tests = [
            "behaviours.test.js",
            "helpers.test.js",
            "services.test.js",
            "run.test.js",
            "sql.test.js",
        ];
        add_tests(project, &tests);
        run(npm_test(project).args(tests));
    })
    .await;
    build_and_run("python", |project| {
        let python = Toolchain::python();
        let venv = python.ancestors().nth(2).expect("a virtual environment");
        symlink(venv, project.join(".venv")).expect("a link");
        add_tests(
            project,
            &[
                "test_behaviours.py",
                "test_helpers.py",
                "test_http.py",
                "test_run.py",
                "test_services.py",
                "test_sql.py",
            ],
        );
        run(Command::new(&python)
            .args(["-m", "unittest"])
            .current_dir(project));
    })
    .await;
}

/// The module is validated but not run, because the JavaScript project has the same runtime.
#[test]
fn a_typescript_project_is_checked_against_the_sdk_and_builds() {
    let folder = tempfile::tempdir().expect("a folder can be made");
    let project = create(folder.path(), NAME, "ts");
    keep_committed_files(&project);
    let typescript = root().join("target/toolchains/lint-js/node_modules");
    symlink(typescript, folder.path().join("node_modules")).expect("a link");
    symlink(Toolchain::node_modules(), project.join("node_modules")).expect("a link");
    run(&mut build_command(&project));
    assert!(project.join(MODULE).is_file());
    run(&mut npm_test(&project));
    replace(
        &project.join("plugin.ts"),
        "gauge('days_left', left)",
        "gauge('days_left', 1n)",
    );
    assert_fails(
        &mut build_command(&project),
        6,
        "'bigint' is not assignable",
    );
}

#[test]
fn build_explains_an_import_that_cannot_work() {
    let folder = tempfile::tempdir().expect("a folder can be made");
    let project = create(folder.path(), "script", "js");
    symlink(Toolchain::node_modules(), project.join("node_modules")).expect("a link");
    let source = "import 'node:crypto'; export const maintenance = {};";
    fs::write(project.join("plugin.js"), source).expect("a file");
    assert_fails(&mut build_command(&project), 6, "own modules (node:crypto)");

    let (project, python) = (create(folder.path(), NAME, "python"), Toolchain::python());
    let venv = python.ancestors().nth(2).expect("a virtual environment");
    symlink(venv, project.join(".venv")).expect("a link");
    // The compiler itself is a package with compiled code.
    fs::write(project.join("plugin.py"), "import componentize_py").expect("a file");
    assert_fails(
        &mut build_command(&project),
        6,
        "componentize_py needs compiled",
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

/// Does the steps of a build that precede the toolchain.
fn build_without_tools(project: &Path) {
    let mut build = build_command(project);
    assert_fails(build.env("PATH", project), 2, "is not installed");
}

#[test]
fn build_restores_a_missing_sdk_and_keeps_an_edited_one() {
    for (language, file) in [
        ("rust", "aedile-plugin/src/lib.rs"),
        ("c", "aedile-plugin/aedile.h"),
        ("js", "aedile-plugin/index.js"),
        ("ts", "aedile-plugin/index.js"),
        ("python", "aedile_plugin/kv.py"),
    ] {
        let folder = tempfile::tempdir().expect("a folder can be made");
        let original = create(&folder.path().join("original"), NAME, language);
        let clone = create(&folder.path().join("clone"), NAME, language);
        assert!(keep_committed_files(&clone) <= 10, "{language}");
        build_without_tools(&clone);
        run(Command::new("diff")
            .args(["-r", "-x", ".git"])
            .args([&original, &clone]));

        let file = clone.join("vendor").join(file);
        fs::write(&file, "edited").expect("a file");
        build_without_tools(&clone);
        assert_eq!(fs::read(file).expect("a file"), b"edited");
    }
}

/// Builds with `echo` in place of `tools`, and returns the arguments that they got.
fn tool_calls(project: &Path, tools: &[&str]) -> String {
    for tool in tools.iter().map(|tool| project.join(tool)) {
        fs::create_dir_all(tool.parent().expect("a folder")).expect("a folder");
        if !tool.exists() {
            symlink("/bin/echo", tool).expect("a link");
        }
    }
    let output = build_command(project).env("PATH", project).output();
    String::from_utf8_lossy(&output.expect("the binary starts").stderr).into_owned()
}

#[test]
fn build_runs_pip_once_for_each_change() {
    let folder = tempfile::tempdir().expect("a folder can be made");
    let project = create(folder.path(), NAME, "python");
    let installs = |tools: &[&str]| tool_calls(&project, tools).contains("pip install -r");
    assert!(installs(&["python3", ".venv/bin/python"]));
    assert!(!installs(&[".venv/bin/componentize-py"]));
    for (file, text) in [
        ("requirements.txt", "idna\n-r more.txt"),
        ("more.txt", "tzdata==1"),
        ("more.txt", "tzdata==2"),
    ] {
        fs::write(project.join(file), text).expect("a file");
        assert!(installs(&[]), "{text}");
        assert!(!installs(&[]), "{text}");
    }
}

#[test]
fn build_runs_npm_when_the_packages_are_out_of_date() {
    let folder = tempfile::tempdir().expect("a folder can be made");
    let project = create(folder.path(), NAME, "js");
    let assert_first = |command: &str| {
        let calls = tool_calls(&project, &["npm"]);
        assert!(calls.starts_with(command), "{calls}");
    };
    assert_first("ci");
    symlink(Toolchain::node_modules(), project.join("node_modules")).expect("a link");
    assert_first("run build");
    replace(&project.join("package.json"), "0.28.2", "0.28.3");
    assert_first("install");
    replace(&project.join("package-lock.json"), "0.28.2", "0.28.3");
    assert_first("ci");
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
        keep_committed_files(&project);
        assert_eq!(project.join("vendor/aedile-plugin").exists(), member);
        if member {
            fs::remove_dir_all(project.join("vendor")).expect("a folder");
        }
        build_without_tools(&project);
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

#[test]
fn the_typescript_project_locks_the_packages_that_are_tested() {
    let packages = |directory: &str| {
        let lock = fs::read(root().join(directory).join("package-lock.json")).expect("a file");
        serde_json::from_slice::<Value>(&lock).expect("JSON")["packages"].take()
    };
    let mut expected = packages("host/cli/templates/js");
    for (path, package) in packages(".ci/lint").as_object().expect("packages") {
        // The compiler has a package for each platform.
        if path == "node_modules/typescript" || path.starts_with("node_modules/@typescript/") {
            expected[path] = package.clone();
            expected[path]["dev"] = true.into();
        }
    }
    expected[""]["devDependencies"]["typescript"] =
        expected["node_modules/typescript"]["version"].clone();
    assert_eq!(packages("host/cli/templates/ts"), expected);
}

/// These tests reuse the examples' toolchains, so the templates must pin the same ones.
#[test]
fn projects_install_what_the_examples_do() {
    let root = root();
    let read = |path: &str| fs::read_to_string(root.join(path)).expect("a file");
    let compiler = read("host/cli/templates/python/requirements.txt");
    assert!(read("tests/examples/guests/python/requirements.txt").contains(&compiler));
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
