//! `aedile check`: validates the configuration, runs the cluster checks and prints the findings.

use aedile_control::RuntimeOptions;
use aedile_ops::check::{self, Finding, Findings, NodeSettings, Severity};
use aedile_ops::task::Checked;
use aedile_ops::{ErrorKind, describe};
use aedile_outbound::DatabaseAccess;

use crate::commands::run::runtime_options;
use crate::commands::{self};
use crate::config::{Config, ConfigError, misspelt_variables};
use crate::exit::Exit;
use crate::output::style::Style;
use crate::output::{self, progress};
use crate::{builtins, settings, version};

/// Runs all checks, and exits with the code of the first failure.
pub(crate) async fn run(config: &Config) -> anyhow::Result<Exit> {
    let json = config.switch(settings::JSON)?;
    let mut findings = Findings::default();
    configuration(config, &mut findings);
    let node = node_settings(config);
    let clock = commands::clock();
    let cluster = progress::during(&clock, "checking", check::run(&node, &clock), || None).await;
    findings.0.extend(cluster.0);
    for Finding { text, fix, .. } in &mut findings.0 {
        (*text, *fix) = (output::diagnostic(text), output::diagnostic(fix));
    }
    let exit = findings.failure().map_or(Exit::Ok, Exit::from);
    if json {
        let exit_code = exit.code();
        let items = findings.0;
        output::json(&serde_json::json!(Checked { exit_code, items }))?;
    } else {
        print(&findings.0);
    }
    Ok(exit)
}

/// Invalid settings count as unset here, so that the remaining checks can still run.
fn node_settings(config: &Config) -> NodeSettings {
    let mut node = NodeSettings {
        url: config.meta_url().ok(),
        storage: config.storage().ok(),
        wal: config.wal().unwrap_or_default(),
        dialect: commands::dialect::options(config).unwrap_or_default(),
        services: config.services().unwrap_or_default(),
        ..NodeSettings::default()
    };
    node.services.databases = config.databases().unwrap_or_else(|_| {
        DatabaseAccess::with_metadata_in_memory(config.database_entries().unwrap_or_default())
    });
    node.engine = config.engine().unwrap_or_default();
    node.compile = config.compile();
    node.ttl = config.ttl().ok();
    node.take_over = config.switch(settings::TAKE_OVER).unwrap_or(false);
    node.writes_snapshots = config.text(settings::SNAPSHOT_EVERY).is_some();
    node.limits_deletes = config.text(settings::DELETE_RATE).is_some();
    node.runtime = runtime_options(config).unwrap_or_else(|_| RuntimeOptions {
        contends: !config.switch(settings::NO_LEASE).unwrap_or(false),
        builtins: builtins::configured(config).unwrap_or_default(),
        gc: config.gc().unwrap_or_default(),
        plugin_dir: config.plugin_dir().unwrap_or_default(),
        min_age: config.min_age().ok().flatten().unwrap_or_default(),
        ..RuntimeOptions::default()
    });
    node
}

fn configuration(config: &Config, findings: &mut Findings) {
    const TOPIC: &str = "configuration";
    match config.file() {
        Some(path) => findings.ok(TOPIC, format!("file {}", path.display())),
        None => findings.ok(TOPIC, "no file; using only flags and the environment"),
    }
    for warning in config.warnings() {
        findings.warn(TOPIC, warning, "");
    }
    for unread in config.unread() {
        findings.warn(
            TOPIC,
            unread,
            "use sudo to check with the service's configuration",
        );
    }
    for setting in settings::ALL {
        let Some(source) = config.source(*setting) else {
            continue;
        };
        if matches!(setting.name, "json" | "config") {
            continue;
        }
        // Displaying the parsed value masks its secrets.
        let value = match setting.name {
            "meta-url" => config.meta_url().map(|url| url.to_string()),
            "storage" => config.storage().map(|storage| format!("{storage:#}")),
            "http-proxy" => config.http_proxy().map(|proxy| proxy.to_string()),
            // An entry of `http-allow` can contain a secret by mistake.
            "wal" | "admin-token" | "picomq-token" | "http-allow" => Ok("***".to_owned()),
            _ => Ok(config.text(*setting).unwrap_or_default().to_owned()),
        };
        if let Ok(value) = value {
            findings.ok(TOPIC, format!("{} = {value} ({source})", setting.name));
        }
    }
    for line in [config.describe_databases(), config.describe_secrets()].concat() {
        findings.ok(TOPIC, line);
    }
    // Parse each setting separately to report all errors at once.
    let checks = [
        commands::dialect::options(config).map(drop),
        config.node().map(drop),
        config.ttl().map(drop),
        config.heartbeat().map(drop),
        config.snapshot_every().map(drop),
        config.delete_rate().map(drop),
        config.switch(settings::TAKE_OVER).map(drop),
        config.switch(settings::NO_LEASE).map(drop),
        config.plugin_dir().map(drop),
        config.storage().map(drop),
        config.wal().map(drop),
        config.trust().map(drop),
        config.roll_back_after().map(drop),
        config.engine().map(drop),
        config.enabled().map(drop),
        config.min_age().map(drop),
        config.services().map(drop),
        config.database_entries().map(drop),
        config.gc().map(drop),
        config.quotas().map(drop),
        config.admin().map(drop),
        config.collector().map(drop),
    ];
    let errors: Vec<ConfigError> = checks.into_iter().filter_map(Result::err).collect();
    // Settings that are valid individually can still conflict.
    if errors.is_empty()
        && let Err(error) = runtime_options(config)
    {
        findings.fail(TOPIC, ErrorKind::Invalid, describe(&*error), "");
    }
    for error in errors.into_iter().chain(config.meta_url().err()) {
        findings.fail(TOPIC, ErrorKind::Invalid, error, "");
    }
    for (name, meant) in misspelt_variables() {
        findings.warn(
            TOPIC,
            format!("the environment variable {name} is ignored"),
            &format!("did you mean {meant}?"),
        );
    }
    if version::WITHOUT_GUARD {
        findings.fail(
            TOPIC,
            ErrorKind::Invalid,
            "this build has no guard: it deletes live data",
            "use a build without the feature `without-guard`",
        );
    }
}

