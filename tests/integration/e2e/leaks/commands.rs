//! Runs every command, with and without `--json`.

use std::fs;

use aedile_tests_support::plugin_cli::{IDLE, plugin};

use super::CREDENTIALS;
use super::site::{Class, FAILING, FORMATS, Site};

const JOBS: &str = r#"
[[job]]
name = "http.ping"
schedule = { cron = "0 0 29 2 *" }
[job.config]
url = "ORIGIN/ping/<job:path>?key=<job:query>"
headers = { Authorization = "Bearer <job:authorization>", X-Other = "<job:header>" }
body = { password = "<job:body>" }
show-response = true

[[job]]
name = "row-ttl.people"
schedule = { cron = "0 0 29 2 *" }
config = { database = "app", table = "people", column = "seen", ttl = "1d", max-delete = "100%" }
"#;

const STATEMENTS: [(&str, &str); 5] = [
    (
        "cast",
        "SELECT email::int, 'Bearer <job:statement>' FROM people",
    ),
    (
        "trigger",
        "UPDATE people SET seen = now() WHERE email <> 'https://h/<job:statement-url>'",
    ),
    (
        "search",
        "SELECT to_tsquery(email), '{\\\"apikey\\\": \\\"<job:statement-key>\\\"}' FROM people",
    ),
    (
        "name",
        "DO $$BEGIN PERFORM seen FROM people a, people b; END$$",
    ),
    ("link", "SELECT 'host=db password=<job:connection-string>'"),
];

/// Each is refused, and must not be quoted for that.
const SLIPS: [&str; 6] = [
    "name = 'http.slip'\nconfig = { url = 'ORIGIN', headers = 'Authorization: Bearer <job:not-a-table>' }",
    "name = 'http.slip'\nconfig = { url = 'ORIGIN', headers = { Authorization = Bearer <job:unquoted> } }",
    "name = 'http.slip'\nconfig = { url = 'http://ann:<job:login>@127.0.0.1/' }",
    "name = 'http.slip'\nconfig = { url = 'ORIGIN', token = '<job:unknown-key>' }",
    "name = 'http.slip'\nconfig = { url = 'ORIGIN/<job:unclosed> }",
    "name = 'sql.slip'\nconfig = { database = 'app', statements = \"SELECT 1 'Bearer <job:syntax>'\" }",
];

const CONFIG: &str =
    r#"--plugin-config={"api-key":"<job:custom>","hook":"https://h/<job:custom-url>"}"#;

/// While the nodes run. `REQUEST` is a requested run's id.
const COMMANDS: &[&str] = &[
    "apply DIR/jobs.toml --dry-run",
    "approve row-ttl.people --yes",
    "backup now",
    "backup list",
    "backup verify",
    "bench lease",
    "bench log",
    "bench storage",
    "check",
    "clock accept",
    "explain 1",
    "hold add 1 --reason x",
    "hold list",
    "hold rm 1",
    "lease ls",
    "lease show shared",
    "lease history",
    "log clear-divergence",
    "log convert --dialect retention",
    "parked list",
    "parked retry --all",
    "parked forget 1",
    "plan",
    "plugin bench DIR/custom.wasm CONFIG --runs 1",
    "plugin build DIR/missing",
    "plugin dev DIR/missing",
    "plugin check DIR/custom.wasm CONFIG",
    "plugin test DIR/custom.wasm CONFIG",
    "plugin inspect DIR/custom.wasm",
    "plugin verify DIR/custom.wasm",
    "plugin new project --lang c",
    "plugin push DIR/custom.wasm oci://CLOSED/custom:1 --plain-http",
    "plugin pull oci://CLOSED/custom:1 --plain-http",
    r#"plugin set custom --plugin-config={"api-key":"<job:changed>"} --yes --dry-run"#,
    r#"plugin set custom --plugin-config={"api-key":"<job:changed>"} --yes"#,
    "plugin diff custom",
    "plugin diff http.ping",
    "plugin rollback custom --yes",
    "plugin deploy DIR/next.wasm --canary 100 --yes",
    "plugin show custom",
    "plugin withdraw custom",
    "plugin promote custom",
    "plugin show http.ping",
    "plugin show sql.cast",
    "plugin history http.ping",
    "plugin list",
    "plugin logs http.ping",
    "plugin logs sql.cast",
    "plugin disable http.ping",
    "plugin enable http.ping",
    "plugin grant custom metrics",
    "plugin revoke custom metrics",
    "plugin keys set custom session <job:key>",
    "plugin keys list custom",
    "plugin keys get custom missing",
    "plugin keys set-version custom 0",
    "plugin keys delete custom session",
    "plugin export custom custom.tar",
    "plugin import custom.tar --yes",
    "plugin reset backup",
    "probe",
    "rename a b --yes",
    "runs",
    "runs requested",
    "runs show REQUEST",
    "runs repeat REQUEST",
    "runs resume REQUEST",
    "runs retry REQUEST",
    "runs cancel REQUEST",
    "sample sample",
    "state",
    "state export state.bin",
    "status",
    "store confirm",
    "store trust-database",
    "undelete",
    "usage",
    "completions bash",
    "lease freeze",
    "lease unfreeze",
    "lease step-down",
];

/// Once they have stopped.
const LAST_COMMANDS: &[&str] = &[
    "run --until-idle --wait 30s",
    "plugin remove custom",
    "restore",
    "plugin prune custom --yes",
    "uninstall",
];

