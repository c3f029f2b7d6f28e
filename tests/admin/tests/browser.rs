//! The dashboard in a real browser. The steps are in `browser/`.

use std::path::{Path, PathBuf};
use std::process::Stdio;

use aedile_control::run_now;
use aedile_tests_admin::{Client, TOKEN, root};
use aedile_tests_support::binary::{self, Node};
use aedile_tests_support::catalog::{self, faults};
use aedile_tests_support::databases::{Database, Kind};
use aedile_tests_support::environment::{Environment, logged};
use aedile_tests_support::mock_api::admin_url;
use aedile_tests_support::operator::{Module, Operator};
use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader};

use crate::start;

/// Overrides the browser executable.
const VARIABLE: &str = "AEDILE_TEST_CHROMIUM";
/// Overrides the screenshot directory, `target/screenshots`.
const SCREENSHOTS: &str = "AEDILE_TEST_SCREENSHOTS";

fn chromium() -> PathBuf {
    if let Some(path) = std::env::var_os(VARIABLE) {
        return path.into();
    }
    let path = std::env::var_os("PATH").unwrap_or_default();
    std::env::split_paths(&path)
        .flat_map(|dir| {
            ["chromium", "chromium-browser", "google-chrome"].map(|name| dir.join(name))
        })
        .find(|path| path.is_file())
        .unwrap_or_else(|| {
            panic!("no chromium on PATH: run `.ci/setup deployment`, or set {VARIABLE}")
        })
}

/// Playwright, as `.ci/setup deployment` installs it.
fn playwright() -> PathBuf {
    let path = root().join("target/toolchains/browser/node_modules/playwright-core/index.mjs");
    assert!(
        path.is_file(),
        "{} is missing: run `.ci/setup deployment`",
        path.display()
    );
    path
}

/// The command that runs a script in `browser/` against a dashboard.
fn steps(script: &str, dashboard: &str) -> tokio::process::Command {
    let shots = std::env::var_os(SCREENSHOTS)
        .map_or_else(|| root().join("target/screenshots"), PathBuf::from);
    std::fs::create_dir_all(&shots).unwrap();
    let mut command = tokio::process::Command::new("node");
    command
        .arg(
            Path::new(env!("CARGO_MANIFEST_DIR"))
                .join("browser")
                .join(script),
        )
        .env("PLAYWRIGHT", playwright())
        .env("CHROMIUM", chromium())
        .env("DASHBOARD", dashboard)
        .env("SHOTS", &shots)
        .kill_on_drop(true);
    command
}

#[tokio::test(flavor = "multi_thread")]
async fn a_standalone_dashboard_starts_with_the_jobs() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().display();
    let (url, storage) = (format!("sqlite:{path}/meta.db"), format!("file://{path}"));
    let variables = [("AEDILE_META_URL", &*url), ("AEDILE_STORAGE", &*storage)];
    let args = ["--standalone", "--admin-token", TOKEN];
    let node = Node::start_with("anna", dir.path(), &args, &variables);
    logged(&node, "leading").await;
    for module in [
        Module::noter("notes", "1.0.0", "k", "v"),
        Module::trapping("broken", "1.0.0"),
    ] {
        let file = format!("{path}/job.wasm");
        std::fs::write(&file, module.bytes).unwrap();
        let deploy = [
            "plugin",
            "deploy",
            &file,
            "--force",
            "--every=1m",
            "--grant=commands.put-kv",
            "--json",
        ];
        binary::json_with(0, &deploy, &variables);
    }
    let status = steps("standalone.mjs", &admin_url(&node)).status().await;
    assert!(
        status
            .expect("node on PATH: run `.ci/setup deployment`")
            .success()
    );
}

/// `sql.totals` fails, with markup in its error, until `sql.create` is run. The others fill a page.
fn jobs_file() -> String {
    let job = |name: &str, schedule: &str, statement: &str| {
        format!(
            "[[job]]\nname = 'sql.{name}'\nschedule = {{ {schedule} }}\n\
             config = {{ database = 'app', mode = 'autocommit', statements = '{statement}' }}\n"
        )
    };
    let leap_day = "cron = '0 3 29 2 *'";
    let once = "interval = '12h', attempts = 1";
    let mut jobs = vec![
        job("totals", once, "DELETE FROM `<img src=x>`"),
        job(
            "yearly",
            "cron = '0 3 1 1 *'",
            &format!("''SELECT \"a\",\n  {}1''", "1 + ".repeat(80)),
        ),
        job("create", leap_day, "CREATE TABLE `<img src=x>` (n)"),
        job(&"wide".repeat(12), leap_day, "SELECT 1"),
    ];
    jobs.extend((0..25).map(|n| job(&format!("leap-{n:02}"), leap_day, "SELECT 1")));
    jobs.concat()
}

