//! Runs the model checker, either exhaustively or until it finds an expected
//! counterexample.

use std::collections::BTreeSet;
use std::fmt::{Debug, Write as _};
use std::hash::Hash;

use stateright::{Checker as _, HasDiscoveries, Model};

/// Explores every state and returns the number of states. Every safety property must hold,
/// and every reachability property must have an example.
///
/// # Panics
/// If the search is incomplete or a property fails.
pub fn exhaust<M>(what: &str, model: M) -> usize
where
    M: Model + Send + Sync + 'static,
    M::State: Clone + Debug + Hash + PartialEq + Send + Sync + 'static,
    M::Action: Clone + Debug + PartialEq,
{
    let checker = model.checker().spawn_dfs().join();
    for (name, path) in checker.discoveries() {
        let failed = checker.discovery_classification(name).to_string() == "counterexample";
        assert!(
            !failed,
            "{what}: not so: {name}\n{}\n{:#?}",
            describe(&path.clone().into_actions()),
            path.last_state()
        );
    }
    checker.assert_properties();
    assert!(checker.is_done(), "{what}: not every state was looked at");
    let states = checker.unique_state_count();
    println!(
        "{what}: {states} states, each looked at, depth {}",
        checker.max_depth()
    );
    states
}

/// Finds, prints and returns the shortest counterexample to `property`.
///
/// # Panics
/// If the property holds or does not exist.
pub fn refute<M>(what: &str, property: &'static str, model: M) -> Vec<M::Action>
where
    M: Model + Send + Sync + 'static,
    M::State: Clone + Debug + Hash + PartialEq + Send + Sync + 'static,
    M::Action: Clone + Debug + PartialEq,
{
    let wanted = HasDiscoveries::AllOf(BTreeSet::from([property]));
    let _ = model.property(property);
    let checker = model.checker().finish_when(wanted).spawn_bfs().join();
    let states = checker.unique_state_count();
    let path = checker.discovery(property);
    assert!(
        path.is_some(),
        "{what}: nothing broke \"{property}\" in {states} states"
    );
    let holds = checker.model().property(property).condition;
    // The checker's path may continue past the first violation.
    let steps = path.map(stateright::Path::into_vec).unwrap_or_default();
    let up_to = steps
        .iter()
        .take_while(|(state, _)| holds(checker.model(), state));
    let actions: Vec<_> = up_to.filter_map(|(_, action)| action.clone()).collect();
    println!(
        "{what} breaks \"{property}\" ({states} states):\n{}",
        describe(&actions)
    );
    actions
}

fn describe<A: Debug>(actions: &[A]) -> String {
    let mut describe = String::new();
    for (step, action) in actions.iter().enumerate() {
        let _ = writeln!(describe, "  {:>3}. {action:?}", step + 1);
    }
    describe
}
