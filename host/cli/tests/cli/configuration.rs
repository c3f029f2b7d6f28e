//! Where a setting comes from, as the real binary sees it.

use crate::cluster::{self, Cluster, Ran};

#[test]
fn a_flag_wins_over_the_environment_and_that_over_the_file() {
    let cluster = Cluster::unpack("node-a");
    let meta = format!("sqlite:{}", cluster.database().display());
    std::fs::write(
        cluster.path().join("aedile.toml"),
        "meta-url = \"sqlite:of-the-file.db\"\n",
    )
    .unwrap();
    let run = |arguments: &[&str], env: Option<&str>| -> Ran {
        let mut command = cluster::aedile(cluster.path());
        if let Some(url) = env {
            command.env("AEDILE_META_URL", url);
        }
        command
            .args(["state"])
            .args(arguments)
            .output()
            .unwrap()
            .into()
    };
    run(&[], None).exits(3).assert_prints(&["of-the-file.db"]);
    run(&[], Some("sqlite:of-the-environment.db"))
        .exits(3)
        .assert_prints(&["of-the-environment.db"]);
    run(&["--meta-url", &meta], Some("sqlite:of-the-environment.db")).exits(0);
    // An empty variable counts as unset.
    run(&[], Some(""))
        .exits(3)
        .assert_prints(&["of-the-file.db"]);
}

#[test]
fn service_files_apply_when_no_other_file_is_given() {
    let cluster = Cluster::unpack("node-a");
    let write = |file: &str, text: &str| std::fs::write(cluster.path().join(file), text).unwrap();
    std::fs::create_dir(cluster.path().join("etc")).unwrap();
    let storage = format!("storage = \"{}\"\n", cluster.flags()[2]);
    write(
        "etc/aedile.toml",
        &format!("{storage}meta-url = \"sqlite:x\"\n"),
    );
    let secrets = "AWS_ACCESS_KEY_ID=AKIA\nAWS_SECRET_ACCESS_KEY=hunter5zz\n";
    let url = format!("AEDILE_META_URL=sqlite:{}\n", cluster.database().display());
    write(
        "etc/credentials",
        &format!("# the service's\n{url}{secrets}"),
    );
    let run = |arguments: &[&str]| cluster::run(cluster.path(), arguments);
    run(&["status"]).exits(0);
    let check = run(&["check"]).exits(0);
    let check = check.assert_prints(&["etc/aedile.toml:1)", "etc/credentials:2)"]);
    assert!(!check.stdout.contains("hunter5zz"), "{check:#?}");
    write("other.toml", &storage);
    run(&["status", "--config", "other.toml"])
        .exits(2)
        .assert_prints(&["`meta-url` is not set"]);
    write("aedile.toml", &storage);
    run(&["status"])
        .exits(2)
        .assert_prints(&["`meta-url` is not set"]);
}

#[test]
fn a_file_of_the_service_that_cannot_be_read_is_named_if_something_fails() {
    let cluster = Cluster::unpack("node-a");
    // Not even root can read a directory as a file.
    std::fs::create_dir_all(cluster.path().join("etc/credentials")).unwrap();
    let unread = ["etc/credentials cannot be read", "use sudo"];
    let run = |arguments: &[&str]| cluster::run(cluster.path(), arguments);
    run(&["status"])
        .exits(2)
        .assert_prints(&["`meta-url` is not set"])
        .assert_prints(&unread);
    cluster.run(&["check"]).exits(0).assert_prints(&unread);
    let well = run(&["state", &cluster.meta()]).exits(0);
    assert_eq!(well.stderr, "");
}

#[test]
fn check_says_where_each_value_came_from() {
    let cluster = Cluster::unpack("node-a");
    std::fs::write(
        cluster.path().join("aedile.toml"),
        "# mine\nttl = \"20s\"\n",
    )
    .unwrap();
    let mut command = cluster::aedile(cluster.path());
    let ran: Ran = command
        .env("AEDILE_NODE", "anna")
        .arg("check")
        .args(cluster.flags())
        .output()
        .unwrap()
        .into();
    ran.exits(0).assert_prints(&[
        "ttl = 20s (aedile.toml:2)",
        "node = anna (environment)",
        "(flag)",
    ]);
}

#[test]
fn a_misspelt_variable_is_a_warning() {
    let cluster = Cluster::unpack("node-a");
    let mut command = cluster::aedile(cluster.path());
    let ran: Ran = command
        .env("AEDILE_TAKEOVER", "true")
        .arg("check")
        .args(cluster.flags())
        .output()
        .unwrap()
        .into();
    ran.exits(0).assert_prints(&[
        "AEDILE_TAKEOVER is ignored",
        "did you mean AEDILE_TAKE_OVER?",
    ]);
}

