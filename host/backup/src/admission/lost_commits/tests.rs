use aedile_control::failover::lost_commits::WAIT_REASON;
use aedile_control::{LossRecord, ModuleRef, mark_edit};

use super::*;

fn applied(state: &State, commands: &[Command]) -> State {
    let mut state = state.clone();
    for command in commands {
        state.apply(command).expect("a key write");
    }
    state
}

/// Adds a revision for each word: an action, `wait` or `automatic`, with an optional `:VERSION`.
fn revised(state: &State, words: &str, at_ms: i64) -> State {
    words.split_whitespace().fold(state.clone(), |state, word| {
        let mut record = match control::latest(&state, "job") {
            Some(latest) => latest.expect("readable").record,
            None => Record::new(Action::Deploy, ModuleRef::Embedded, String::new()),
        };
        let (verb, version) = word.split_once(':').unwrap_or((word, ""));
        record = match verb {
            "wait" => record.by(Action::Disable, "aedile@node", WAIT_REASON),
            "automatic" => record.by(Action::Rollback, "aedile@node", "it traps"),
            _ => {
                let action = serde_json::from_value(verb.into()).expect("an action");
                record.by(action, "aedile@host", "")
            }
        };
        record.version.push_str(version);
        record.at_ms = at_ms;
        record.removed = record.action == Action::Remove;
        record.spec.enabled =
            verb == "enable" || (record.spec.enabled && record.action != Action::Disable);
        let mut value = serde_json::json!(record);
        value["v"] = 1.into();
        let key = revision_key("job", control::latest_number(&state, "job") + 1);
        let value = value.to_string().into_bytes();
        applied(&state, &[Command::PutKv { key, value }])
    })
}

#[test]
fn a_plugin_waits_unless_the_loss_has_been_answered() {
    for (lost, since, waits) in [
        ("", "", false),
        ("", "set:2", false),
        ("automatic:2", "", false),
        ("rollback:2", "", true),
        ("disable", "", true),
        ("remove", "", true),
        ("wait", "", true),
        ("disable", "set:2", true),
        ("disable", "automatic:2", true),
        ("revoke:2", "deploy:3", true),
        ("revoke:2", "revoke:3", true),
        ("revoke:2", "revoke:2", false),
        ("deploy:2", "deploy:3", false),
        ("deploy:2 disable", "deploy:3", true),
        ("disable", "wait", false),
        ("disable", "wait enable", false),
        ("set:2", "remove", false),
    ] {
        let common = revised(&State::new(), "deploy:1", 1);
        let (former, current) = (revised(&common, lost, 2), revised(&common, since, 3));
        let found = consequences(&Former::new(&former, [], []), &current);
        assert_eq!(!found.waits.is_empty(), waits, "{lost}, then {since}");
    }
}

#[test]
fn later_edits_neither_hide_nor_feign_a_lost_one() {
    let edited = |state: &State, time| applied(state, &mark_edit(state, "job", time, 0));
    let former = edited(&State::new(), 1);
    assert!(lacks_decisions(&former, &State::new()));
    assert!(lacks_decisions(&former, &edited(&State::new(), 2)));
    let mut current = former.clone();
    for time in 2..20 {
        current = edited(&current, time);
        assert!(!lacks_decisions(&former, &current));
    }
    assert_eq!(current.kv_scan(EDITS, None).count(), EDITS_KEPT);
}

#[test]
fn a_request_is_lost_only_if_a_lost_row_queued_it() {
    let request = [control::run_now("job", "ann", 1, 1)];
    let queued = applied(&State::new(), &request);
    let lost = |former| consequences(&former, &State::new()).lost_requests.len();
    assert_eq!(lost(Former::new(&queued, request.clone(), [])), 0);
    assert_eq!(lost(Former::new(&queued, [], request)), 1);
}

#[test]
fn only_the_latest_losses_are_kept() {
    let state = (0..20).fold(State::new(), |state, at_ms| {
        let record = LossRecord {
            at_ms,
            ..LossRecord::default()
        };
        applied(&state, &record.store(&state, at_ms))
    });
    let times = LossRecord::all(&state)
        .into_iter()
        .map(|record| record.at_ms);
    assert_eq!(Vec::from_iter(times), Vec::from_iter(4..20));
}
