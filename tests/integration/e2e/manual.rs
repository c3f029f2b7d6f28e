//! The manual's examples show the real output. `tests/examples` has the pages that compile a plugin.

use std::collections::BTreeSet;
use std::fs;

use aedile_tests_support::databases::{Cluster, Database, Kind, Raw};
use aedile_tests_support::manual::{follow, follow_until, follow_with};
use aedile_tests_support::s3::S3Server;
use aedile_tests_support::{binary, tools};

#[test]
fn readme() {
    follow_until("README.md", "## Write your own job");
}

#[test]
fn standalone() {
    follow("docs/start/standalone.md");
}

#[test]
fn jobs() {
    follow("docs/start/jobs.md");
}

#[test]
fn operating_jobs() {
    follow("docs/operate/jobs.md");
}

#[test]
fn standalone_recovery() {
    follow("docs/operate/standalone-recovery.md");
}

#[test]
fn job_risks() {
    follow("docs/operate/job-risks.md");
}

#[test]
fn guides_for_own_jobs_need_no_checkout_or_sample_cluster() {
    for page in [
        "start/jobs",
        "start/standalone",
        "operate/jobs",
        "operate/standalone-recovery",
        "operate/job-risks",
        "plugins/deploying",
    ] {
        for line in tools::text(&format!("docs/{page}.md")).lines() {
            let needs_either = match line.trim_start().strip_prefix("<!-- test: ") {
                Some(hidden) => hidden.starts_with("sample"),
                None => line.contains("$REPO"),
            };
            assert!(!needs_either, "{page}: {line}");
        }
    }
}

#[test]
fn event_poller() {
    follow("examples/python-event-poller/README.md");
}

#[test]
fn tutorial() {
    follow("docs/start/tutorial.md");
}

#[test]
fn concepts() {
    follow("docs/start/concepts.md");
}

#[test]
fn install() {
    follow("docs/start/install.md");
}

#[test]
fn reclaiming() {
    follow("docs/operate/reclaiming.md");
}

#[test]
fn operations() {
    follow("docs/operate/operations.md");
}

#[test]
fn recovery() {
    follow("docs/operate/recovery.md");
}

#[test]
fn moving() {
    follow_with("docs/operate/moving.md", &[("BUCKETS", "")]);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs PostgreSQL"]
async fn moving_to_postgres_and_s3() {
    let server = S3Server::start("jobs").await.expect("a server");
    let production = Database::create(Kind::Postgres).await.expect("a database");
    let staging = Database::create(Kind::Postgres).await.expect("a database");
    let locations = [
        ("BUCKETS", &*format!("{}/..", server.folder().display())),
        ("DATABASE", &production.url()),
        ("STORE", &server.uri()),
        ("STAGING_DATABASE", &staging.url()),
        ("STAGING_STORE", &server.uri_of("jobs-staging")),
    ];
    let variables = [&locations[..], &server.environment()].concat();
    follow_with("docs/operate/moving.md", &variables);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs PostgreSQL with pg_cron"]
async fn moving_from_cron() {
    let mut server = Cluster::start().await.expect("a server");
    let url = server.maintenance_url();
    let mut admin = Raw::connect(&url).await.expect("a connection");
    let preload = "ALTER SYSTEM SET shared_preload_libraries = 'pg_cron'";
    admin.run(preload).await.expect("a setting");
    admin.close().await.expect("closed");
    server.stop();
    server.restart().await.expect("pg_cron is installed");
    let variables = [
        ("PGHOST", "127.0.0.1"),
        ("PGPORT", &server.port().to_string()),
        ("PGUSER", "postgres"),
        ("DATABASE_URL", &url),
    ];
    follow_with("docs/operate/from-cron.md", &variables);
}

#[test]
fn risks() {
    follow("docs/operate/risks.md");
}

#[test]
fn runbook() {
    follow("docs/operate/runbook.md");
}

#[test]
fn deploying() {
    follow("docs/plugins/deploying.md");
}

/// The arguments of the `aedile` commands in a page's code spans and `sh` blocks.
fn mentioned_commands(page: &str) -> Vec<String> {
    let mut code = Vec::new();
    for (index, part) in page.split("```").enumerate() {
        if index % 2 == 0 {
            code.extend(part.split('`').skip(1).step_by(2));
        } else if let Some(script) = part.strip_prefix("sh\n") {
            code.extend(script.split(['\n', '#', '&']));
        }
    }
    let lines = code.iter().map(|line| line.trim().replace('\n', " "));
    lines
        .filter_map(|line| line.strip_prefix("aedile ").map(str::to_owned))
        .collect()
}

#[test]
fn mentioned_commands_and_flags_exist() {
    let mut lines = BTreeSet::from_iter(mentioned_commands(&tools::text("README.md")));
    for folder in ["start", "operate", "plugins", "reference"] {
        for entry in fs::read_dir(tools::root().join("docs").join(folder)).expect("a folder") {
            let page = fs::read_to_string(entry.expect("an entry").path()).expect("a page");
            lines.extend(mentioned_commands(&page));
        }
    }
    assert!(lines.len() > 50, "{lines:?}");
    for line in &lines {
        let is_name = |word: &&str| word.starts_with(|first: char| first.is_ascii_lowercase());
        let names = line.split_whitespace().take_while(is_name);
        let help = binary::run_for(0, &names.chain(["--help"]).collect::<Vec<_>>());
        for flag in line.split([' ', '=']).filter(|word| word.starts_with("--")) {
            assert!(
                help.split([' ', '[', '\n']).any(|word| word == flag),
                "aedile {line}: no {flag}"
            );
        }
    }
}

#[test]
fn the_built_in_jobs_in_the_reference_are_valid() {
    let dir = tempfile::tempdir().expect("a directory");
    let is_built_in = |block: &&str| block.contains("[[job]]") && !block.contains("\nmodule = ");
    let mut checked = 0;
    for entry in fs::read_dir(tools::root().join("docs/reference")).expect("a folder") {
        let page = fs::read_to_string(entry.expect("an entry").path()).expect("a page");
        let blocks = page
            .split("```")
            .filter_map(|part| part.strip_prefix("toml\n"));
        for block in blocks.filter(is_built_in) {
            let file = dir.path().join("jobs.toml");
            fs::write(&file, block).expect("a file");
            let output = binary::run(&["apply", "--check", &file.to_string_lossy()]);
            assert!(output.status.success(), "{block}\n{output:?}");
            checked += 1;
        }
    }
    assert!(checked > 10, "only {checked} files");
}
