//! Checks the Prometheus and Grafana examples against the metrics that a node exports.

use std::collections::BTreeSet;

use aedile_admin::metrics::TABLE;
use aedile_tests_admin::{metric_of, root};
use aedile_tests_support::databases::Kind;
use aedile_tests_support::environment::Environment;
use serde_json::Value;

use crate::start;

fn text(path: &str) -> String {
    let path = root().join(path);
    std::fs::read_to_string(&path).unwrap_or_else(|error| panic!("{}: {error}", path.display()))
}

/// Asserts that every metric in `query` exists and that its brackets are balanced.
fn check(query: &str) {
    let word = |letter: char| letter.is_ascii_alphanumeric() || letter == '_';
    let names: Vec<&str> = query
        .split(|letter| !word(letter))
        .filter(|name| name.starts_with("aedile_") || name.starts_with("process_"))
        .collect();
    assert!(!names.is_empty(), "{query} names no metric");
    for name in names {
        assert!(
            metric_of(name).is_some(),
            "{query}: there is no metric {name}"
        );
    }
    for (open, close) in [('(', ')'), ('{', '}'), ('[', ']')] {
        let count = |of| query.matches(of).count();
        assert_eq!(count(open), count(close), "{query}");
    }
}

#[test]
fn alert_rules_parse_and_use_existing_metrics() {
    let rules: Value = serde_yaml_ng::from_str(&text("examples/monitoring/alerts.yaml")).unwrap();
    let rules = rules["groups"][0]["rules"].as_array().unwrap();
    let runbook = text("docs/operate/runbook.md");
    for rule in rules {
        let name = rule["alert"].as_str().unwrap();
        check(rule["expr"].as_str().unwrap());
        let annotations = &rule["annotations"];
        assert!(annotations["summary"].is_string(), "{name}");
        let section = format!("docs/operate/runbook.md#{}", name.to_lowercase());
        assert_eq!(annotations["runbook"], section);
        assert!(
            runbook.contains(&format!("\n## {name}\n")),
            "docs/operate/runbook.md has no section {name}"
        );
    }
    assert!(rules.len() >= 10);
    let scrape: Value =
        serde_yaml_ng::from_str(&text("examples/monitoring/prometheus.yml")).unwrap();
    assert_eq!(scrape["rule_files"][0], "alerts.yaml");
}

#[test]
fn the_grafana_dashboard_parses_and_every_metric_exists() {
    let board: Value = serde_json::from_str(&text("examples/monitoring/grafana.json")).unwrap();
    let panels = board["panels"].as_array().unwrap();
    for panel in panels {
        for target in panel["targets"].as_array().unwrap() {
            check(target["expr"].as_str().unwrap());
        }
    }
    assert!(panels.len() >= 10);
}

#[test]
fn unknown_metrics_are_detected() {
    assert_eq!(metric_of("aedile_lease_held"), Some("aedile_lease_held"));
    assert_eq!(metric_of("aedile_lease_held_bucket"), None);
    assert_eq!(metric_of("aedile_log_row_commands"), None);
    let histogram = metric_of("aedile_log_row_commands_bucket");
    assert_eq!(histogram, Some("aedile_log_row_commands"));
    assert!(std::panic::catch_unwind(|| check("sum(rate(aedile_nothing_total[5m]))")).is_err());
}

fn ticked(status: &Value, name: &str) -> bool {
    let plugins = status["node"]["plugins"].as_array().unwrap();
    let mut ticked = plugins.iter().filter(|of| of["ticks"].as_u64() > Some(0));
    ticked.any(|of| of["name"] == name)
}

#[tokio::test(flavor = "multi_thread")]
async fn exported_metrics_match_the_metric_table() {
    let env = Environment::new(Kind::Sqlite, 5, 5).await;
    let size = |key| env.objects().join(key).metadata().unwrap().len();
    let marked: u64 = env.catalog.keys().skip(5).map(size).sum();
    let config = env.dir().join("aedile.toml");
    let plugins = "[plugins.orphans]\nenabled = true\nlease = \"sweeps\"\n\
                   [plugins.scrub]\nenabled = true\n";
    std::fs::write(&config, plugins).unwrap();
    let (_node, client) = start(&env, "anna", &["--config", config.to_str().unwrap()]).await;
    client
        .until("a clean queue", "/api/v1/status", |status| {
            status["leader"]["here"] == true
                && status["node"]["backlog"]["destroyed"] == 0
                && status["node"]["orphans"].is_object()
                && ticked(status, "scrub")
        })
        .await;
    // Populates `aedile_admin_refused_total`.
    client
        .with("wrong-wrong-wrong")
        .ask("GET", "/api/v1/status", &[], None)
        .await;
    let page = client.ask("GET", "/metrics", &[], None).await.body;
    let total = format!("\naedile_reclaimed_bytes {marked}\n");
    assert!(page.contains(&total), "{page}");
    let mut rendered = BTreeSet::new();
    let mut described = BTreeSet::new();
    for line in page.lines().filter(|line| !line.is_empty()) {
        if let Some(rest) = line.strip_prefix("# ") {
            let mut words = rest.split(' ');
            let (what, name) = (words.next().unwrap(), words.next().unwrap());
            assert!(
                described.insert((what, name)),
                "duplicate {what} line for {name}"
            );
            continue;
        }
        let series = line.split(['{', ' ']).next().unwrap();
        let name = metric_of(series).unwrap_or_else(|| panic!("{series} is not in the table"));
        let metric = TABLE.iter().find(|metric| metric.name == name).unwrap();
        let labels = line.split_once('{').map_or("", |(_, labels)| labels);
        for label in metric.labels {
            assert!(
                labels.contains(&format!("{label}=\"")),
                "{line}: no label {label}"
            );
        }
        rendered.insert(name);
    }
    // Exported only after a plugin sets a custom metric.
    let rare = "aedile_plugin_figure";
    for metric in TABLE {
        let there = rendered.contains(metric.name) || metric.name == rare;
        assert!(
            there,
            "{} is in the table but not exported:\n{page}",
            metric.name
        );
    }
}
