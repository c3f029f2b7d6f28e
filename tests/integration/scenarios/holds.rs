//! Holds and the undelete window, as the commands report them.

use aedile_state::Dialect::{Base, Kafka, Retention};
use aedile_storage::object_key;
use aedile_tests_sim::plan::Plan;
use aedile_tests_support::picomq::assert_contains;
use serde_json::json;

use crate::cluster::{Cluster, STREAM, ids, plan, secs};

#[test]
fn commands_report_a_held_object_until_it_is_released() {
    let mut cluster = Cluster::new(Base, 24);
    cluster.mark(4..24);
    cluster.aedile(5, "hold add 11 --who ann --reason OPS-7");
    let plan = cluster.json(0, "plan");
    let totals = &plan["totals"];
    assert_eq!(
        [
            &plan["held"][0]["id"],
            &totals["deletes"],
            &totals["refused"]
        ],
        [11, 19, 0]
    );

    let node = cluster.leading("first", "");
    cluster.wait_for_marks(&[11]);
    cluster.prints("status", "held 1 mark;");
    cluster.terminate(&node);
    // It counts neither as a failure nor as remaining work.
    let pass = cluster.json(0, "run --until-idle");
    assert_eq!(
        json!([pass["outcome"], pass["totals"]["held"]]),
        json!(["idle", 1])
    );
    for run in cluster.json(0, "runs --all")["runs"].as_array().unwrap() {
        assert!(!run["summary"].as_str().unwrap().contains("left"), "{run}");
    }
    assert_contains(
        &cluster.json(0, "explain 11")["held"].to_string(),
        "held by ann: OPS-7",
    );
    assert_eq!(cluster.stored_below(24), [0, 1, 2, 3, 11]);

    for mistake in [
        "rm 12",
        "add 999",
        "add 11 --until 2001-01-01T00:00:00Z",
        "add strem:0",
    ] {
        cluster.aedile(2, &format!("hold {mistake}"));
    }
    assert_contains(&cluster.aedile(0, "hold list"), "OPS-7");
    assert_contains(
        &cluster.aedile(0, "hold rm 11"),
        "ann no longer holds object 11 (\"OPS-7\")",
    );
    assert_contains(&cluster.aedile(0, "hold list"), "nothing is held");
    cluster.aedile(0, "run --until-idle");
    assert_eq!(
        (cluster.marks(), cluster.stored_below(24)),
        (vec![], vec![0, 1, 2, 3])
    );
}

#[test]
fn a_hold_fails_if_picomq_could_delete_the_data_but_is_recorded() {
    for dialect in [Base, Kafka, Retention] {
        let mut cluster = Cluster::new(dialect, 3);
        let (deleted, objects) = cluster.commit(1);
        cluster.delete(deleted);
        let reserved = cluster.reserve();
        // It would expire the reservation.
        let picomq = cluster.picomq();
        cluster.crash(picomq);
        let exposed = [
            "0".to_owned(),
            objects[0].to_string(),
            reserved.to_string(),
            format!("stream:{STREAM}"),
            format!("stream:{deleted}"),
        ];
        for target in &exposed {
            let added = cluster.json(5, &format!("hold add {target}"));
            assert_eq!(added["outcome"], "unenforceable", "{dialect} {target}");
        }
        let listed = cluster.json(0, "hold list");
        assert_eq!(listed["holds"].as_array().unwrap().len(), exposed.len());
    }
}

#[test]
fn a_hold_on_what_picomq_never_deletes_succeeds() {
    let mut cluster = Cluster::new(Base, 3);
    let orphan = cluster.abandon(STREAM, 3..4);
    let (stream, parts) = cluster.commit(2);
    cluster.link(stream, &parts);
    let (deleted, objects) = cluster.commit(1);
    cluster.delete(deleted);
    cluster.clean(&objects);
    for target in [
        orphan.to_string(),
        parts[0].to_string(),
        format!("stream:{deleted}"),
    ] {
        let added = cluster.json(0, &format!("hold add {target}"));
        assert_eq!(added["outcome"], "held", "{target}");
        assert!(added["warning"].is_null(), "{added}");
    }
}

#[test]
fn a_hold_succeeds_in_a_bucket_that_is_known_to_keep_versions() {
    let versioned = Plan {
        jobs: true,
        ..plan(Retention)
    };
    let mut cluster = Cluster::with(versioned, 3);
    assert_eq!(cluster.json(0, "hold add stream:0")["outcome"], "held");
    cluster.variables.remove("AEDILE_STORAGE");
    assert_contains(&cluster.aedile(5, "hold add stream:0"), "`storage`");
}

#[test]
fn a_hold_succeeds_only_once_picomq_has_noticed_a_takeover() {
    const PICOMQ_RENEWAL_MS: i64 = 2500;
    let stock = Plan {
        stock: true,
        ..plan(Base)
    };
    let mut cluster = Cluster::with(stock, 3);
    cluster.leading("anna", "--take-over");
    cluster.aedile(0, "hold add 0");
    let first = cluster.now().0;
    cluster.aedile(0, "hold add 1");
    assert!(cluster.now().0 - first < PICOMQ_RENEWAL_MS);
    let history = cluster.json(0, "lease history");
    let began = history["terms"][0]["began"].as_i64().unwrap();
    assert!(first - began > PICOMQ_RENEWAL_MS, "{first}: {history}");
}

#[test]
fn stream_hold_protects_all_its_objects() {
    let mut cluster = Cluster::new(Base, 8);
    let (other, _) = cluster.commit(8);
    cluster.mark(4..8);
    cluster.destroy(other, &ids(12..16));
    // Without its footer, this object could belong to any stream.
    cluster.alter(&object_key(15), |bytes| bytes.truncate(bytes.len() - 1));
    cluster.aedile(5, "hold add stream:0 --until 1h");
    cluster.leading("anna", "");
    cluster.wait_for_marks(&[4, 5, 6, 7, 15]);
    cluster.prints("explain 4", "it contains data from stream 0");
    assert_eq!(
        cluster.stored_below(16),
        (0..12).chain([15]).collect::<Vec<_>>()
    );
    cluster.aedile(0, "hold rm stream:0");
    cluster.drain();
}

#[test]
fn explain_predicts_the_end_of_the_undelete_window() {
    let mut cluster = Cluster::with(
        Plan {
            min_age: secs(100),
            ..plan(Base)
        },
        4,
    );
    cluster.leading("anna", "--min-age 100s");
    cluster.mark([3]);
    cluster.advance(secs(60));
    let answer = cluster.json(0, "explain 3")["answer"].take();
    let (_, left) = answer
        .as_str()
        .unwrap()
        .split_once("(--min-age), in about ")
        .unwrap();
    let left = secs(left.strip_suffix('s').unwrap().parse().unwrap());
    let took = cluster.drain();
    assert!(
        left <= took && took <= left + secs(15),
        "{left:?}, but {took:?}"
    );
}
