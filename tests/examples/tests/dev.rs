//! `aedile plugin dev`, with and without an interpreter.

#![allow(clippy::unwrap_used, reason = "test helpers")]

use std::fs;
use std::os::unix::fs::symlink;
use std::path::Path;

use aedile_tests_examples::{Dev, Toolchain, root};
use aedile_tests_support::binary;
use aedile_tests_support::guests::modules::Module;
use aedile_tests_support::picomq::assert_contains;
use serde_json::Value;

use crate::templates::create;

const PYTHON: &str = r#"import decimal
from aedile_plugin import Plugin, Report, job, kv, run
from parts.words import word

class Maintenance(Plugin):
    def configure(self, json):
        assert json == job.config()
        return json

    def run(self, config):
        assert run.current().id == "dry-run"
        return Report(f"{word()} {decimal.Decimal(1)} {config}", 0, 0, False)
"#;

const TYPESCRIPT: &str = "import { config } from 'aedile:maintenance/job@0.1.0';
import next, { count } from 'counter';
import { plugin, report, run } from './vendor/aedile-plugin/aedile.js';
import { word } from './words.js';

export const maintenance = plugin({
  configure(json) {
    if (json !== config()) throw new Error(json);
    next();
    return json;
  },
  async tick(json) {
    if (run.current().id !== 'dry-run') throw new Error('not a dry run');
    return report(`${word()} ${count} ${json}`, 0n);
  },
});
";

fn write(folder: &Path, file: &str, contents: impl AsRef<[u8]>) {
    let path = folder.join(file);
    fs::create_dir_all(path.parent().unwrap()).unwrap();
    fs::write(path, contents).unwrap();
}

#[track_caller]
fn assert_passes(report: &Value, summary: &str) {
    assert_eq!(report["passed"], true, "{report}");
    assert_eq!(report["ticks"][0]["text"], summary);
}

#[track_caller]
fn assert_fails(report: &Value, field: &str, text: &str) {
    assert_eq!(report["passed"], false, "{report}");
    assert_contains(&report[field].to_string(), text);
}

fn interpreters_built(dev: &Dev) -> usize {
    dev.process.log().matches("building an interpreter").count()
}

#[tokio::test]
async fn dev_retests_after_each_save_and_survives_errors() {
    let folder = tempfile::tempdir().unwrap();
    let project = create(folder.path(), "job", "c");
    write(&project, "records.jsonl", "\n");
    let mut dev = Dev::start(&project, &["--records", "records.jsonl"]);
    let built_at = || {
        project
            .join("job.wasm")
            .metadata()
            .unwrap()
            .modified()
            .unwrap()
    };
    assert_passes(&dev.report().await, "Rotate the API keys: due in 90 days");
    let first_build = built_at();
    let record = r#"{"stream": "/orders", "body": "a"}"#;
    let report = dev.edit("records.jsonl", "\n", record).await;
    assert_eq!(report["passed"], true, "{report}");
    let report = dev.edit("records.jsonl", record, "not JSON").await;
    assert_fails(&report, "error", "records.jsonl");
    dev.edit("records.jsonl", "not JSON", record).await;
    let report = dev.edit("job.toml", "# days = 90", "days = 7").await;
    assert_passes(&report, "Rotate the API keys: due in 7 days");
    assert_eq!(built_at(), first_build, "a test's inputs need no rebuild");
    let report = dev.edit("plugin.c", "\": due in \"", "oops").await;
    assert_eq!(report["passed"], false);
    assert_contains(&dev.process.log(), "oops");
    let report = dev.edit("plugin.c", "oops", "\" within \"").await;
    assert_passes(&report, "Rotate the API keys within 7 days");
    assert_eq!(dev.process.stop(), Some(0));
}

