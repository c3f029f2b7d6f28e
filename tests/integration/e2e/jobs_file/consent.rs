//! Consent is given to one command, by its own flags.

use aedile_tests_support::binary;
use aedile_tests_support::databases::Kind;
use aedile_tests_support::picomq::assert_contains;
use serde_json::json;

use super::{Project, YEARLY};

const JOB: &str = "http.ping";

/// A cluster with a job, and the path of its file.
async fn project() -> (Project, String) {
    let project = Project::new(Kind::Sqlite, "").await;
    let text = format!(
        "group = 'red'\n[[job]]\nname = '{JOB}'\nschedule = {{ {YEARLY} }}\n\
         config = {{ url = 'http://127.0.0.1:9/' }}"
    );
    project.apply(0, &text, &["--yes"]);
    let file = project.write("changed.toml", text.replace(":9/", ":9/other"));
    (project, file)
}

/// Requires an exit code, and returns the standard error.
#[track_caller]
fn run(code: i32, args: &[&str], variables: &[(&str, &str)]) -> String {
    let output = binary::run_with(args, variables);
    let errors = String::from_utf8(output.stderr).unwrap();
    assert_eq!(output.status.code(), Some(code), "{args:?}: {errors}");
    errors
}

#[tokio::test]
async fn a_variable_is_an_error_for_the_commands_that_would_use_it() {
    let (project, file) = project().await;
    let config = project.site.config_flag();
    let last_row = project.last_row().await;
    for (variable, command) in [
        ("AEDILE_YES", &["apply", &file][..]),
        ("AEDILE_YES", &["plugin", "set", JOB, "--cron=@daily"]),
        ("AEDILE_YES", &["plugin", "prune", JOB, "--purge"]),
        ("AEDILE_YES", &["uninstall"]),
        ("AEDILE_YES", &["restore"]),
        ("AEDILE_FORCE", &["apply", &file, "--yes"]),
        ("AEDILE_FORCE", &["plugin", "rollback", JOB]),
        ("AEDILE_PRUNE", &["apply", &file, "--yes"]),
        ("AEDILE_PURGE", &["plugin", "prune", JOB, "--yes"]),
        ("AEDILE_PURGE", &["uninstall", "--yes"]),
        ("AEDILE_ACCEPT_LOSS", &["restore", "--yes"]),
    ] {
        let error = run(2, &[command, &[&config]].concat(), &[(variable, "true")]);
        assert_contains(&error, variable);
    }
    assert_eq!(project.last_row().await, last_row);

    let variables = [("AEDILE_YES", "true"), ("AEDILE_PRUNE", "false")];
    run(0, &["apply", &file, "--yes", &config], &variables);
    run(0, &["plugin", "disable", JOB, &config], &variables);
}

#[tokio::test]
async fn no_file_gives_consent() {
    let (project, file) = project().await;
    let flag = project.site.config_flag();
    let config = std::fs::read_to_string(flag.trim_start_matches("--config=")).unwrap();
    let service = [(
        "CONFIGURATION_DIRECTORY",
        project.dir.path().to_str().unwrap(),
    )];
    let last_row = project.last_row().await;
    project.write("aedile.toml", format!("yes = true\n{config}"));
    assert_contains(&run(2, &["apply", &file], &service), "aedile.toml:1");
    project.write("aedile.toml", config);
    project.write("credentials", "AEDILE_YES=true");
    assert_contains(&run(2, &["apply", &file], &service), "credentials:1");
    assert_eq!(project.last_row().await, last_row);
    run(0, &["plugin", "disable", JOB], &service);
}

#[tokio::test]
async fn a_script_needs_yes_to_purge() {
    let (project, _) = project().await;
    project.plugin(&["keys", "set", JOB, "cursor", "7"]);
    project.plugin(&["remove", JOB]);
    let keys = || project.plugin(&["prune", JOB, "--purge", "--dry-run"])["keys"].take();
    let (before, last_row) = (keys(), project.last_row().await);
    assert_ne!(before, json!([]));
    let config = project.site.config_flag();
    for format in ["--json=false", "--json"] {
        let error = run(
            2,
            &["plugin", "prune", JOB, "--purge", format, &config],
            &[],
        );
        assert_contains(&error, "cursor");
        assert_contains(&error, "--yes");
    }
    assert_eq!(project.last_row().await, last_row);
    project.plugin(&["prune", JOB]);
    assert_eq!(keys(), before);
    project.plugin(&["prune", JOB, "--purge", "--yes"]);
    assert_eq!(keys(), json!([]));
}
