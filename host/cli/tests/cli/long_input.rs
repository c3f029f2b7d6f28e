//! Oversized input is refused with the usual exit code and a short message.

use std::process::Command;

use crate::cluster::{self, Cluster, Ran};

/// Linux allows 128 KiB for an argument or a variable.
const INPUT_BYTES: usize = 120_000;
/// Enough for the whole report of `check`.
const MAX_OUTPUT_BYTES: usize = 12_000;
const MARKER: &str = "[…truncated…]";

/// One word; text with quotes, line breaks and wide characters; and many distinct words.
fn inputs() -> [String; 3] {
    let repeated = |unit: &str| unit.repeat(INPUT_BYTES / unit.len());
    let items: Vec<_> = (0..INPUT_BYTES / 8)
        .map(|number| format!("n{number:06}"))
        .collect();
    [
        repeated("x"),
        repeated("注文 `a` \"b\" 'c'\nz"),
        items.join(" "),
    ]
}

/// The command in `line`, with `input` in place of `LONG`.
fn command(cluster: &Cluster, line: &str, input: &str) -> Command {
    let mut command = cluster::aedile(cluster.path());
    command
        .env("AEDILE_META_URL", "sqlite:node-a.db")
        .env("AEDILE_STORAGE", "-2@file://objects")
        .args(line.split(' ').map(|word| word.replace("LONG", input)));
    command
}

#[track_caller]
fn run_shortened(command: &mut Command, what: &str) -> Ran {
    let ran = Ran::from(command.output().unwrap());
    let bytes = ran.stdout.len() + ran.stderr.len();
    assert!(bytes < MAX_OUTPUT_BYTES, "{what}: {bytes} bytes");
    ran.assert_prints(&[MARKER])
}

#[test]
fn arguments() {
    let cluster = Cluster::unpack("node-a");
    for input in inputs() {
        for (line, code, reason) in [
            ("hold LONG", 2, "--help"),
            ("status --LONG", 2, "--help"),
            ("completions LONG", 2, "bash"),
            ("status --config LONG", 2, "cannot be read"),
            ("status --log-level LONG", 2, "use error, warn"),
            ("state --meta-url sqlite:LONG/x.db", 3, "cannot be reached"),
            ("apply LONG", 2, "cannot be read"),
            ("plugin enable LONG", 2, "use 1 to 64 characters"),
            ("plugin inspect LONG", 2, "too long"),
            ("hold add LONG", 2, "stream:7"),
            ("lease show LONG", 2, "no lease"),
        ] {
            run_shortened(&mut command(&cluster, line, &input), line)
                .exits(code)
                .assert_prints(&[reason]);
        }
    }
}

#[test]
fn variables() {
    let cluster = Cluster::unpack("node-a");
    let names = ["AEDILE_TTL", "AEDILE_ENABLE", "AEDILE_PLUGIN_DIR"];
    for (name, input) in names.into_iter().zip(inputs()) {
        for line in ["check --json", "run --until-idle"] {
            run_shortened(command(&cluster, line, "").env(name, &input), name).exits(2);
        }
    }
}

#[test]
fn files() {
    let cluster = Cluster::unpack("node-a");
    let (status, apply) = ("status --config file.toml", "apply file.toml --json");
    for input in inputs() {
        let quoted = serde_json::to_string(&input).unwrap();
        for (line, text, code) in [
            (status, "LONG = 1", 2),
            (status, "log-format = LONG", 2),
            (status, "[plugins.LONG]", 2),
            (status, "[plugins.cleaner]\nLONG = 1", 2),
            (status, "[databases.app]\nLONG = 1", 2),
            (apply, "[[job]]\nname = LONG", 2),
            (apply, "[[job]]\nname = 'sql.a'\nschedule.LONG = 1", 2),
        ] {
            std::fs::write(
                cluster.path().join("file.toml"),
                text.replace("LONG", &quoted),
            )
            .unwrap();
            run_shortened(&mut command(&cluster, line, ""), text).exits(code);
        }
    }
}

#[test]
fn a_settings_file_in_reports_and_logs() {
    let cluster = Cluster::unpack("node-a");
    let plugins = cluster.path().join("plugins");
    std::fs::create_dir(&plugins).unwrap();
    let module = concat!(
        env!("CARGO_MANIFEST_DIR"),
        "/../builtins/modules/kv_ttl.wasm"
    );
    std::fs::copy(module, plugins.join("job.wasm")).unwrap();
    let [key, ..] = inputs();
    std::fs::write(plugins.join("job.toml"), format!("{key} = 1")).unwrap();
    for line in ["check", "plan", "run --until-idle --log-level=warn"] {
        let line = format!("{line} --plugin-dir=plugins --log-format=json");
        let ran = run_shortened(&mut command(&cluster, &line, ""), &line).exits(6);
        for event in ran.stderr.lines().filter(|line| line.starts_with('{')) {
            serde_json::from_str::<serde_json::Value>(event).unwrap();
        }
    }
}