fn print(findings: &[Finding]) {
    let style = Style::stdout();
    for item in findings.iter().filter(|item| item.is_listed) {
        let state = match item.severity {
            Severity::Ok => style.good("ok  "),
            Severity::Warn => style.warn("warn"),
            Severity::Fail => style.bad("FAIL"),
        };
        output::line(&format!("{state}  {:<13}  {}", item.topic, item.text));
        if !item.fix.is_empty() {
            output::line(&format!("                     → {}", item.fix));
        }
    }
    let warnings = count(findings, Severity::Warn);
    let failures = count(findings, Severity::Fail);
    output::line("");
    output::line(&match (failures, warnings) {
        (0, 0) => style.good("all checks passed"),
        (0, _) => style.warn(&aedile_ops::format::count(warnings, "warning")),
        _ => style.bad(&format!(
            "{}, {}",
            aedile_ops::format::count(failures, "failure"),
            aedile_ops::format::count(warnings, "warning")
        )),
    });
}

fn count(findings: &[Finding], severity: Severity) -> u64 {
    let matching = findings.iter().filter(|item| item.severity == severity);
    matching.count() as u64
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::commands::run;
    use crate::settings::Setting;

    /// The findings for one setting, and whether a node would start with it.
    fn check_setting(setting: Setting, value: &str) -> (Findings, bool) {
        let file = tempfile::NamedTempFile::new().expect("an empty file");
        let name = setting.name;
        let mut line = vec![format!("--config={}", file.path().display())];
        if setting.value.is_some() {
            line.push(format!("--{name}={value}"));
        } else {
            // On the command line a switch has no value.
            std::fs::write(file.path(), format!("{name} = \"{value}\"")).expect("written");
        }
        let usual = [
            (settings::META_URL, "sqlite:x"),
            (settings::STORAGE, "-2@file:///x"),
        ];
        for (other, value) in usual {
            if other != setting {
                line.push(format!("--{}={value}", other.name));
            }
        }
        let line = ["aedile", "check"]
            .map(str::to_owned)
            .into_iter()
            .chain(line);
        let matches = crate::args::command().try_get_matches_from(line);
        let matches = matches.expect("the command takes it");
        let (_, leaf) = matches.subcommand().expect("a command");
        let config = Config::load(leaf).expect("it is read");
        let starts =
            run::node(&config).is_ok() && config.admin().is_ok() && config.collector().is_ok();
        let mut findings = Findings::default();
        configuration(&config, &mut findings);
        (findings, starts)
    }

    #[test]
    fn settings_that_prevent_startup_are_failures() {
        // The database has its own checks, and a stop file or a cache need not exist.
        let others = [settings::META_URL, settings::STOP_FILE, settings::CACHE_DIR];
        let all = settings::of_node(&[]);
        for setting in all.iter().filter(|setting| !others.contains(setting)) {
            let (findings, starts) = check_setting(*setting, "no such thing");
            assert!(!starts, "{}", setting.name);
            assert_eq!(
                findings.failure(),
                Some(ErrorKind::Invalid),
                "{}: {findings:?}",
                setting.name
            );
        }
        let (findings, starts) = check_setting(settings::ADMIN, "0.0.0.0:7460");
        assert!(
            !starts && findings.failure() == Some(ErrorKind::Invalid),
            "{findings:?}"
        );
        let (findings, starts) = check_setting(settings::ADMIN_TOKEN, "0123456789abcdef");
        assert!(starts && findings.failure().is_none(), "{findings:?}");
        assert!(!format!("{findings:?}").contains("0123456789abcdef"));
    }
}
