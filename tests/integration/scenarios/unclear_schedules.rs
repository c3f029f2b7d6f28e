//! No change gives a job a schedule that nobody has chosen, but stored ones keep working.

use aedile_control::{Action, Schedule};
use aedile_state::Dialect::Base;
use aedile_tests_support::guests::modules::Module;
use serde_json::{Value, json};

use crate::cluster::Cluster;

const JOB: &str = "http.ping";
const APPLY: &str = "apply DIR/jobs.toml --yes --force";
const DEPLOY: &str = "plugin deploy http --instance ping --force --grant commands.put-kv,http.send \
                      --plugin-config {\"url\":\"http://127.0.0.1:9/\"}";
const SLIP: &str = "0 3 1-7 * MON";

fn apply(cluster: &mut Cluster, code: u8, keys: &str) -> Value {
    let file = format!("[[job]]\nname = '{JOB}'\nconfig.url = 'http://127.0.0.1:9/'\n{keys}");
    cluster.write("jobs.toml", file);
    cluster.json(code, APPLY)
}

fn cron(expression: &str) -> String {
    format!("schedule.cron = '{expression}'")
}

#[test]
fn a_request_or_statement_needs_a_schedule_of_its_own() {
    let mut cluster = Cluster::new(Base, 1);
    cluster.aedile(2, DEPLOY);
    for keys in ["", "schedule.jitter = '1s'", "schedule.on-demand = false"] {
        assert_eq!(apply(&mut cluster, 2, keys)["mistakes"][0]["plugin"], JOB);
    }
    assert!(cluster.newest(JOB).is_none());
    let checked = cluster.json(0, "apply DIR/jobs.toml --check");
    assert_eq!(checked["jobs"][0]["notes"].as_array().unwrap().len(), 1);

    cluster.aedile(0, &format!("{DEPLOY} --on-demand"));
    cluster.aedile(0, &format!("{DEPLOY} --limit commands=9"));
    apply(&mut cluster, 2, "");
    cluster.write("job.toml", "config.url = 'http://127.0.0.1:9/'");
    cluster.aedile(2, &format!("{DEPLOY} --settings DIR/job.toml"));
    assert_eq!(cluster.newest(JOB).unwrap().number, 2);
    apply(&mut cluster, 0, "schedule.interval = '1h'");
}

#[test]
fn a_slip_is_refused_and_both_of_its_readings_are_accepted() {
    let mut cluster = Cluster::new(Base, 1);
    let mistake = apply(&mut cluster, 2, &cron(SLIP))["mistakes"][0].take();
    assert_eq!(mistake["line"], 4);
    for reading in ["0 3 * * MON#1", "0 3 +1-7 * MON"] {
        let message = mistake["message"].as_str().unwrap();
        assert!(message.contains(&format!("`{reading}`")), "{message}");
        apply(&mut cluster, 0, &cron(reading));
    }
    let exported = cluster.json(0, "export")["file"].take();
    let mut other = Cluster::new(Base, 1);
    other.write("jobs.toml", exported.as_str().unwrap());
    other.aedile(0, APPLY);

    let file = cluster.module(&Module::noter("job", "1.0.0", "note", "a"));
    let deploy = format!("plugin deploy {file} --grant commands.put-kv");
    cluster.aedile(0, &deploy);
    cluster.variables.insert("AEDILE_CRON", SLIP.to_owned());
    for command in [deploy.as_str(), "plugin set job"] {
        assert!(cluster.aedile(2, command).contains("MON#1"));
    }
    assert_eq!(cluster.newest("job").unwrap().number, 1);
}

#[test]
fn a_bundle_with_a_slip_is_imported_only_where_that_is_stored() {
    let mut cluster = Cluster::new(Base, 1);
    cluster.deploy(&Module::noter("job", "1.0.0", "note", "a"), |record| {
        record.spec.schedule.cron = Some(SLIP.to_owned());
    });
    cluster.aedile(0, "plugin export job DIR/job.tar");
    cluster.aedile(0, "plugin import DIR/job.tar");
    cluster.aedile(2, "plugin import DIR/job.tar --instance copy");
}

#[test]
fn a_stored_schedule_keeps_working() {
    for stored in [None, Some(SLIP)] {
        let mut cluster = Cluster::new(Base, 1);
        apply(&mut cluster, 0, "schedule.interval = '1h'");
        cluster.revise(JOB, Action::Set, |record| {
            record.spec.schedule = Schedule::default();
            record.spec.schedule.cron = stored.map(str::to_owned);
        });
        let keys = stored.map(cron).unwrap_or_default();
        assert_eq!(
            apply(&mut cluster, 0, &keys)["jobs"][0]["outcome"],
            "unchanged"
        );
        let exported = cluster.json(0, "export")["file"].take();
        cluster.write("jobs.toml", exported.as_str().unwrap());
        assert_eq!(cluster.json(0, APPLY)["jobs"][0]["outcome"], "unchanged");

        apply(&mut cluster, 0, &format!("{keys}\nlimits.commands = 8"));
        cluster.aedile(0, &format!("{DEPLOY} --limit commands=9"));
        cluster.aedile(0, &format!("plugin set {JOB} --jitter 1s"));
        cluster.aedile(0, &format!("plugin set {JOB} --on-demand"));
        apply(&mut cluster, 2, &keys);
        let back = cluster.json(0, &format!("plugin rollback {JOB} --to 2 --force"));
        assert_eq!(back["record"]["schedule"]["cron"], json!(stored));
    }
}
