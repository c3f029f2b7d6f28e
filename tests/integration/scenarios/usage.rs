//! `usage`, `plan` and `explain` agree, and the commands that they print reclaim what they promise.

use aedile_state::Dialect::Base;
use aedile_tests_sim::plan::Plan;
use aedile_tests_support::picomq::assert_contains;
use serde_json::{Value, json};

use crate::cluster::{Cluster, STREAM, plan, secs};

/// Objects 0 and 1 are trimmed, 2 is live, 3 parked, 4 destroyed and 5 orphaned.
fn wasteful() -> Cluster {
    let mut cluster = Cluster::new(Base, 5);
    cluster
        .variables
        .insert("AEDILE_ORPHAN_GRACE", "0s".to_owned());
    cluster.abandon(STREAM, 0..1);
    cluster.mark([3, 4]);
    let parked = json!({"version": 1, "reasons": ["denied"], "objects": [[3, 0, 0, 13]]});
    cluster.put("aedile/parked/chunk/00000000", &parked.to_string());
    cluster.trim(STREAM, 2);
    cluster
}

fn category(cluster: &mut Cluster, name: &str) -> Value {
    cluster.json(0, "usage")["categories"][name].take()
}

/// Runs the command that is printed for a category, and waits for the promised result.
#[track_caller]
fn reclaim(cluster: &mut Cluster, name: &str, expected: &str) {
    let before = category(cluster, name);
    assert_eq!(before["command"], expected, "{before}");
    let mut node = None;
    for step in expected.split(" && ") {
        let line = step.strip_prefix("aedile ").unwrap();
        match line
            .strip_prefix("run ")
            .filter(|flags| !flags.contains("--until-idle"))
        {
            Some(flags) => node = Some(cluster.node("a", flags)),
            None => drop(cluster.aedile(0, line)),
        }
    }
    let left = before["bytes"].as_u64().unwrap() - before["reclaimable_bytes"].as_u64().unwrap();
    cluster.until(expected, |cluster| category(cluster, name)["bytes"] == left);
    if let Some(node) = node {
        cluster.terminate(&node);
    }
}

#[test]
fn printed_commands_work_without_a_node() {
    let mut cluster = wasteful();
    reclaim(
        &mut cluster,
        "parked",
        "aedile parked retry --all && aedile run --until-idle --only cleaner,backup",
    );
    reclaim(
        &mut cluster,
        "live",
        "aedile run --until-idle --enable trimmed --only trimmed,cleaner,backup",
    );
    reclaim(&mut cluster, "orphaned", "aedile run --enable orphans");
    assert_eq!(cluster.stored_below(6), [2]);
}

#[test]
fn printed_command_enables_the_cleaner_and_takes_over() {
    let mut cluster = Cluster::with(
        Plan {
            stock: true,
            ..plan(Base)
        },
        2,
    );
    cluster.mark([1]);
    cluster.aedile(0, "plugin disable cleaner");
    let command =
        "aedile plugin enable cleaner && aedile run --until-idle --take-over --only cleaner,backup";
    reclaim(&mut cluster, "awaiting_deletion", command);
    assert_eq!(cluster.stored_below(2), [0]);
}

#[test]
fn printed_commands_work_with_a_running_node() {
    let mut cluster = wasteful();
    cluster.leading("a", "");
    cluster.wait_for_marks(&[3]);
    reclaim(&mut cluster, "live", "aedile plugin enable trimmed");
    reclaim(&mut cluster, "parked", "aedile parked retry --all");
    reclaim(&mut cluster, "orphaned", "aedile plugin enable orphans");
    cluster.abandon(STREAM, 0..1);
    reclaim(&mut cluster, "orphaned", "aedile plugin run orphans");
    cluster.until("only live data is left", |cluster| {
        cluster.stored_below(7) == [2]
    });
}