/// The demo makes a cluster of its own, and `export` exists to print configurations in full.
const OTHERS: &[&str] = &["demo", "export", "man", "plugin run"];

/// The exit code, and all that the command prints.
fn run(site: &Site, line: &str) -> (Option<i32>, String) {
    let line = site.plant(&line.replace("CONFIG", CONFIG));
    let output = site.command().args(line.split(' ')).output().unwrap();
    let text = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
    (output.status.code(), text)
}

fn search(site: &Site, line: &str) -> (Option<i32>, String) {
    let (code, text) = run(site, line);
    assert!(!text.contains("\nUsage:"), "{line}: {text}");
    site.look_for(CREDENTIALS, &format!("`{line}`"), &text);
    (code, text)
}

fn search_both_forms(site: &Site, line: &str) {
    search(site, line);
    site.look_for(
        CREDENTIALS,
        &format!("`{line} --json`"),
        &run(site, &format!("{line} --json")).1,
    );
}

fn jobs_file() -> String {
    let job = |name: String, schedule: &str, config: String| {
        format!("[[job]]\nname = '{name}'\nschedule = {{ {schedule} }}\nconfig = {{ {config} }}\n")
    };
    let often = "interval = '500ms'";
    let statements = STATEMENTS.map(|(name, text)| {
        job(
            format!("sql.{name}"),
            "cron = '0 0 29 2 *'",
            format!("database = 'app', statements = \"{text}\""),
        )
    });
    let notifiers = FORMATS.map(|format| {
        let config =
            format!("url = 'ORIGIN/alerts/{format}/<job:{format}-url>', format = '{format}'");
        job(format!("notify.{format}"), often, config)
    });
    let others = [
        job("notify.hook".to_owned(), often, "url = 'ORIGIN'".to_owned()),
        job(
            "pagerduty.ops".to_owned(),
            often,
            "url = 'ORIGIN/alerts/pagerduty/v2', secret = 'pagerduty'".to_owned(),
        ),
    ];
    [
        JOBS,
        &statements.concat(),
        &notifiers.concat(),
        &others.concat(),
    ]
    .concat()
}

/// Deploys the jobs, and makes those fail that are meant to.
pub(super) fn deploy(site: &Site) {
    for slip in SLIPS {
        site.write(
            "jobs.toml",
            &format!("[[job]]\nschedule = {{ interval = '1h' }}\n{slip}"),
        );
        search_both_forms(site, "apply DIR/jobs.toml --check");
        search_both_forms(site, "apply DIR/jobs.toml --dry-run --grant sql.execute");
    }
    site.write("jobs.toml", &jobs_file());
    search_both_forms(site, "apply DIR/jobs.toml --dry-run --grant sql.execute");
    let (code, applied) = search(site, "apply DIR/jobs.toml --yes --grant sql.execute");
    assert_eq!(code, Some(0), "{applied}");
    for key in ["`headers`", "`statements`"] {
        assert!(applied.contains(&format!("can read {key}")), "{applied}");
    }
    for job in FAILING {
        let (code, text) = search(site, &format!("plugin run {job} --wait 2m"));
        assert_eq!(code, Some(6), "{job}: {text}");
    }
    for (file, version) in [("custom.wasm", "1.0.0"), ("next.wasm", "1.0.1")] {
        fs::write(
            site.path(file),
            plugin("custom", version, &["run.input"], None, IDLE),
        )
        .unwrap();
    }
    let (code, text) = search(
        site,
        "plugin deploy DIR/custom.wasm CONFIG --grant run.input --wait",
    );
    assert_eq!(code, Some(0), "{text}");
    search_both_forms(
        site,
        r#"plugin run custom --input={"token":"<job:input>"} --wait"#,
    );
}

pub(super) fn run_all(site: &Site) {
    let (_, requested) = run(
        site,
        "runs requested --plugin custom --json --log-level error",
    );
    let requested: serde_json::Value = serde_json::from_str(&requested).unwrap();
    let request = requested["requests"][0]["id"].as_str().unwrap();
    for line in COMMANDS {
        search_both_forms(site, &line.replace("REQUEST", request));
    }
    let masked = r#"plugin set http.ping --plugin-config={"url":"ORIGIN/***"} --yes"#;
    assert_eq!(search(site, masked).0, Some(2));
    let (_, exported) = run(site, "export");
    site.look_for(&[Class::Node], "`export`", &exported);
    assert!(exported.contains(&site.plant("ORIGIN/ping/<job:path>?key=<job:query>")));
    assert_all_are_listed(site);
}

pub(super) fn run_last(site: &Site) {
    for line in LAST_COMMANDS {
        search_both_forms(site, line);
    }
}

/// Each command has a man page.
fn assert_all_are_listed(site: &Site) {
    search(site, "man DIR/man");
    let listed = [COMMANDS, LAST_COMMANDS, OTHERS].concat();
    for page in fs::read_dir(site.path("man")).unwrap() {
        let page = page.unwrap().path();
        let name = page.file_stem().unwrap().to_str().unwrap();
        let is_it = |line: &&str| {
            format!("aedile-{}-", line.replace(' ', "-")).starts_with(&format!("{name}-"))
        };
        assert!(listed.iter().any(is_it), "{name} is not run");
    }
}
