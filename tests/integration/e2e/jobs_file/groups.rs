//! Groups and pruning with built-in jobs. The simulator has the races and the interruptions.

use aedile_control::revision_key;
use aedile_state::Command;
use aedile_tests_support::databases::{Database, Kind};
use aedile_tests_support::environment::BOUND;
use aedile_tests_support::ledger::Ledger;
use aedile_tests_support::wait::until;
use serde_json::{Value, json};

use super::apply::{outcomes, project};
use super::{GRANT, Project, YEARLY, each};

const CREDIT: &str = "UPDATE account SET balance = balance + 1";
const PRUNE: [&str; 3] = ["--prune", "--yes", GRANT];

fn entry(name: &str, schedule: &str, statement: &str) -> String {
    format!(
        "[[job]]\nname = 'sql.{name}'\nschedule = {{ {schedule} }}\n\
         config = {{ database = 'app', statements = {statement:?} }}\n"
    )
}

/// A file whose jobs each have a statement of their own. An empty group stands for none.
fn file(group: &str, names: &[&str]) -> String {
    let job = |name: &&str| entry(name, YEARLY, &format!("{CREDIT} -- {name}"));
    let group = (!group.is_empty()).then(|| format!("group = '{group}'\n"));
    group.into_iter().chain(names.iter().map(job)).collect()
}

fn group_of(project: &Project, name: &str) -> Value {
    project.plugin(&["show", name])["group"].take()
}

fn removed(applied: &Value) -> Value {
    each(&applied["removals"], "plugin")
}

fn has_note(job: &Value, words: &str) -> bool {
    job["notes"].to_string().contains(words)
}

#[tokio::test]
async fn pruning_removes_only_what_has_left_the_files_own_group() {
    let (project, _target) = project("").await;
    project.apply(0, &file("red", &["a", "b"]), &PRUNE);
    project.apply(0, &file("blue", &["c"]), &PRUNE);
    project.apply(0, &file("", &["d"]), &["--yes", GRANT]);
    let (deployed, shorter) = (project.last_row().await, file("red", &["a"]));

    let kept = project.apply(0, &shorter, &["--yes"]);
    assert_eq!(kept["prunable"], json!(["sql.b"]));
    project.apply(0, &shorter, &["--dry-run", "--exit-code"]);
    let preview = project.apply(14, &shorter, &["--prune", "--dry-run", "--exit-code"]);
    assert_eq!(removed(&preview), json!(["sql.b"]));
    let mistaken = shorter.replace("account", "acount");
    for (code, text) in [(2, file("", &["a"])), (2, file("red", &[])), (6, mistaken)] {
        project.apply(code, &text, &PRUNE);
    }
    project.apply(2, &shorter, &["--prune"]);
    assert_eq!(project.last_row().await, deployed);

    let pruned = project.apply(0, &shorter, &PRUNE);
    assert_eq!(each(&pruned["removals"], "outcome"), json!(["written"]));
    assert_eq!(pruned["not_in_file"], json!(["sql.c", "sql.d"]));
    let history = project.plugin(&["history", "sql.b"]);
    assert_eq!(history["revisions"].as_array().unwrap().len(), 2);
    project.apply(0, &shorter, &["--prune", "--dry-run", "--exit-code"]);
}

#[tokio::test]
async fn a_job_changes_its_group_only_on_request() {
    let (project, _target) = project("").await;
    project.apply(0, &file("red", &["a", "b"]), &PRUNE);
    let refused = project.apply(2, &file("blue", &["a"]), &PRUNE);
    assert_eq!(each(&refused["mistakes"], "line"), json!([3]));

    let edited = file("", &["a"]).replace("+ 1", "+ 2");
    project.apply(0, &edited, &["--yes"]);
    for action in ["rollback", "disable", "enable"] {
        project.plugin(&[action, "sql.a"]);
    }
    project.plugin(&["prune", "sql.a", "--keep-last=1"]);
    assert_eq!(group_of(&project, "sql.a"), "red");

    project.apply(0, &file("blue", &["a"]), &["--yes", "--adopt-from=red"]);
    let pruned = project.apply(0, &file("red", &["b"]), &PRUNE);
    assert_eq!(removed(&pruned), json!([]));

    project.plugin(&["remove", "sql.b"]);
    project.apply(0, &file("", &["b"]), &["--yes", GRANT]);
    assert_eq!(group_of(&project, "sql.b"), Value::Null);
}