/// Edits `file`, whose third line returns `'één'`, in two sessions that share one interpreter.
async fn check_interpreter(project: &Path, file: &str, crash: &str) -> Dev {
    let module = project.join("job.wasm");
    let mut dev = Dev::start(project, &[]);
    assert_passes(&dev.report().await, "één 1 {}");
    assert!(!module.exists());
    assert_eq!(dev.process.stop(), Some(0));

    fs::write(&module, "built since the last edit").unwrap();
    let mut dev = Dev::start(project, &[]);
    assert_eq!(dev.report().await["passed"], true);
    assert!(module.exists());
    let report = dev.edit(file, "'één'", crash).await;
    assert_fails(&report, "failure", &format!("({file}:3)"));
    for internal in ["`unreachable`", "mozalloc", "stderr:"] {
        assert!(!report.to_string().contains(internal), "{report}");
    }
    assert!(!module.exists(), "a stale module could be deployed");

    let report = dev.edit(file, crash, "= =").await;
    assert_eq!(report["passed"], false);
    // Python reports this in the sandbox, and tsc on the terminal, as `file(line,column)`.
    let shown = format!("{} {}", report["error"], dev.process.log());
    assert_contains(&shown.replace('(', ":"), &format!("{file}:3"));
    let report = dev.edit(file, "= =", "'two'").await;
    assert_passes(&report, "two 1 {}");
    let report = dev.edit("job.toml", "# days = 90", "days = 7").await;
    assert_passes(&report, r#"two 1 {"days":7}"#);
    assert_eq!(interpreters_built(&dev), 1);
    dev
}

#[tokio::test]
async fn python_edits_reuse_the_interpreter() {
    let folder = tempfile::tempdir().unwrap();
    let project = create(folder.path(), "job", "python");
    let python = Toolchain::python();
    symlink(python.ancestors().nth(2).unwrap(), project.join(".venv")).unwrap();
    write(&project, "plugin.py", PYTHON);
    let file = "parts/words.py";
    write(&project, file, "pass\ndef word():\n    return 'één'\n");
    let mut dev = check_interpreter(&project, file, "1 / 0").await;
    let report = dev.edit(file, "pass", "import json; boom").await;
    assert_fails(&report, "error", "(parts/words.py:1)");
    assert_eq!(interpreters_built(&dev), 1);
    assert_eq!(dev.process.stop(), Some(0));

    write(&project, file, "def word():\n    return 'built'\n");
    let module = project.join("job.wasm");
    let inspected = binary::json_for(
        0,
        &["plugin", "inspect", module.to_str().unwrap(), "--json"],
    );
    assert_eq!(inspected["name"], "job");
}

#[tokio::test]
async fn typescript_edits_reuse_the_interpreter() {
    let folder = tempfile::tempdir().unwrap();
    let parent = folder.path().join("parent");
    let project = create(&parent, "job", "ts");
    let typescript = root().join("target/toolchains/lint-js/node_modules");
    symlink(typescript, folder.path().join("node_modules")).unwrap();
    symlink(Toolchain::node_modules(), parent.join("node_modules")).unwrap();
    let package = project.join("node_modules/counter");
    let manifest = r#"{"type": "module", "exports": "./index.js"}"#;
    write(&package, "package.json", manifest);
    write(
        &package,
        "index.js",
        "export let count = 0; export default () => count++;",
    );
    write(
        &package,
        "index.d.ts",
        "export let count: number; export default function (): void;",
    );
    write(&project, "plugin.ts", TYPESCRIPT);
    let words = "type Word = string;\nexport function word(): Word {\n  return 'één';\n}\n";
    write(&project, "words.ts", words);
    let mut dev = check_interpreter(&project, "words.ts", "JSON.parse('null').boom").await;
    let report = dev
        .edit("words.ts", "string;", "string; JSON.parse('{');")
        .await;
    assert_fails(&report, "error", "(words.ts:1)");

    // An unknown grant ends the full build before the compiler starts.
    let report = dev.edit("manifest.json", "\"state\"", "\"unknown\"").await;
    assert_eq!(report["passed"], false);
    assert_eq!(interpreters_built(&dev), 2);
    for (file, old, new) in [
        ("package.json", "job.wasm", "job.wasm && ls job.wasm"),
        ("words.ts", "JSON.parse('{')", "await 0"),
        ("package.json", " && ls job.wasm", ""),
    ] {
        let full_builds = |dev: &Dev| dev.process.log().matches("build: manifest.json").count();
        let before = full_builds(&dev);
        assert_eq!(dev.edit(file, old, new).await["passed"], false);
        assert_eq!(
            (interpreters_built(&dev), full_builds(&dev)),
            (2, before + 1)
        );
    }
    assert_eq!(dev.process.stop(), Some(0));
}

/// The compiler is a script that copies a small module, because only the decisions matter here.
#[tokio::test]
async fn python_is_rebuilt_when_the_interpreter_cannot_run_the_source() {
    let folder = tempfile::tempdir().unwrap();
    let project = create(folder.path(), "job", "python");
    let python = Toolchain::python();
    symlink(python.ancestors().nth(2).unwrap(), project.join(".venv")).unwrap();
    write(
        &project,
        "small",
        Module::noter("job", "0.1.0", "k", "v").bytes,
    );
    let script = "vendor/aedile_plugin/build.py";
    let text = fs::read_to_string(project.join(script)).unwrap();
    let copy = "_compile = lambda _, module: shutil.copy('small', module)\nif __name__";
    write(&project, script, text.replace("if __name__", copy));
    write(&project, "plugin.py", "import json\n");
    let mut dev = Dev::start(&project, &[]);
    assert_eq!(dev.report().await["passed"], true);

    let large = "#".repeat(600_000);
    for (file, old, new, expected) in [
        ("plugin.py", "json", "json, re", (1, false)),
        ("plugin.py", ", re", ", csv", (2, false)),
        ("plugin.py", ", csv", "\nfrom xml import dom", (3, false)),
        ("plugin.py", "dom", "sax", (4, false)),
        ("plugin.py", "sax", "dom\npass", (4, false)),
        ("manifest.json", "30s", "40s", (5, false)),
        ("plugin.py", "pass", "__file__", (5, true)),
        ("plugin.py", "__file__", "pass", (5, false)),
        ("plugin.py", "pass", &large, (5, true)),
        ("plugin.py", &large, "pass", (5, false)),
        // An older SDK does not know the variable.
        (script, "PLUGIN_DEV_DIRECTORY", "UNKNOWN", (5, true)),
    ] {
        let report = dev.edit(file, old, new).await;
        assert_eq!(report["passed"], true, "{report}");
        let has_module = project.join("job.wasm").exists();
        assert_eq!(
            (interpreters_built(&dev), has_module),
            expected,
            "{new:.40}"
        );
    }
    let files = project.join(".aedile").read_dir().unwrap().flatten();
    let kept = files.filter(|file| file.path().extension() == Some("interpreter".as_ref()));
    assert_eq!(kept.count(), 3);
    assert_eq!(dev.process.stop(), Some(0));
}
