//! A job's work is not done again under another name.

use super::*;

const EVERY_5M: &str = "schedule.interval = '5m'";

/// A file's daily schedule that is next due in this many seconds.
fn daily_entry(cluster: &Cluster, seconds: i64) -> String {
    daily_in(cluster, seconds);
    std::fs::read_to_string(cluster.path("daily.toml")).unwrap()
}

/// Makes this instance the only job of its group.
fn apply(cluster: &mut Cluster, code: u8, name: &str, schedule: &str) {
    apply_module(cluster, code, name, schedule, &module("1.0.0", 0));
}

fn apply_module(cluster: &mut Cluster, code: u8, name: &str, schedule: &str, module: &Module) {
    let file = cluster.module(module).replace("DIR/", "");
    let entry = format!(
        "group = 'g'\n[[job]]\nname = 'job.{name}'\nmodule = '{file}'\n\
         grants = ['commands.put-kv', 'http.send']\n{schedule}"
    );
    cluster.write("jobs.toml", entry);
    cluster.aedile(code, "apply DIR/jobs.toml --yes --prune");
}

fn jobs_that_ran(cluster: &Cluster) -> Vec<String> {
    let done = cluster
        .runs()
        .into_iter()
        .filter(|run| run.outcome == "done");
    let jobs = done.map(|run| run.plugin);
    jobs.filter(|job| job.starts_with("job.")).collect()
}

#[test]
fn a_renamed_job_inherits_the_last_run() {
    for (flags, removal) in [("--prune", None), ("", Some("plugin remove job.old"))] {
        let mut cluster = Cluster::new(Base, 4);
        cluster.leading("anna", "");
        let file = cluster.module(&module("1.0.0", 0)).replace("DIR/", "");
        let entry = |name: &str, tenant: u8| {
            format!(
                "[[job]]\nname = 'job.{name}'\nmodule = '{file}'\ngrants = ['commands.put-kv', 'http.send']\n\
                 schedule = {{ interval = '5m' }}\nconfig = {{ tenant = {tenant} }}\n"
            )
        };
        cluster.write("jobs.toml", format!("group = 'g'\n{}", entry("old", 1)));
        cluster.aedile(0, "apply DIR/jobs.toml --yes --wait");
        cluster.advance(secs(60));
        if let Some(removal) = removal {
            cluster.aedile(0, removal);
        }
        cluster.write(
            "jobs.toml",
            format!("group = 'g'\n{}{}", entry("new", 1), entry("other", 2)),
        );
        let applied = cluster.json(0, &format!("apply DIR/jobs.toml --yes {flags}"));
        let next = applied["jobs"][0]["next_runs"][0].as_i64().unwrap();
        assert!(
            (200_000..240_000).contains(&(next - cluster.now().0)),
            "{applied}"
        );
        cluster.advance(secs(200));
        assert!(history(&mut cluster, "job.new", "outcome").is_empty());
        assert_eq!(history(&mut cluster, "job.other", "outcome"), ["done"]);
        cluster.advance(secs(45));
        assert_eq!(history(&mut cluster, "job.new", "outcome"), ["done"]);
    }
}

#[test]
fn a_renamed_job_inherits_a_cron_time_that_is_due() {
    for has_run in [false, true] {
        let mut cluster = Cluster::new(Base, 4);
        let schedule = daily_entry(&cluster, 10);
        apply(&mut cluster, 0, "a", &schedule);
        cluster.advance(secs(20));
        if has_run {
            cluster.aedile(0, "run --until-idle");
        }
        apply(&mut cluster, 0, "b", &schedule);
        apply(&mut cluster, 0, "c", &schedule);
        cluster.leading("anna", "");
        cluster.advance(secs(30));
        assert_eq!(
            jobs_that_ran(&cluster),
            [if has_run { "job.a" } else { "job.c" }]
        );
    }
}

#[test]
fn a_canary_does_not_hide_a_rename() {
    for is_removed_first in [false, true] {
        let mut cluster = Cluster::new(Base, 4);
        cluster.leading("anna", "");
        apply(&mut cluster, 0, "a", EVERY_5M);
        cluster.advance(secs(10));
        let canary = r#"--instance a --canary 2 --yes --plugin-config {"tenant":2}"#;
        deploy(&mut cluster, &module("2.0.0", 0), canary);
        if is_removed_first {
            cluster.aedile(0, "plugin remove job.a");
        }
        apply(&mut cluster, 0, "b", EVERY_5M);
        cluster.advance(secs(240));
        assert_eq!(jobs_that_ran(&cluster), ["job.a"]);
        cluster.advance(secs(60));
        assert_eq!(jobs_that_ran(&cluster), ["job.a", "job.b"]);
    }
}

#[test]
fn a_rollback_or_a_deploy_inherits_from_a_removed_job() {
    for heir in ["job.a", "job.c"] {
        let mut cluster = Cluster::new(Base, 4);
        cluster.leading("anna", "");
        apply(&mut cluster, 0, "a", EVERY_5M);
        cluster.advance(secs(10));
        apply(&mut cluster, 0, "b", EVERY_5M);
        cluster.advance(secs(300));
        cluster.aedile(0, "plugin remove job.b");
        if heir == "job.a" {
            cluster.aedile(0, "plugin rollback job.a --to 1 --force --yes");
        } else {
            deploy(&mut cluster, &module("1.0.0", 0), "--instance c --every 5m");
        }
        cluster.advance(secs(240));
        assert_eq!(jobs_that_ran(&cluster), ["job.a", "job.b"]);
        cluster.advance(secs(60));
        assert_eq!(jobs_that_ran(&cluster), ["job.a", "job.b", heir]);
    }
}

#[test]
fn a_run_that_may_be_lost_is_not_replayed_under_another_name() {
    let pass = "run --until-idle --standalone";
    for (is_cron, is_removed) in [(true, false), (false, false), (true, true), (false, true)] {
        let mut cluster = Cluster::stopped(plan(Base));
        cluster.aedile(0, pass);
        let schedule = if is_cron {
            daily_entry(&cluster, 5)
        } else {
            EVERY_5M.to_owned()
        };
        apply(&mut cluster, 0, "a", &schedule);
        cluster.advance(secs(10));
        let dump = cluster.dump();
        cluster.aedile(0, pass);
        cluster.load(&dump);
        cluster.aedile(0, "store confirm");

        apply(&mut cluster, 2, "b", &schedule);
        cluster.aedile(
            0,
            if is_removed {
                "plugin remove job.a"
            } else {
                pass
            },
        );
        apply(&mut cluster, 0, "b", &schedule);
        cluster.aedile(0, pass);
        let replayed = Vec::from_iter((!is_removed).then_some("job.a"));
        assert_eq!(jobs_that_ran(&cluster), replayed);
    }
}

#[test]
fn an_idle_job_on_a_short_interval_can_be_renamed_after_a_loss() {
    let source = r#"(memory (export "memory") 4)
(func (export "aedile:maintenance/maintenance@0.1.0#tick") (result i32) (i32.const 1024))"#;
    let idle = Module::of("job", "1.0.0", &["commands.put-kv", "http.send"], source);
    let schedule = "schedule.interval = '20s'";
    let mut cluster = Cluster::stopped(plan(Base));
    cluster.aedile(0, "run --until-idle --standalone");
    apply_module(&mut cluster, 0, "a", schedule, &idle);
    cluster.aedile(0, "store confirm");
    apply_module(&mut cluster, 2, "b", schedule, &idle);
    cluster.leading("anna", "");
    cluster.advance(secs(30));
    apply_module(&mut cluster, 0, "b", schedule, &idle);
}