#[tokio::test]
async fn a_revision_of_an_earlier_release_keeps_the_group() {
    let (project, _target) = project("").await;
    project.apply(0, &file("red", &["a", "b"]), &PRUNE);
    let operator = project.site.operator().await;
    let view = operator.log().view();
    let stored = view.state.kv_get(&revision_key("sql.b", 1)).unwrap();
    let mut revision: Value = serde_json::from_slice(stored).unwrap();
    assert_eq!(revision["v"], 1);
    revision.as_object_mut().unwrap().remove("group").unwrap();
    (revision["action"], revision["enabled"]) = (json!("disable"), json!(false));
    let (key, value) = (revision_key("sql.b", 2), revision.to_string().into());
    let put = Command::PutKvIfAbsent { key, value };
    operator.log().propose(vec![put]).await.unwrap();
    operator.close().await;
    let pruned = project.apply(0, &file("red", &["a"]), &PRUNE);
    assert_eq!(removed(&pruned), json!(["sql.b"]));
}

#[tokio::test]
async fn a_pruned_job_returns_with_its_disable_and_its_revocations() {
    let (project, _target) = project("").await;
    let all = file("red", &["a", "b", "c", "d"]);
    project.apply(0, &all, &PRUNE);
    project.plugin(&["disable", "sql.b"]);
    project.plugin(&["revoke", "sql.c", "sql.execute", "metrics"]);
    for forgets_history in [false, true] {
        project.apply(0, &file("red", &["a"]), &PRUNE);
        for name in ["sql.b", "sql.c", "sql.d"]
            .iter()
            .filter(|_| forgets_history)
        {
            project.plugin(&["prune", name]);
        }
        let preview = project.apply(2, &all, &["--yes"]);
        let needs = json!([[], ["sql.execute"], [], ["sql.execute"]]);
        assert_eq!(each(&preview["jobs"], "needs_approval"), needs);
        project.apply(0, &all, &PRUNE);
        let live = |name| project.plugin(&["show", name])["live"]["record"].take();
        assert_eq!(live("sql.b")["enabled"], false);
        assert_eq!(live("sql.c")["grants"], json!(["state", "commands.put-kv"]));
        assert_eq!(live("sql.d")["enabled"], true);
        project.apply(0, &all, &["--prune", "--dry-run", "--exit-code"]);
    }
}

#[tokio::test]
async fn pruning_ends_neither_a_rollback_nor_a_disable() {
    let (project, _target) = project("").await;
    let (sound, fewer) = (file("red", &["a", "b"]), file("red", &["a"]));
    let harmful = sound.replace("+ 1 -- b", "+ 2 -- b");
    project.apply(0, &sound, &PRUNE);
    project.apply(0, &harmful, &PRUNE);
    project.plugin(&["rollback", "sql.b"]);
    project.plugin(&["disable", "sql.b"]);
    project.apply(0, &fewer, &PRUNE);

    let returned = project.apply(0, &harmful, &PRUNE);
    assert_eq!(outcomes(&returned), json!(["unchanged", "skipped"]));
    let restored = project.plugin(&["rollback", "sql.b", "--to=1"]);
    assert_eq!(restored["record"]["enabled"], false);
    assert_eq!(group_of(&project, "sql.b"), "red");
}

