//! The entries `[databases.NAME]`, as `aedile check` reports them.

use crate::cluster::{self, Cluster, Ran};

/// Every password in these tests. Output is not searched for an ordinary word, so nothing hides a leak.
const PASSWORD: &str = "swordfish";

/// A cluster with the service's configuration file and the database `app.db`.
fn configured(text: &str) -> Cluster {
    let cluster = Cluster::unpack("node-a");
    cluster::sql(&cluster.path().join("app.db"), "CREATE TABLE t (a)");
    std::fs::create_dir(cluster.path().join("etc")).unwrap();
    write(&cluster, "etc/aedile.toml", text);
    cluster
}

fn write(cluster: &Cluster, file: &str, text: &str) {
    std::fs::write(cluster.path().join(file), text).unwrap();
}

fn run(cluster: &Cluster, arguments: &[&str], variables: &[(&str, &str)]) -> Ran {
    let mut command = cluster::aedile(cluster.path());
    command.args(arguments).args(cluster.flags());
    let ran = Ran::from(command.envs(variables.iter().copied()).output().unwrap());
    assert!(!format!("{ran:?}").contains(PASSWORD), "{ran:#?}");
    ran
}

fn check(cluster: &Cluster, variables: &[(&str, &str)]) -> Ran {
    run(cluster, &["check", "--json"], variables)
}

fn states(check: &Ran, topic: &str) -> Vec<String> {
    let report = check.json();
    let items = report["items"].as_array().unwrap().iter();
    items
        .filter(|item| item["what"] == topic)
        .map(|item| item["state"].as_str().unwrap().to_owned())
        .collect()
}

#[test]
fn a_url_comes_from_the_file_a_secret_the_credentials_or_the_environment() {
    let cluster = configured(
        "[databases]
        literal = { url = 'sqlite:app.db', plugins = ['job', 'sql.*'], max-connections = 1 }
        secret = { url = 'file:url', plugins = 'job' }
        home = { url = 'file:~/url', plugins = 'job' }
        variable = { url = 'env:SHADOWED', plugins = 'job' }
        credential = { url = 'env:APP_URL', plugins = 'job' }
        completed = { plugins = 'job' }
        overridden = { url = 'sqlite:missing.db', plugins = 'job' }",
    );
    write(&cluster, "url", "\u{feff}sqlite:app.db\r\n");
    let credentials = "APP_URL=sqlite:app.db
        SHADOWED=sqlite:missing.db
        AEDILE_DATABASES_COMPLETED_URL=sqlite:app.db
        AEDILE_DATABASES_OVERRIDDEN_URL=sqlite:missing.db";
    write(&cluster, "etc/credentials", credentials);
    let before = std::fs::read(cluster.path().join("app.db")).unwrap();
    let variables = [
        ("HOME", cluster.path().to_str().unwrap()),
        ("SHADOWED", "sqlite:app.db"),
        ("AEDILE_DATABASES_LITERAL_URL", ""),
        ("AEDILE_DATABASES_OVERRIDDEN_URL", "sqlite:app.db"),
        ("AEDILE_DATABASES_EU_2_URL", "sqlite:app.db"),
        ("AEDILE_DATABASES_EU_2_PLUGINS", "job, sql.*"),
        ("AEDILE_DATABASES_EU_2_IDLE_TRANSACTION_TIMEOUT", "5s"),
    ];
    let report = check(&cluster, &variables).exits(0);
    assert_eq!(states(&report, "sql"), ["ok"; 8], "{report:#?}");
    assert!(
        states(&report, "configuration")
            .iter()
            .all(|state| state == "ok"),
        "{report:#?}"
    );
    report.assert_prints(&["databases.eu-2.idle-transaction-timeout = 5s"]);
    assert_eq!(
        std::fs::read(cluster.path().join("app.db")).unwrap(),
        before
    );
}

#[test]
fn an_unusable_database_is_a_warning_and_stops_no_pass() {
    let cluster = configured(
        "[databases]
        expanded = { url = 'env:postgres://u:swordfish@h/d' }
        invalid = { url = 'file:url' }
        metadata = { url = 'sqlite:./node-a.db', trusted = true }
        metadata-as-secret = { url = 'file:node-a.db' }
        missing = { url = 'sqlite:missing.db' }
        no-url = { plugins = ['job'] }
        unreadable = { url = 'file:etc' }",
    );
    write(&cluster, "url", "u:swordfish@h/d");
    assert_eq!(states(&check(&cluster, &[]).exits(0), "sql"), ["warn"; 7]);
    run(&cluster, &["run", "--until-idle"], &[])
        .exits(0)
        .assert_prints(&["AEDILE_DATABASES_NO_URL_URL"]);
    assert!(!cluster.path().join("missing.db").exists());
}

#[test]
fn a_mistake_stops_a_node_and_names_its_line() {
    let cluster = configured("");
    for (line, hint) in [
        ("uri = 'postgres://u:swordfish@h/d'", "`url`?"),
        ("max_connections = 2", "`max-connections`?"),
        ("password = 'swordfish'", "valid keys"),
        ("ttl = '10s'", "above"),
        ("url = 'postgres://u:swordfish@h/d", "TOML"),
        ("url = 'redis://u:swordfish@h/d'", "databases.app.url"),
        ("url = ['sqlite:a', 'sqlite:b']", "databases.app.url"),
        ("url = 'env:'", "env:VARIABLE"),
        ("plugins = ['job', '*']", "item 2"),
        ("plugins = 'postgres://u:swordfish@h/d'", "item 1"),
        ("trusted = 'swordfish'", "true or false"),
        ("max-connections = 0", "1 to 100"),
        ("max-connections = 101", "1 to 100"),
        ("lock-timeout = '0s'", "1ms to 1h"),
        ("lock-timeout = 5", "unit"),
        ("idle-transaction-timeout = '61m'", "1ms to 1h"),
        ("key-retention = '59m'", "1h to"),
        ("pool-mode = 'statement'", "session"),
        ("[databases.My_App]", "a-z"),
        ("[[databases.other]]", "tables"),
        ("[database.other]", "`databases`?"),
    ] {
        write(
            &cluster,
            "etc/aedile.toml",
            &format!("[databases.app]\n{line}\n"),
        );
        run(&cluster, &["run", "--until-idle"], &[])
            .exits(2)
            .assert_prints(&["aedile.toml:2", hint]);
    }
}

#[test]
fn an_invalid_value_fails_the_check_but_no_unrelated_command() {
    let cluster = configured("[databases.app]\nplugins = 'mysql://u:swordfish@h/d'");
    let variable = "AEDILE_DATABASES_APP_LOCK_TIMEOUT";
    check(&cluster, &[(variable, "2h")])
        .exits(2)
        .assert_prints(&[variable]);
    cluster::run(cluster.path(), &["status", &cluster.meta()]).exits(0);
}

#[test]
fn a_misspelt_variable_gets_a_suggestion() {
    let cluster = configured("");
    write(
        &cluster,
        "etc/credentials",
        "AEDILE_DATABASES_A_URI=swordfish",
    );
    let variables = [
        ("AEDILE_DATABASE_B_URL", PASSWORD),
        ("AEDILE_DATABASES_C_D_PLUGIN", "job"),
    ];
    let report = check(&cluster, &variables).exits(0);
    assert!(states(&report, "sql").is_empty());
    report.assert_prints(&[
        "AEDILE_DATABASES_A_URL?",
        "AEDILE_DATABASES_B_URL?",
        "AEDILE_DATABASES_C_D_PLUGINS?",
    ]);
}
