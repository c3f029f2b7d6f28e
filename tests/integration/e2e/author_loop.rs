//! How commands find and apply a plugin's settings file.
#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use std::fs;
use std::process::Command;

use aedile_tests_support::binary::{self};
use aedile_tests_support::databases::Kind;
use aedile_tests_support::environment::Environment;
use aedile_tests_support::operator::Module;
use serde_json::{Value, json};

const SETTINGS: &str = "grants = ['commands.put-kv']\nconfig.from = 'file'\n";

/// A shell in the environment's directory, with the cluster in its environment.
struct Shell(Environment);

impl Shell {
    async fn new() -> Self {
        let shell = Self(Environment::new(Kind::Sqlite, 4, 0).await);
        shell.module("night_watch.wasm", "1.0.0");
        shell
    }

    fn write(&self, path: &str, contents: impl AsRef<[u8]>) {
        let path = self.0.dir().join(path);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, contents).unwrap();
    }

    fn module(&self, path: &str, version: &str) {
        self.write(
            path,
            Module::noter("night-watch", version, version, "x").bytes,
        );
    }

    fn command(&self, arguments: &str) -> Command {
        let mut command = binary::unconfigured("sh");
        command
            .args(["-c", &format!("exec \"$0\" plugin {arguments} --json")])
            .arg(binary::path())
            .current_dir(self.0.dir())
            .env("CONFIGURATION_DIRECTORY", self.0.dir().join("etc"))
            .env("AEDILE_META_URL", self.0.url())
            .env("AEDILE_STORAGE", self.0.storage());
        command
    }

    /// Runs `aedile plugin`, and returns its JSON output and standard error.
    fn plugin(&self, code: i32, arguments: &str) -> (Value, String) {
        let output = self.command(arguments).output().unwrap();
        assert_eq!(output.status.code(), Some(code), "{arguments}: {output:?}");
        let report = serde_json::from_slice(&output.stdout).unwrap_or_default();
        (report, String::from_utf8(output.stderr).unwrap())
    }

    fn ok(&self, arguments: &str) -> Value {
        self.plugin(0, arguments).0
    }

    fn reports(&self, code: i32, arguments: &str, expected: &str) -> Value {
        let (report, errors) = self.plugin(code, arguments);
        assert!(errors.contains(expected), "{arguments}: {errors}");
        report
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn every_command_finds_the_same_settings_file() {
    let shell = Shell::new().await;
    let in_target = "target/wasm32-unknown-unknown/release/night_watch.wasm";
    shell.module(in_target, "1.0.0");
    shell.write("Cargo.toml", "");
    shell.write(
        "night-watch.toml",
        format!("\u{feff}{}", SETTINGS.replace('\n', "\r\n")),
    );
    for command in ["check", "test", "bench --runs 1", "deploy --dry-run"] {
        for module in ["night_watch.wasm", in_target] {
            let report = shell.ok(&format!("{command} {module}"));
            assert_eq!(report["settings_file"], "night-watch.toml", "{command}");
        }
    }
    shell.module("renamed.wasm", "1.0.0");
    shell.reports(0, "test renamed.wasm", "--settings night-watch.toml");
    shell.write("night_watch.toml", SETTINGS);
    let report = shell.reports(0, "test night_watch.wasm", "night-watch.toml is not used");
    assert_eq!(report["settings_file"], "night_watch.toml");
    shell.write("night_watch.toml", b"# caf\xe9");
    shell.reports(2, "deploy night_watch.wasm", "save it as UTF-8");

    // A module never takes the file of the module with the other spelling.
    shell.module("night-watch.wasm", "1.0.0");
    fs::remove_file(shell.0.dir().join("night_watch.toml")).unwrap();
    assert!(shell.ok("test night_watch.wasm")["settings_file"].is_null());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_nearby_settings_file_never_overrides_commands() {
    let shell = Shell::new().await;
    let (deploy, hint) = ("deploy night_watch.wasm", "--settings night-watch.toml");
    shell.write("night-watch.toml", "not even TOML");
    let flagged = shell.reports(0, &format!("{deploy} --grant commands.put-kv"), hint);
    assert_eq!(flagged["record"]["config"], json!({}));
    shell.write("night-watch.toml", SETTINGS);
    assert_eq!(shell.reports(0, deploy, hint)["outcome"], "unchanged");

    let adopted = shell.ok(&format!("{deploy} {hint}"));
    assert_eq!(adopted["record"]["config"], json!({"from": "file"}));
    shell.ok("disable night-watch");
    shell.write(
        "night-watch.toml",
        format!("{SETTINGS}schedule.interval = '1h'\nlimits.commands = 7"),
    );
    let record = &shell.ok(deploy)["record"];
    assert_eq!(record["schedule"]["interval_ms"], 3_600_000);
    assert_eq!(record["limits"], json!({"commands": 7}));
    assert_eq!(record["enabled"], false);

    shell.ok("revoke night-watch commands.put-kv");
    shell.ok("enable night-watch");
    let revoked = shell.reports(0, deploy, hint);
    assert_eq!(revoked["needs_approval"], json!(["commands.put-kv"]));
    let combined = shell.ok(&format!("{deploy} {hint} --every 2s"));
    assert_eq!(combined["record"]["schedule"]["interval_ms"], 2000);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_settings_file_cannot_deploy_destructive_permissions() {
    let shell = Shell::new().await;
    shell.write(
        "night-watch.toml",
        "grants = ['commands.put-kv', 'commands.trim-stream']\nkv-prefixes = ['tmp/', '/']",
    );
    for flags in ["", "--settings night-watch.toml"] {
        let hint = "plugin grant night-watch commands.trim-stream kv-prefix=/`";
        let report = shell.reports(0, &format!("deploy night_watch.wasm {flags}"), hint);
        let record = &report["record"];
        assert_eq!(
            record["grants"],
            json!(["state", "metrics", "commands.put-kv"])
        );
        assert_eq!(record["kv_prefixes"], json!(["tmp/"]));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn invalid_node_settings_do_not_block_a_rollback() {
    let shell = Shell::new().await;
    shell.write("etc/credentials", "AEDILE_ENABLE=orfans,scrub\n");
    shell.ok("deploy night_watch.wasm");
    shell.write(
        "etc/aedile.toml",
        "orphan-grace = 'soon'\ntrusted-keys = 'missing.pub'\nttl = '1h'\npicomq-url = '?'",
    );
    for change in ["set --every 1h", "rollback", "disable", "enable", "remove"] {
        assert_eq!(
            shell.ok(&format!("{change} night-watch"))["outcome"],
            "written"
        );
    }
    assert_eq!(shell.ok("set scrub --every 1h")["record"]["enabled"], true);
}