#[tokio::test(flavor = "multi_thread")]
async fn the_dashboard_follows_the_health_of_jobs_and_changes_a_schedule() {
    browse_jobs("", &jobs_file(), "jobs.mjs").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_dashboard_approves_a_held_run() {
    let tables = "CREATE TABLE `<img src=x>` (id INTEGER PRIMARY KEY, at TEXT); \
                  WITH RECURSIVE s (n) AS (SELECT 1 UNION ALL SELECT n + 1 FROM s LIMIT 300) \
                  INSERT INTO `<img src=x>` SELECT n, '2001-01-01T00:00:00Z' FROM s";
    let job = "[[job]]\nname = 'row-ttl.all'\nschedule = { interval = '12h' }\n\
               config = { database = 'app', table = '<img src=x>', column = 'at', ttl = '1d' }";
    browse_jobs(tables, job, "held.mjs").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_idle_tab_with_a_thousand_jobs_downloads_under_a_megabyte_a_minute() {
    // The first page has full strips, and there is a new run all the time.
    let job = |number| {
        let schedule = match number {
            0..20 => "interval = '2s'",
            _ => "cron = '0 3 29 2 *'",
        };
        format!(
            "[[job]]\nname = 'sql.tenant-{number:04}'\nschedule = {{ {schedule} }}\n\
             config = {{ database = 'app', mode = 'autocommit', statements = 'SELECT 1' }}\n"
        )
    };
    browse_jobs("", &(0..1000).map(job).collect::<String>(), "traffic.mjs").await;
}

/// Runs a script against a standalone node with these jobs. The SQL in `tables` fills their database.
async fn browse_jobs(tables: &str, jobs: &str, script: &str) {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().display();
    let write = |name: &str, text: &str| {
        let file = format!("{path}/{name}");
        std::fs::write(&file, text).unwrap();
        file
    };
    let app = Database::create(Kind::Sqlite).await.unwrap();
    app.raw().await.unwrap().run(tables).await.unwrap();
    let settings = format!(
        "[databases.app]\nurl = {:?}\nplugins = ['sql.*', 'row-ttl.*']\n",
        app.url()
    );
    let config = write("aedile.toml", &settings);
    let jobs = write("jobs.toml", jobs);
    let (url, storage) = (format!("sqlite:{path}/meta.db"), format!("file://{path}"));
    let variables = [
        ("AEDILE_META_URL", &*url),
        ("AEDILE_STORAGE", &*storage),
        ("AEDILE_CONFIG", &*config),
        ("AEDILE_ADMIN_TOKEN", TOKEN),
    ];
    let args = ["--standalone", "--roll-back-after=0"];
    let node = Node::start_with("anna", dir.path(), &args, &variables);
    logged(&node, "leading").await;
    let flags = ["--grant=sql.execute", "--force", "--yes", "--json"];
    binary::json_with(0, &[&["apply", &jobs], &flags[..]].concat(), &variables);

    let mut browser = steps(script, &admin_url(&node));
    let status = browser.env("TOKEN", TOKEN).status().await;
    let status = status.expect("node on PATH: run `.ci/setup deployment`");
    assert!(status.success(), "the browser's steps failed: {status}");
}

#[tokio::test(flavor = "multi_thread")]
async fn the_dashboard_shows_what_happens_and_acts_with_the_token() {
    let env = Environment::new(Kind::Sqlite, 40, 60).await;
    let marked: Vec<_> = env
        .catalog
        .keys()
        .skip(40)
        .map(|key| env.objects().join(key))
        .collect();
    let reclaimed: u64 = marked
        .iter()
        .map(|path| path.metadata().unwrap().len())
        .sum();
    let mut live = env.catalog.live.chunks(1);
    let config = env.dir().join("aedile.toml");
    let orphans = "[plugins.orphans]\nenabled = true\nlease = \"sweeps\"\n";
    std::fs::write(&config, orphans).unwrap();
    let config = config.to_str().unwrap();
    let args = ["--roll-back-after", "0", "--config", config];
    let (mut anna, first) = start(&env, "anna", &args).await;
    first.until_leader().await;
    let (bert, second) = start(&env, "bert", &args).await;
    let operator = Operator::new(&env).await;

    let module = env.dir().join("notes.wasm");
    std::fs::write(&module, Module::noter("notes", "1.0.0", "k", "v").bytes).unwrap();
    let mut parked = None;

    let mut browser = steps("dashboard.mjs", &format!("http://{}/", second.address))
        .env("RECLAIMED", format!("{:.1} KiB", reclaimed as f64 / 1024.0))
        .env("TOKEN", TOKEN)
        .env("MODULE", &module)
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .spawn()
        .expect("node on PATH: run `.ci/setup deployment`");
    let mut orders = browser.stdin.take().unwrap();
    let mut lines = BufReader::new(browser.stdout.take().unwrap()).lines();
    // The script prints a line for each cluster event that it needs.
    while let Some(line) = lines.next_line().await.unwrap() {
        println!("browser: {line}");
        match line.as_str() {
            "crash the leader" => anna.crash(),
            "deploy a plugin" => deploy_ledger(&operator).await,
            "deploy a live version" => deploy_trial(&operator, "2.0.0", "<b>daily</b>", 0).await,
            "deploy a canary" => deploy_trial(&operator, "3.0.0", "weekly", 50).await,
            "break a plugin" => {
                let broken = Module::dying("broken", "1.0.0", "the tape has ended");
                operator.deploy(&broken, |_| {}).await;
            }
            "request runs of a disabled plugin" => request_idle_runs(&operator).await,
            "suspend the requests" => suspend_requests(&operator).await,
            "destroy an object" => {
                catalog::destroyed(&mut env.raw().await, live.next().unwrap()).await;
            }
            "leave an orphan" => {
                std::fs::create_dir_all(marked[0].parent().unwrap()).unwrap();
                std::fs::write(&marked[0], [0; 2048]).unwrap();
            }
            "park an object" => parked = Some(faults::unreadable(&env, |bytes| &bytes[4..]).await),
            "repair the object" => {
                let (id, parts) = parked.take().unwrap();
                faults::write(&env, id, &faults::composite(&parts));
            }
            "delete a stream" => crate::tasks::delete_a_stream(&env).await,
            "stop the node" => bert.pause(),
            "go on with the node" => bert.resume(),
            _ => continue,
        }
        orders.write_all(b"done\n").await.unwrap();
    }
    let status = browser.wait().await.unwrap();
    assert!(status.success(), "the browser's steps failed: {status}");
    done_by_the_page(&second).await;
    operator.close().await;
}

/// Deploys a version that would fail a preflight, and then one that works.
async fn deploy_ledger(operator: &Operator) {
    let first = Module::trapping("ledger", "1.0.0");
    operator
        .deploy(&first, |record| record.spec.schedule.on_demand = true)
        .await;
    let second = Module::noter("ledger", "2.0.0", "<i>cursor</i>", "42");
    let deploy = operator.deploy(&second, |record| {
        record.spec.schedule.on_demand = false;
        record.spec.schedule.interval_ms = Some(3_600_000);
        record
            .spec
            .config
            .insert("title".to_owned(), "<b>daily</b>".into());
        record.spec.grants.push("backup.prune".to_owned());
        record.spec.kv_prefixes.push("reports/".to_owned());
    });
    deploy.await;
}

async fn deploy_trial(operator: &Operator, version: &str, title: &str, canary: u32) {
    let module = Module::noter("trial", version, "k", version);
    let deploy = operator.deploy(&module, |record| {
        record.canary = canary;
        record.spec.schedule.interval_ms = Some(3_600_000);
        record.spec.config.insert("title".to_owned(), title.into());
    });
    deploy.await;
}

/// Leaves more than a page of requests waiting.
async fn request_idle_runs(operator: &Operator) {
    let module = Module::noter("idle", "1.0.0", "k", "v");
    operator
        .deploy(&module, |record| record.spec.enabled = false)
        .await;
    let log = operator.log();
    let now = log.database_now().await.unwrap().0;
    let requests = (0..23).map(|nonce| run_now("idle", "<b>ann</b>", now, nonce));
    log.propose(requests.collect()).await.unwrap();
}

/// Suspends the requests as a restore does.
async fn suspend_requests(operator: &Operator) {
    let log = operator.log();
    let suspended = aedile_control::suspend_runs(&log.view().state);
    let keys = suspended.into_iter().flat_map(|(_, keys)| keys);
    let puts = keys.map(|(key, value)| aedile_state::Command::PutKv { key, value });
    log.propose(puts.collect()).await.unwrap();
}

/// Asserts that the dashboard's actions appear in the revision history.
async fn done_by_the_page(client: &Client) {
    let history = client
        .with(TOKEN)
        .get("/api/v1/plugins/expiry/history")
        .await;
    let revisions = history["revisions"].as_array().unwrap();
    let done = revisions.iter().map(|revision| {
        let of = |field: &str| revision["record"][field].as_str().unwrap();
        (of("action"), of("who"), of("why"))
    });
    assert_eq!(
        done.collect::<Vec<_>>(),
        [("enable", "ann", "OPS-8"), ("disable", "ann", "OPS-7")]
    );
}
