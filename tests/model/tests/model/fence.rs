//! Checks the fencing guarantees exhaustively in several small configurations.

use aedile_tests_model::explore::{exhaust, refute};
use aedile_tests_model::fence::{Action, FenceModel, Setup, name};
use stateright::{Model as _, Path};

#[test]
fn a_fenced_row_lands_while_its_term_stands() {
    let setup = Setup {
        terms: 3,
        rows: 2,
        ..Setup::default()
    };
    exhaust("terms", FenceModel::new(setup));
}

#[test]
fn a_row_is_in_the_log_once_however_often_it_was_sent() {
    let setup = Setup {
        terms: 2,
        rows: 2,
        lost: 1,
        ..Setup::default()
    };
    exhaust("a lost reply", FenceModel::new(setup.clone()));
    let twice = Setup {
        rows: 1,
        terms: 3,
        lost: 2,
        ..setup
    };
    exhaust("two lost replies", FenceModel::new(twice));
}

#[test]
fn snapshots_and_a_picomq_node_below_them_hurt_no_row_of_ours() {
    let setup = Setup {
        terms: 2,
        rows: 1,
        native_rows: 1,
        snapshots: 1,
        lost: 1,
        ..Setup::default()
    };
    exhaust("below a snapshot", FenceModel::new(setup.clone()));
    let more = Setup {
        native_rows: 2,
        lost: 0,
        ..setup
    };
    exhaust("twice below a snapshot", FenceModel::new(more));
}

#[test]
fn a_failover_that_forgot_stops_who_had_read_further() {
    let setup = Setup {
        terms: 2,
        rows: 1,
        lost: 1,
        failovers: 1,
        ..Setup::default()
    };
    exhaust("a failover", FenceModel::new(setup.clone()));
    let rows = Setup {
        rows: 2,
        lost: 0,
        ..setup.clone()
    };
    exhaust("a failover, more rows", FenceModel::new(rows));
    let snapshot = Setup {
        native_rows: 1,
        lost: 0,
        ..setup
    };
    exhaust("a failover beside PicoMQ", FenceModel::new(snapshot));
}

#[test]
fn a_late_original_whose_index_the_database_chooses_lands_at_most_once() {
    for (what, snapshots, failovers) in [("with a snapshot", 1, 0), ("with a failover", 0, 1)] {
        let setup = Setup {
            terms: 2,
            rows: 1,
            lost: 1,
            snapshots,
            failovers,
            contended: true,
            ..Setup::default()
        };
        exhaust(what, FenceModel::new(setup));
    }
}

/// Known limit: a PicoMQ node appends after rows that it read but a failover then lost. An
/// Aedile row follows, and a later term fills the gap.
#[test]
fn a_later_term_may_fill_the_hole_that_a_picomq_node_made_after_a_failover() {
    let setup = Setup {
        terms: 2,
        rows: 3,
        native_rows: 1,
        failovers: 1,
        unpromised: true,
        ..Setup::default()
    };
    // The steps are given, because a search to this depth takes minutes.
    let append = |node| {
        [
            Action::Send(node),
            Action::Insert(0),
            Action::Check(0),
            Action::Commit(0),
        ]
    };
    let steps = [
        &[Action::Acquire(0)][..],
        &append(0),
        &[Action::NativeLook],
        &append(0),
        &[Action::FailOver(1), Action::NativeAppend],
        &append(0),
        &[Action::Acquire(1)],
        &append(1),
    ]
    .concat();
    let model = FenceModel::new(setup);
    let path = Path::from_actions(&model, model.init_states().remove(0), &steps);
    let is_ordered = model.property(name::ORDER).condition;
    assert!(!is_ordered(
        &model,
        path.expect("possible steps").last_state()
    ));
}

/// Known limit: between two polls by one node, a failover loses a snapshot and rows, and
/// other nodes write as many new rows and a snapshot at the same index. The node keeps its
/// stale view until a later snapshot contradicts it.
#[test]
fn snapshot_of_the_same_index_after_a_failover_is_indistinguishable() {
    let setup = Setup {
        terms: 1,
        rows: 1,
        native_rows: 1,
        snapshots: 2,
        failovers: 1,
        ..Setup::default()
    };
    refute("the same index", name::VIEWS, FenceModel::new(setup));
}