#[test]
fn every_command_says_that_the_breaker_blocks_an_orphan() {
    let mut cluster = Cluster::new(Base, 2);
    for _ in 0..3 {
        cluster.abandon(STREAM, 0..1);
    }
    cluster.leading(
        "a",
        "--enable orphans --orphan-grace 1m --orphan-breaker-count 1",
    );
    cluster.advance(secs(70));
    let approve = r#"plugin run orphans --input '{"approve": 3}'"#;
    for command in ["usage", "plan", "explain 2", "plugin run orphans --wait"] {
        assert_contains(&cluster.aedile(0, command), approve);
    }
    let kept = &cluster.json(0, "plan")["orphans"]["orphans"][0];
    assert_eq!(kept["reason"], "blocked by the circuit breaker");
    assert_eq!(cluster.stored_below(5).len(), 5);
    cluster.aedile(0, r#"plugin run orphans --wait --input {"approve":3}"#);
    assert_eq!(cluster.stored_below(5), [0, 1]);
}

#[test]
fn usage_and_explain_show_the_trash() {
    let mut cluster = Cluster::new(aedile_state::Dialect::Base, 3);
    let (stream, parts) = cluster.commit(2);
    cluster.link(stream, &parts);
    cluster.leading("anna", "");
    cluster.wait_until("it is recorded", |sim| !sim.record_files().is_empty());
    cluster.delete(stream);
    cluster.advance(std::time::Duration::from_secs(90));
    let notes = cluster.json(0, "usage")["notes"].to_string();
    assert!(notes.contains("the trash has 2 of"), "{notes}");
    cluster.prints(&format!("explain {}", parts[0].0), "trash");

    let file = cluster.record_files().remove(0);
    cluster.alter(&file, Vec::clear);
    let usage = cluster.json(0, "usage");
    assert_eq!(usage["categories"]["orphaned"]["reclaimable_bytes"], 0);
    assert!(usage["notes"].to_string().contains("unusable"), "{usage}");
    cluster.prints("check", "the record of composites is unusable");
}

#[test]
fn a_short_orphan_grace_keeps_trash_that_was_never_recorded() {
    let mut cluster = Cluster::new(Base, 3);
    let (stream, parts) = cluster.commit(2);
    let composite = cluster.link(stream, &parts);
    cluster.delete(stream);
    cluster.clean(&[composite]);
    let abandoned = cluster.abandon(STREAM, 0..1);
    cluster
        .variables
        .insert("AEDILE_ORPHAN_GRACE", "1m".to_owned());
    cluster.aedile(0, "run --until-idle");
    let pass = "run --until-idle --enable orphans";
    let explain = format!("explain {}", parts[0].0);
    assert_contains(&cluster.aedile(0, &explain), "the trash keeps it for 1day");
    cluster.aedile(0, pass);
    cluster.advance(secs(70));
    cluster.aedile(0, pass);
    assert_eq!(cluster.stored(&[abandoned]), []);
    assert_eq!(cluster.stored(&parts), parts);
    assert_contains(&cluster.aedile(0, &explain), "the trash keeps it until");
    assert_contains(
        &cluster.aedile(0, "usage"),
        "waits 1m, or 1d for a deleted stream;",
    );
    assert_contains(
        &cluster.aedile(0, "plan --enable orphans"),
        "it is in the trash",
    );

    cluster.variables.insert("AEDILE_MIN_AGE", "2h".to_owned());
    assert_contains(&cluster.aedile(0, &explain), "grace period of 2h");
    assert_contains(&cluster.aedile(0, "usage"), "waits 2h;");
    assert_contains(
        &cluster.aedile(0, "plan --enable orphans"),
        "of the 2h grace period",
    );

    cluster.variables.insert("AEDILE_MIN_AGE", "0s".to_owned());
    assert_contains(&cluster.aedile(0, &explain), "in its next sweep");
    cluster.aedile(0, pass);
    assert_eq!(cluster.stored(&parts), []);
}

#[test]
fn usage_follows_the_leaders_window_and_orphans_respect_the_trash() {
    let mut cluster = Cluster::new(aedile_state::Dialect::Base, 3);
    let (stream, parts) = cluster.commit(2);
    let composite = cluster.link(stream, &parts);
    let orphans = "run --until-idle --enable orphans --orphan-grace 0s --orphan-breaker-count 0";
    cluster.aedile(0, orphans);
    cluster.delete(stream);
    cluster.clean(&[composite]);
    let trash = |cluster: &mut Cluster| {
        let usage = cluster.json(0, "usage");
        assert_eq!(usage["categories"]["orphaned"]["reclaimable_bytes"], 0);
        let notes = usage["notes"].as_array().unwrap().iter();
        let mut notes = notes.map(ToString::to_string);
        notes
            .find(|note| note.contains("the trash has 2 of"))
            .unwrap()
    };
    cluster.aedile(0, orphans);
    assert_eq!(cluster.stored(&parts), parts);
    let day = trash(&mut cluster);
    cluster.aedile(0, "run --until-idle --min-age 3d");
    assert!(trash(&mut cluster) > day, "it expires later");
    cluster.advance(aedile_tests_sim::plan::TRASH);
    cluster.aedile(0, "run --until-idle --min-age 0s");
    assert_eq!(cluster.stored(&parts), []);
}

#[test]
fn a_hold_on_a_missing_object_is_reported_when_it_blocks_parts() {
    let mut cluster = Cluster::new(aedile_state::Dialect::Base, 3);
    let (stream, parts) = cluster.commit(2);
    let composite = cluster.link(stream, &parts);
    cluster.aedile(0, "run --until-idle");
    let missing = cluster.reserve();
    cluster.aedile(5, &format!("hold add {missing}"));
    cluster.trim(stream, 2);
    cluster.destroy_without_parts(stream, composite);
    let output = cluster.aedile(6, "run --until-idle");
    assert!(
        output.contains(&format!("held object {missing}")),
        "{output}"
    );
    assert_eq!(cluster.stored(&parts), parts);
    let blocked = "parts: leaked parts cannot be deleted";
    assert!(cluster.aedile(0, "status --json").contains(blocked));
    cluster.aedile(0, &format!("hold rm {missing}"));
    cluster.aedile(0, "run --until-idle");
    assert!(!cluster.aedile(0, "status --json").contains(blocked));
    assert_eq!(cluster.stored(&parts), []);
}

#[test]
fn explain_finds_a_stream_hold_on_a_marked_object_without_a_node() {
    let mut cluster = Cluster::new(aedile_state::Dialect::Base, 3);
    let (stream, objects) = cluster.commit(1);
    cluster.aedile(5, &format!("hold add stream:{stream}"));
    cluster.delete(stream);
    let output = cluster.aedile(0, &format!("explain {}", objects[0]));
    assert!(output.contains("protected by a hold"), "{output}");
}

#[test]
fn expired_trash_does_not_trip_the_breaker_in_usage() {
    let mut cluster = Cluster::new(Base, 3);
    let (stream, parts) = cluster.commit(2);
    cluster.link(stream, &parts);
    cluster.delete(stream);
    cluster.aedile(0, "run --until-idle --min-age 1m");
    cluster.advance(secs(90));
    let usage = cluster.json(0, "usage --orphan-breaker-count 0");
    let orphaned = &usage["categories"]["orphaned"];
    assert_eq!(orphaned["objects"], 2);
    assert_eq!(orphaned["reclaimable_bytes"], orphaned["bytes"]);
    assert_contains(&usage["notes"].to_string(), "leaked parts make up 2 of");
}

#[test]
fn a_printed_command_keeps_the_undelete_window() {
    let mut cluster = Cluster::new(Base, 2);
    cluster.mark([1]);
    let usage = cluster.json(0, "usage --min-age 7d");
    let command = usage["categories"]["awaiting_deletion"]["command"]
        .as_str()
        .unwrap();
    cluster.aedile(0, command.strip_prefix("aedile ").unwrap());
    assert_eq!(cluster.stored_below(2), [0, 1]);
}
