//! A standalone node leads only with the cluster's own database and store.

use aedile_control::Role;
use aedile_state::Command;
use aedile_state::Dialect::Base;
use aedile_tests_sim::plan::Fault;
use aedile_tests_sim::script::{Files, Site};
use aedile_tests_sim::world::Server;
use aedile_tests_support::guests::modules::Module;

use crate::cluster::{Cluster, Process, plan, secs};

const ID_FILE: &str = "aedile/cluster/id";
const ID_KEY: &str = "aedile/store-id";

/// A cluster without a module, which writes nothing by itself.
fn bare() -> (Cluster, Process) {
    let mut cluster = Cluster::stopped(plan(Base));
    cluster.use_database(Site::First);
    let anna = cluster.leading("anna", "--standalone");
    cluster.advance(secs(5));
    (cluster, anna)
}

/// The same with a job that runs on demand. Everything has been backed up.
fn quiet() -> (Cluster, Process) {
    let (mut cluster, anna) = bare();
    let job = Module::noter("job", "1.0.0", "note", "1");
    let (path, grants) = (cluster.module(&job), job.grants.join(","));
    cluster.aedile(
        0,
        &format!("plugin deploy {path} --grant {grants} --on-demand --wait"),
    );
    cluster.advance(secs(40));
    (cluster, anna)
}

fn change_and_back_up(cluster: &mut Cluster) {
    cluster.aedile(0, "plugin disable job");
    cluster.aedile(0, "backup now");
}

/// Leaves the database and the store as release 0.1.3 does.
fn remove_id(cluster: &mut Cluster) {
    cluster.propose(vec![Command::DeleteKv {
        key: ID_KEY.to_owned(),
    }]);
    for key in cluster.keys("aedile/cluster/") {
        cluster.lose(&key);
    }
}

#[track_caller]
fn assert_never_leads(cluster: &mut Cluster, node: &Process) {
    cluster.advance(secs(150));
    let status = cluster.status(node.machine).unwrap();
    assert_eq!(
        (status.role, status.terms),
        (Role::Ineligible, 0),
        "{}",
        cluster.output(node)
    );
    assert!(status.store_suspect.is_some());
}

/// Asserts that a node and a pass are refused, and change nothing.
#[track_caller]
fn assert_refused(cluster: &mut Cluster) -> Process {
    let before = (cluster.last_row(), cluster.files());
    let node = cluster.node("refused", "");
    assert_never_leads(cluster, &node);
    cluster.aedile(5, "run --until-idle");
    assert!(before == (cluster.last_row(), cluster.files()));
    node
}

#[track_caller]
fn leads_within(cluster: &mut Cluster, name: &str, seconds: u64) -> Process {
    let node = cluster.node(name, "");
    cluster.advance(secs(seconds));
    let role = cluster.status(node.machine).unwrap().role;
    assert_eq!(role, Role::Holder, "{}", cluster.output(&node));
    node
}

#[test]
fn empty_store_at_the_same_address_is_refused_until_the_real_one_returns() {
    for (start, has_id) in [(quiet as fn() -> _, true), (quiet, false), (bare, false)] {
        let (mut cluster, anna) = start();
        cluster.terminate(&anna);
        if !has_id {
            remove_id(&mut cluster);
        }
        let real = cluster.files();
        cluster.load_files(&Files::default());
        let node = assert_refused(&mut cluster);
        cluster.load_files(&real);
        cluster.wait_for_role(&node, Role::Holder);
        assert!(cluster.has_key(ID_KEY) && cluster.object(ID_FILE).is_some());
    }
}

#[test]
fn another_clusters_store_cannot_be_used_or_confirmed() {
    for has_id in [true, false] {
        let (mut cluster, anna) = bare();
        cluster.terminate(&anna);
        if !has_id {
            remove_id(&mut cluster);
        }
        cluster.use_database(Site::Second);
        cluster.use_store(Site::Second);
        let other = cluster.leading("other", "--standalone");
        cluster.terminate(&other);
        cluster.use_store(Site::First);
        let before = (cluster.last_row(), cluster.files());
        assert_refused(&mut cluster);
        cluster.aedile(5, "store confirm");
        cluster.aedile(5, "backup now");
        assert!(before == (cluster.last_row(), cluster.files()));
    }
}