#[test]
fn a_secret_in_the_environment_is_printed_nowhere() {
    let cluster = Cluster::unpack("node-a");
    for arguments in [
        &["check"][..],
        &["run", "--help"],
        &["state"],
        &["check", "--json"],
    ] {
        let mut command = cluster::aedile(cluster.path());
        let ran: Ran = command
            .env(
                "AEDILE_META_URL",
                "postgres://pico:hunter2zz@127.0.0.1:1/pico",
            )
            .env("AEDILE_STORAGE", "-2@s3://AKIA:hunter3zz@bucket")
            .env("AWS_SECRET_ACCESS_KEY", "hunter4zz")
            .env("AEDILE_ADMIN_TOKEN", "hunter5zz")
            .args(arguments)
            .output()
            .unwrap()
            .into();
        for secret in ["hunter2zz", "hunter3zz", "hunter4zz", "hunter5zz"] {
            assert!(
                !ran.stdout.contains(secret) && !ran.stderr.contains(secret),
                "{ran:#?}"
            );
        }
    }
}

#[test]
fn standard_output_holds_no_log_line() {
    let cluster = Cluster::unpack("store-b");
    let ran = cluster.run(&[
        "run",
        "--until-idle",
        "--json",
        "--log-level",
        "debug",
        "--log-format",
        "json",
    ]);
    ran.json();
    for line in ran.stderr.lines() {
        let parsed: serde_json::Value =
            serde_json::from_str(line).unwrap_or_else(|error| panic!("{error}: {line}"));
        // Log collectors rely on these documented fields.
        let text = |key: &str| {
            parsed[key]
                .as_str()
                .unwrap_or_else(|| panic!("{key}: {line}"))
        };
        let time = humantime::parse_rfc3339(text("timestamp"));
        assert!(time.is_ok() && !text("message").is_empty(), "{line}");
        assert!(["ERROR", "WARN", "INFO", "DEBUG"].contains(&text("level")));
        assert!(text("target").starts_with("aedile"), "{line}");
    }
    assert!(!ran.stderr.is_empty());
}

#[test]
fn help_and_version_are_successes_on_standard_output() {
    let directory = tempfile::tempdir().unwrap();
    for arguments in [
        &["--help"][..],
        &["run", "--help"],
        &["--version"],
        &["lease", "show", "-h"],
    ] {
        let ran = cluster::run(directory.path(), arguments).exits(0);
        assert!(!ran.stdout.is_empty() && ran.stderr.is_empty(), "{ran:#?}");
    }
}

#[test]
fn picomq_variables_are_the_last_resort() {
    let directory = tempfile::tempdir().unwrap();
    let run = || -> Ran {
        let mut command = cluster::aedile(directory.path());
        command
            .env("PICO_META_URL", "sqlite:of-picomq.db")
            .arg("state")
            .output()
            .unwrap()
            .into()
    };
    run().exits(3).assert_prints(&["of-picomq.db"]);
    std::fs::write(
        directory.path().join("aedile.toml"),
        "meta-url = 'sqlite:of-the-file.db'",
    )
    .unwrap();
    run().exits(3).assert_prints(&["of-the-file.db"]);
}

#[test]
fn a_connection_string_never_shows_its_password() {
    let directory = tempfile::tempdir().unwrap();
    let host = format!("host={}", directory.path().display());
    for words in [
        &[&*format!("{host} password='a hunter6zz'")][..],
        &[&format!("{host} sslpassword=hunter6zz")],
        &[&format!("{host};Password=hunter6zz")],
        // The shell quotes were forgotten.
        &[&host, "password=hunter6zz"],
    ] {
        let arguments = [&["status", "--log-level=trace", "--meta-url"], words].concat();
        let ran = cluster::run(directory.path(), &arguments);
        assert!(
            ran.code != Some(0) && !format!("{ran:?}").contains("hunter6zz"),
            "{ran:#?}"
        );
    }
}

#[test]
fn flags_files_and_plugins_share_one_grammar() {
    let cluster = Cluster::unpack("node-a");
    let file = "take-over = 'True'\norphan-grace = '1W'\n\
        [plugins.retention]\nenabled = 'Yes'\nlimits.memory = '128MB'\nschedule.cron = '0 3 * * ? *'\n\
        config.rules = [{ streams = '/', max-age = '7 days', max-bytes = '1.5GiB' }]\n";
    let path = cluster.path().join("aedile.toml");
    std::fs::write(&path, file).unwrap();
    cluster
        .run(&["check", "--heartbeat=1H", "--min-age=5M"])
        .exits(0)
        .assert_prints(&[
            "--min-age: `M` in `5M` means months",
            "the first is seconds",
        ]);
    cluster
        .run(&[
            "plugin",
            "set",
            "expiry",
            "--cron=TZ=Asia/Tokyo @midnight",
            "--limit=memory=32Mi",
        ])
        .exits(0)
        .assert_prints(&["next runs", "T15:00:00Z, "]);
    std::fs::write(&path, file.replace("7 days", "7 dyas")).unwrap();
    cluster
        .run(&["check"])
        .assert_prints(&["max-age: `7 dyas` is not a valid duration"]);
}
