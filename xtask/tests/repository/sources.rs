//! The size of source files.

use xtask::{files, text};

/// The most lines of a source file.
const MOST: usize = 700;

/// Where a branch is drawn at random, no seed of the simulation repeats.
#[test]
fn every_select_of_the_host_has_an_order() {
    let crates = files("host").into_iter();
    let mut looked = 0;
    for path in crates.filter(|path| path.ends_with(".rs") && !path.starts_with("host/cli/")) {
        let text = text(&path);
        for (at, _) in text.match_indices("select! {") {
            let rest = text[at..].trim_start_matches("select! {").trim_start();
            assert!(
                rest.starts_with("biased;"),
                "{path}: a `select!` without `biased;`; put first what must not wait, and last \
                 what may be ready for ever"
            );
            looked += 1;
        }
    }
    assert!(looked > 20, "only {looked} were found");
}

/// Tokio wakes whoever waits for a value in an order drawn at random.
#[test]
fn the_host_watches_values_in_order() {
    for path in files("host")
        .into_iter()
        .filter(|path| path.ends_with(".rs"))
    {
        let text = text(&path);
        let other = text.contains("tokio::sync::watch")
            || text.split("use tokio::sync::{").skip(1).any(|list| {
                list.split('}')
                    .next()
                    .is_some_and(|list| list.contains("watch"))
            });
        assert!(
            !other || path == "host/clock/src/watch.rs",
            "{path}: use aedile_clock::watch"
        );
    }
}

#[test]
fn no_source_file_is_longer_than_a_reader_can_hold() {
    let sources: Vec<_> = ["host", "plugins", "sdk/rust", "examples", "tests"]
        .into_iter()
        .flat_map(files)
        .filter(|path| path.ends_with(".rs"))
        .collect();
    assert!(
        sources.len() > 30,
        "only {} files were found",
        sources.len()
    );
    let long: Vec<_> = sources
        .iter()
        .map(|path| (path, text(path).lines().count()))
        .filter(|(_, lines)| *lines > MOST)
        .collect();
    assert!(
        long.is_empty(),
        "files of more than {MOST} lines: {long:#?}"
    );
}