#[test]
fn empty_store_can_be_confirmed_only_without_running_nodes() {
    let (mut cluster, anna) = quiet();
    cluster.use_store(Site::Second);
    cluster.aedile(5, "store confirm");
    assert!(cluster.files() == Files::default());
    cluster.terminate(&anna);
    assert_eq!(cluster.json(0, "store confirm")["missing_modules"], 1);
    let node = leads_within(&mut cluster, "ben", 5);
    cluster.terminate(&node);
    cluster.use_store(Site::First);
    assert_refused(&mut cluster);
}

#[test]
fn moved_store_is_adopted_only_if_it_is_complete() {
    let (mut cluster, anna) = quiet();
    cluster.copy_store(Site::Third);
    change_and_back_up(&mut cluster);
    cluster.terminate(&anna);
    cluster.copy_store(Site::Second);
    cluster.use_store(Site::Third);
    assert_refused(&mut cluster);
    cluster.use_store(Site::Second);
    cluster.aedile(0, "check");
    let node = leads_within(&mut cluster, "anna", 5);
    cluster.aedile(0, "backup now");
    cluster.terminate(&node);
    cluster.use_store(Site::Third);
    assert!(cluster.json(0, "store confirm")["missing_backups"].as_u64() > Some(0));
}

#[test]
fn copy_of_the_store_does_not_serve_a_second_node() {
    let (mut cluster, anna) = quiet();
    cluster.copy_store(Site::Second);
    cluster.use_store(Site::Second);
    let node = assert_refused(&mut cluster);
    cluster.terminate(&anna);
    assert_never_leads(&mut cluster, &node);
}

#[test]
fn deleted_or_damaged_id_file_is_written_again() {
    let (mut cluster, anna) = quiet();
    let id = cluster.object(ID_FILE);
    cluster.lose(ID_FILE);
    cluster.until("the id is back", |cluster| cluster.object(ID_FILE) == id);
    cluster.alter(ID_FILE, |bytes| bytes.truncate(5));
    cluster.until("the id is repaired", |cluster| {
        cluster.object(ID_FILE) == id
    });
    assert_eq!(cluster.status(anna.machine).unwrap().terms, 1);
}

#[test]
fn store_that_is_down_or_denies_the_id_stops_no_job() {
    let (mut cluster, anna) = quiet();
    cluster.inject(Fault::Down(secs(300)));
    cluster.advance(secs(200));
    cluster.aedile(0, "plugin run job --wait");
    cluster.advance(secs(150));
    assert_eq!(cluster.status(anna.machine).unwrap().terms, 1);
    cluster.terminate(&anna);
    cluster.deny("aedile/cluster/", "AccessDenied");
    leads_within(&mut cluster, "anna", 5);
    change_and_back_up(&mut cluster);
}

#[test]
fn old_dump_runs_nothing_until_it_is_restored_or_kept() {
    for is_kept in [false, true] {
        let (mut cluster, anna) = quiet();
        let dump = cluster.dump();
        change_and_back_up(&mut cluster);
        cluster.terminate(&anna);
        cluster.load(&dump);
        let mut node = assert_refused(&mut cluster);
        if !is_kept {
            cluster.terminate(&node);
            cluster.aedile(0, "restore --yes");
            node = cluster.node("anna", "");
        }
        cluster.aedile(0, "store confirm");
        cluster.wait_for_role(&node, Role::Holder);
        assert_eq!(cluster.newest("job").unwrap().record.spec.enabled, is_kept);
        cluster.aedile(0, "backup now");
    }
}

