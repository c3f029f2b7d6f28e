//! All engine tests that can share a process.

mod builtin;
mod contained;
mod crossing;
mod denied;
mod ends;
mod in_flight;
mod lies;
mod refused;
mod trial;

use aedile_tests_support::guests::guests;

/// The guest `name` is tested by the function `name`.
#[test]
fn every_guest_has_a_test() {
    let sources = [
        include_str!("contained.rs"),
        include_str!("crossing.rs"),
        include_str!("in_flight.rs"),
        include_str!("lies.rs"),
        include_str!("refused.rs"),
    ];
    let guests = guests();
    let tests: Vec<&str> = sources
        .iter()
        .flat_map(|source| source.split("#[tokio::test]\nasync fn ").skip(1))
        .filter_map(|rest| rest.split_once('('))
        .map(|(name, _)| name)
        .collect();
    let untested: Vec<&String> = guests
        .iter()
        .filter(|guest| !tests.contains(&guest.as_str()))
        .collect();
    assert!(untested.is_empty(), "guests without a test: {untested:?}");
    assert!(guests.len() >= 100, "{} guests", guests.len());
}