#[tokio::test]
async fn joining_starts_no_run_and_keeps_a_rollback() {
    let (project, target) = project("").await;
    let mut ledger = Ledger(target.raw().await.unwrap());
    let _node = project.site.leader("anna").await;
    let hourly = entry("a", "interval = '1h'", CREDIT);
    let first = project.apply(0, &hourly, &["--yes", GRANT, "--wait"]);
    assert_eq!(first["jobs"][0]["result"]["revision"], 1);
    let (old, new) = (file("", &["b"]), file("", &["b"]).replace("+ 1", "+ 2"));
    project.apply(0, &old, &["--yes", GRANT]);
    project.apply(0, &new, &["--yes"]);
    project.plugin(&["rollback", "sql.b"]);

    let grouped = format!("group = 'red'\n{hourly}{new}");
    let joined = project.apply(0, &grouped, &["--yes"]);
    for job in joined["jobs"].as_array().unwrap() {
        assert_eq!(each(&job["changes"], "key"), json!(["group"]));
    }
    let repeat = project.apply(0, &grouped, &["--wait"]);
    assert_eq!(outcomes(&repeat), json!(["unchanged", "skipped"]));
    // A run that was due would have come before the request, or joined it under the schedule's id.
    project.outcome(0, &project.request("sql.a"));
    assert_eq!(ledger.balance().await, 2);
    let runs = project.site.command(0, &["runs", "--plugin=sql.a"]);
    let scheduled = runs.to_string().matches("\"trigger\":\"schedule\"").count();
    assert_eq!(scheduled, 1, "{runs}");
}

#[tokio::test]
async fn a_rename_of_a_stopped_job_is_announced_with_and_without_pruning() {
    let (project, _target) = project("").await;
    let named = |name, schedule| format!("group = 'red'\n{}", entry(name, schedule, CREDIT));
    project.apply(0, &named("old", YEARLY), &PRUNE);
    project.plugin(&["disable", "sql.old"]);
    let hourly = named("new", "interval = '1h'");
    for (text, prunes, stays, runs) in [
        (named("new", YEARLY), false, true, false),
        (
            named("new", YEARLY).replace("group = 'red'", ""),
            false,
            true,
            false,
        ),
        (named("new", YEARLY), true, false, false),
        (hourly.replace("+ 1", "+ 2"), true, false, true),
        (hourly, false, true, true),
        (file("", &["unrelated"]), false, false, false),
    ] {
        let flags = ["--dry-run", "--prune"];
        let preview = project.apply(0, &text, &flags[..=usize::from(prunes)]);
        let job = &preview["jobs"][0];
        let found = (has_note(job, "run twice"), has_note(job, "runs at once"));
        assert_eq!(found, (stays, runs), "{text}: {job}");
        assert_eq!(has_note(job, "sql.old"), text.contains("sql.new"));
    }
}