#[test]
fn copy_waits_through_the_originals_restarts_and_outages() {
    let (mut cluster, mut anna) = quiet();
    // The record of a failed backup would be a change, which makes the copy outdated too.
    cluster.aedile(0, "plugin disable backup --wait");
    cluster.aedile(0, "backup now");
    cluster.copy_database(Site::Second);
    cluster.use_database(Site::Second);
    let (rows, backups) = (cluster.last_row(), cluster.keys("aedile/backup/"));
    let copy = cluster.node("anna", "");
    for command in ["backup now", "store confirm", "run --until-idle"] {
        cluster.aedile(5, command);
    }
    cluster.use_database(Site::First);
    cluster.terminate(&anna);
    cluster.advance(secs(10));
    anna = leads_within(&mut cluster, "anna", 5);
    cluster.crash(anna.machine);
    anna = leads_within(&mut cluster, "ben", 20);
    for fault in [
        Fault::Down(secs(140)),
        Fault::Cut(anna.machine, Server::Database, secs(140)),
    ] {
        cluster.inject(fault);
        assert_never_leads(&mut cluster, &copy);
        cluster.advance(secs(60));
    }
    cluster.use_database(Site::Second);
    assert_eq!(
        (cluster.last_row(), cluster.keys("aedile/backup/")),
        (rows, backups)
    );
    cluster.terminate(&anna);
    cluster.wait_for_role(&copy, Role::Holder);
}

#[test]
fn copy_under_the_originals_address_is_known_by_its_lease() {
    let (mut cluster, _) = quiet();
    cluster.copy_database(Site::Second);
    cluster.advance(secs(100));
    cluster.use_database(Site::Second);
    cluster.address = Some(Site::First);
    let copy = cluster.node("copy", "");
    assert_never_leads(&mut cluster, &copy);
}

#[test]
fn copy_that_took_over_from_an_isolated_original_yields_to_it() {
    let (mut cluster, anna) = quiet();
    cluster.copy_database(Site::Second);
    cluster.use_database(Site::Second);
    cluster.inject(Fault::Cut(anna.machine, Server::Bucket, secs(150)));
    let copy = cluster.leading("copy", "");
    cluster.wait_for_role(&copy, Role::Ineligible);
    let status = cluster.status(anna.machine).unwrap();
    assert_eq!((status.role, status.terms), (Role::Holder, 1));
}

#[test]
fn second_address_of_the_database_is_not_a_copy() {
    let (mut cluster, anna) = quiet();
    cluster.address = Some(Site::Second);
    let ben = cluster.node("ben", "");
    change_and_back_up(&mut cluster);
    cluster.aedile(0, "store confirm");
    cluster.advance(secs(10));
    cluster.crash(anna.machine);
    cluster.advance(secs(20));
    assert_eq!(cluster.status(ben.machine).unwrap().role, Role::Holder);
}

#[test]
fn moved_database_waits_only_after_a_crash() {
    let (mut cluster, anna) = quiet();
    let ben = cluster.node("ben", "");
    cluster.stop(anna.machine);
    cluster.terminate(&ben);
    cluster.wait_for_exit(&anna, 0);
    cluster.copy_database(Site::Second);
    cluster.use_database(Site::Second);
    let node = leads_within(&mut cluster, "anna", 5);
    cluster.crash(node.machine);
    cluster.copy_database(Site::Third);
    cluster.use_database(Site::Third);
    leads_within(&mut cluster, "anna", 100);
}

#[test]
fn former_database_does_not_displace_its_confirmed_successor() {
    let (mut cluster, anna) = quiet();
    cluster.use_database(Site::Second);
    cluster.aedile(0, "restore --yes");
    cluster.aedile(5, "store confirm");
    cluster.crash(anna.machine);
    cluster.aedile(0, "store confirm");
    cluster.use_database(Site::First);
    assert_refused(&mut cluster);
    cluster.aedile(5, "backup now");
    cluster.use_database(Site::Second);
    leads_within(&mut cluster, "anna", 5);
    cluster.aedile(0, "backup now");
}

