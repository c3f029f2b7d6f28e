//! What the log, the status and other commands say about running nodes.

use aedile_state::Dialect::Base;
use aedile_tests_sim::plan::Fault;
use aedile_tests_support::guests::guest;
use aedile_tests_support::picomq::assert_contains;

use crate::cluster::{Cluster, secs};

#[test]
fn failures_appear_in_the_log_and_the_status() {
    let mut cluster = Cluster::new(Base, 4);
    std::fs::create_dir(cluster.path("plugins")).unwrap();
    let node = cluster.leading("anna", "--plugin-dir DIR/plugins");
    cluster.write("plugins/trap_in_tick.wasm", guest("trap_in_tick"));
    cluster.logged(&node, "job is failing");
    cluster.prints("status", "unreachable");

    // No work is waiting that would run into the outage.
    cluster.inject(Fault::Down(secs(120)));
    cluster.logged(&node, "the storage cannot be used");
    cluster.prints("status", "InternalError");
    cluster.logged(&node, "the storage can be used again");
    cluster.terminate(&node);
}

#[test]
fn crashed_leader_is_not_reported_as_the_leader() {
    let mut cluster = Cluster::new(Base, 2);
    let first = cluster.leading("anna", "--min-age 1h");
    cluster.mark([0]);
    cluster.prints("status", "anna holder");
    cluster.crash(first.machine);
    cluster.leading("ben", "--min-age 5h");
    cluster.prints("status", "ben holder");

    let status = cluster.aedile(0, "status");
    assert_contains(&status, "former holder");
    assert_contains(&status, "undelete window of 5 h");
    assert_contains(&cluster.aedile(0, "explain 0"), "in about 4h 59m");
}

#[test]
fn wait_names_a_crashed_node_once() {
    let mut cluster = Cluster::new(Base, 2);
    let first = cluster.leading("anna", "");
    cluster.prints("status", "anna holder");
    cluster.crash(first.machine);
    cluster.leading("ben", "");

    let output = cluster.aedile(0, "plugin disable cleaner --wait");
    assert_contains(&output, "node anna has missed a heartbeat");
    assert_eq!(output.matches("missed a heartbeat").count(), 1, "{output}");
}

#[test]
fn duplicate_node_name_is_reported() {
    let mut cluster = Cluster::new(Base, 1);
    let nodes = [(); 2].map(|()| cluster.node("anna", ""));
    // Which of them notices depends on who writes the row last.
    cluster.until("a warning", |cluster| {
        let mut logs = nodes.iter().map(|node| cluster.log(node.machine));
        logs.any(|log| log.contains("another process is also running as node anna"))
    });
}

fn roles(cluster: &mut Cluster) -> Vec<[String; 2]> {
    let status = cluster.json(0, "status");
    let nodes = status["nodes"].as_array().unwrap().iter();
    let text = |role: &serde_json::Value| role.as_str().unwrap().to_owned();
    nodes
        .map(|node| [text(&node["role"]), text(&node["status"]["role"])])
        .collect()
}

#[test]
fn status_has_one_holder_after_a_crash_and_a_restart_reuses_the_row() {
    let mut cluster = Cluster::new(Base, 1);
    let first = cluster.leading("anna", "");
    cluster.advance(secs(3));
    cluster.crash(first.machine);
    let second = cluster.leading("ben", "");
    cluster.advance(secs(3));
    assert_eq!(
        roles(&mut cluster),
        [["former-holder", "follower"], ["holder", "holder"]]
    );
    cluster.crash(second.machine);
    cluster.leading("ben", "");
    cluster.advance(secs(100));
    assert_eq!(
        roles(&mut cluster),
        [["gone", "follower"], ["holder", "holder"]]
    );
}

#[test]
fn a_second_process_with_the_leaders_name_gets_its_own_row() {
    let mut cluster = Cluster::new(Base, 1);
    cluster.leading("anna", "");
    cluster.advance(secs(3));
    let second = cluster.node("anna", "");
    cluster.advance(secs(10));
    assert_eq!(
        roles(&mut cluster),
        [["holder", "holder"], ["follower", "follower"]]
    );
    cluster.terminate(&second);
    assert_eq!(
        roles(&mut cluster),
        [["holder", "holder"], ["stopped", "stopped"]]
    );
}

#[test]
fn restore_and_uninstall_refuse_a_running_cluster() {
    let mut cluster = Cluster::new(Base, 3);
    cluster.leading("anna", "");
    cluster.until("a backup", |cluster| {
        cluster.json(0, "backup list")["chains"].get(0).is_some()
    });
    assert_contains(&cluster.aedile(2, "restore --yes"), "still running");
    assert_contains(&cluster.aedile(2, "uninstall --yes"), "anna");
}

#[test]
fn rate_limiting_spares_probes_and_authenticated_clients() {
    let mut cluster = Cluster::new(aedile_state::Dialect::Base, 1);
    let (node, api) = crate::alerts::serve(&mut cluster, "anna", "");
    let get = async move |path: &'static str, token: Option<&'static str>| {
        let mut request = http::Request::get(path).header("host", "localhost");
        if let Some(token) = token {
            request = request.header("authorization", format!("Bearer {token}"));
        }
        let response = api.clone().call(request.body(String::new()).unwrap()).await;
        response.status().as_u16()
    };
    let (flood, spared) = cluster.within(node.machine, async move |_| {
        let mut flood = Vec::new();
        for _ in 0..1100 {
            flood.push(get("/nothing", None).await);
        }
        let token = Some(aedile_tests_admin::TOKEN);
        (
            flood,
            [get("/livez", None).await, get("/metrics", token).await],
        )
    });
    assert!(!flood[..1000].contains(&429));
    assert!(flood.contains(&429));
    assert_eq!(spared, [200, 200]);
}