#[tokio::test]
async fn a_rename_that_leaves_the_old_job_deleting_is_refused() {
    let (project, _target) = project("").await;
    let expiry = |name: &str, rest: &str| {
        format!(
            "[[job]]\nname = 'row-ttl.{name}'\nschedule = {{ {YEARLY} }}\n\
             config = {{ database = 'app', zone = 'UTC', {rest} }}\n"
        )
    };
    let old = expiry("month", "table = 'audit', column = 'at', ttl = '30d'");
    let longer = expiry("year", "table = 'audit', column = 'at', ttl = '365d'");
    let narrower = longer.replace("ttl =", "where = 'id > 9', ttl =");
    let (red, blue) = ("group = 'red'\n", "group = 'blue'\n");
    let flags = ["--yes", "--force", GRANT];
    let statement = entry("old", YEARLY, CREDIT);
    project.apply(0, &format!("{red}{old}{statement}"), &flags);
    let last_row = project.last_row().await;

    let edited = entry("new", YEARLY, &CREDIT.replace("+ 1", "+ 2"));
    for (text, remedy) in [
        (format!("{red}{longer}"), "--prune"),
        (format!("{red}{narrower}"), "--prune"),
        (format!("{red}{edited}"), "--prune"),
        (format!("{blue}{longer}"), "plugin remove row-ttl.month"),
        (longer.clone(), "plugin remove row-ttl.month"),
        (longer.replace("audit", "main.audit"), "row-ttl.month"),
        (longer.replace("audit", "Audit"), "row-ttl.month"),
        (entry("new", YEARLY, CREDIT), "plugin remove sql.old"),
    ] {
        let refused = project.apply(2, &text, &flags);
        let message = refused["mistakes"][0]["message"].as_str().unwrap();
        assert!(message.contains(remedy), "{text}: {message}");
    }
    assert_eq!(project.last_row().await, last_row);

    for text in [
        format!("{red}{old}{longer}"),
        format!("{red}{}", longer.replace("audit", "orders")),
        format!("{red}{}", longer.replace("audit", "other.audit")),
        format!("{blue}{narrower}"),
        format!("{blue}{}", longer.replace("'at'", "'ends'")),
        edited,
    ] {
        project.apply(0, &text, &["--dry-run", "--force", GRANT]);
    }
    let pruning = [&flags[..], &["--prune"]].concat();
    let renamed = project.apply(0, &format!("{red}{longer}{statement}"), &pruning);
    assert_eq!(removed(&renamed), json!(["row-ttl.month"]));
    project.plugin(&["remove", "sql.old"]);
    project.apply(0, &entry("new", YEARLY, CREDIT), &flags);
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn nothing_is_deployed_while_a_pruned_jobs_statement_runs() {
    let target = Database::create(Kind::Postgres).await.unwrap();
    let mut ledger = Ledger::create(&target.url()).await;
    let entry_of_app = format!(
        "[databases.app]\nurl = {:?}\nplugins = ['sql.*']",
        target.url()
    );
    let project = Project::new(Kind::Sqlite, &entry_of_app).await;
    let mut node = project.site.leader("anna").await;
    // It does not wait for a lock, so the node's limit on such waits does not end it.
    let blocked = "DO $$ BEGIN WHILE NOT pg_try_advisory_xact_lock(92) LOOP \
                   PERFORM pg_sleep(0.05); END LOOP; END $$";
    let named = |name, statement| {
        let entry = entry(name, "interval = '1h'", statement);
        format!("group = 'red'\n{entry}limits.wall = '10m'\n")
    };
    ledger
        .number("SELECT 1::bigint FROM pg_advisory_lock(92)")
        .await;
    project.apply(0, &named("old", blocked), &PRUNE);
    let running = "SELECT count(*) FROM pg_stat_activity WHERE datname = current_database() \
                   AND wait_event = 'PgSleep'";
    until("the statement runs", BOUND, async || {
        (ledger.number(running).await == 1).then_some(())
    })
    .await;

    // A node that has not seen the removal must hold up the command, and its repeat.
    node.pause();
    let (renamed, briefly) = (named("new", CREDIT), [&PRUNE[..], &["--wait=1s"]].concat());
    for (outcome, flags) in [("written", &briefly[..]), ("unchanged", &briefly[1..])] {
        let stopped = project.apply(6, &renamed, flags);
        assert!(
            has_note(&stopped["removals"][0], "in progress"),
            "{stopped}"
        );
        assert_eq!(each(&stopped["removals"], "outcome"), json!([outcome]));
        assert_eq!(outcomes(&stopped), json!(["fits"]));
    }
    node.resume();
    ledger
        .number("SELECT 1::bigint FROM pg_advisory_unlock(92)")
        .await;
    project.apply(0, &renamed, &[&PRUNE[..], &["--wait"]].concat());
    assert_eq!(
        (ledger.number(running).await, ledger.balance().await),
        (0, 1)
    );
    node.stop();
}

#[tokio::test]
async fn a_rename_is_recognised_with_the_database_of_a_mysql_url() {
    let entry = "[databases.app]\nurl = 'mysql://jobs@127.0.0.1:9/shop'\nplugins = ['row-ttl.*']";
    let project = Project::new(Kind::Sqlite, entry).await;
    let flags = ["--yes", "--force", GRANT];
    for (code, name, table) in [(0, "a", "t"), (2, "b", "shop.t"), (0, "c", "blog.t")] {
        let text = format!(
            "[[job]]\nname = 'row-ttl.{name}'\nschedule = {{ {YEARLY} }}\n\
             config = {{ database = 'app', table = '{table}', column = 'at', ttl = '9d' }}"
        );
        project.apply(code, &text, &flags);
    }
}
