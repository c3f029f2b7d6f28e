//! What `check` says about a running standalone cluster.

use aedile_state::Dialect::Base;
use serde_json::Value;

use crate::cluster::{Cluster, plan, secs};

fn warned_topics(cluster: &mut Cluster) -> Vec<Value> {
    let report = cluster.json(0, "check");
    let findings = report["items"].as_array().unwrap().iter();
    let warnings = findings.filter(|finding| finding["state"] == "warn");
    warnings.map(|finding| finding["what"].clone()).collect()
}

#[test]
fn a_jobs_keys_are_not_taken_for_stream_names() {
    let mut cluster = Cluster::stopped(plan(Base));
    cluster.leading("anna", "--standalone");
    cluster.advance(secs(5));
    for key in ["sessions/42", "/orders", "idx/1"] {
        cluster.put(key, "12345678");
    }
    let report = cluster.aedile(0, "check") + &cluster.aedile(0, "status");
    for word in ["PicoMQ", "stream", "live object"] {
        assert!(!report.contains(word), "{report}");
    }
}

#[test]
fn running_nodes_of_which_none_can_lead_are_reported() {
    let mut cluster = Cluster::stopped(plan(Base));
    let warns = |cluster: &mut Cluster| warned_topics(cluster).contains(&"lease".into());
    let leader = cluster.leading("anna", "--standalone");
    let watcher = cluster.node("ben", "--no-lease");
    cluster.advance(secs(60));
    assert!(!warns(&mut cluster));
    cluster.terminate(&leader);
    assert!(warns(&mut cluster));
    cluster.terminate(&watcher);
    assert!(!warns(&mut cluster));
}

#[test]
fn an_enabled_job_without_an_origin_is_reported_before_it_runs() {
    let mut cluster = Cluster::stopped(plan(Base));
    let warns = |cluster: &mut Cluster| warned_topics(cluster).contains(&"jobs".into());
    cluster.leading(
        "anna",
        "--standalone --http-allow http.ping=http://127.0.0.1:9",
    );
    cluster.write("ping.json", r#"{"url": "http://127.0.0.1:9"}"#);
    let deploy = "plugin deploy http --instance ping --on-demand --force \
                  --plugin-config DIR/ping.json --grant http.send,commands.put-kv";
    cluster.aedile(0, deploy);
    assert!(!warns(&mut cluster));
    cluster.node("ben", "");
    cluster.until("check warns", warns);
    cluster.aedile(0, "plugin disable http.ping");
    assert!(!warns(&mut cluster));
}