#[test]
fn pending_restore_writes_no_id() {
    let (mut cluster, anna) = quiet();
    cluster.terminate(&anna);
    remove_id(&mut cluster);
    cluster.use_database(Site::Second);
    cluster.aedile(0, "restore --yes");
    let files = cluster.files();
    let node = leads_within(&mut cluster, "anna", 60);
    cluster.terminate(&node);
    assert!(files == cluster.files());
}

#[test]
fn store_without_an_id_is_not_replayed_at_every_look() {
    let reads_of_busy_minutes = |prefix| {
        let (mut cluster, _) = quiet();
        cluster.deny(prefix, "AccessDenied");
        cluster.advance(secs(600));
        let before = cluster.archive_reads();
        for round in 0..12 {
            cluster.put("busy", &round.to_string());
            cluster.advance(secs(30));
        }
        cluster.archive_reads() - before
    };
    assert!(reads_of_busy_minutes("aedile/cluster/") <= 2 * reads_of_busy_minutes("unused/"));
}

#[test]
fn earlier_copy_at_the_same_address_stays_refused_through_restarts() {
    for has_id in [true, false] {
        let (mut cluster, anna) = quiet();
        let early = cluster.files();
        change_and_back_up(&mut cluster);
        cluster.advance(secs(100));
        cluster.terminate(&anna);
        cluster.load_files(&early);
        if !has_id {
            remove_id(&mut cluster);
        }
        for _ in 0..2 {
            let node = cluster.node("anna", "");
            assert_never_leads(&mut cluster, &node);
            cluster.terminate(&node);
        }
        cluster.aedile(0, "store confirm");
        leads_within(&mut cluster, "anna", 5);
    }
}

#[test]
fn store_gets_its_first_id_after_a_crash_during_a_backup() {
    let (mut cluster, anna) = quiet();
    cluster.crash(anna.machine);
    let last_backup = cluster.keys("aedile/backup/").pop().unwrap();
    cluster.lose(&last_backup);
    remove_id(&mut cluster);
    cluster.leading("anna", "");
    cluster.until("the store has its id", |cluster| cluster.has_key(ID_KEY));
}

#[test]
fn deleted_presence_file_refuses_no_later_node() {
    let (mut cluster, anna) = quiet();
    cluster.advance(secs(150));
    cluster.terminate(&anna);
    cluster.lose("aedile/cluster/presence");
    for name in ["ben", "cleo"] {
        let node = leads_within(&mut cluster, name, 5);
        cluster.terminate(&node);
    }
}

#[test]
fn former_primary_at_the_same_address_is_known_by_the_change_of_leader() {
    let (mut cluster, anna) = quiet();
    cluster.copy_database(Site::Second);
    cluster.terminate(&anna);
    leads_within(&mut cluster, "ben", 5);
    cluster.use_database(Site::Second);
    cluster.address = Some(Site::First);
    let former = cluster.node("anna", "");
    assert_never_leads(&mut cluster, &former);
}

#[test]
fn dump_from_before_a_confirmation_is_restored_right_after_a_crash() {
    let (mut cluster, anna) = quiet();
    cluster.terminate(&anna);
    let dump = cluster.dump();
    cluster.aedile(0, "store confirm");
    let anna = cluster.leading("anna", "");
    change_and_back_up(&mut cluster);
    cluster.crash(anna.machine);
    cluster.load(&dump);
    cluster.aedile(0, "restore --yes");
    assert!(!cluster.newest("job").unwrap().record.spec.enabled);
}

#[test]
fn copy_cannot_be_confirmed_just_after_an_outage_of_the_store() {
    let (mut cluster, anna) = quiet();
    cluster.copy_database(Site::Second);
    cluster.use_database(Site::Second);
    cluster.inject(Fault::Cut(anna.machine, Server::Bucket, secs(100)));
    cluster.advance(secs(100));
    cluster.aedile(5, "store confirm");
}
