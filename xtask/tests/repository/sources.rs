//! Source lints: file length and determinism.

use xtask::{files, text};

/// Maximum number of lines in a source file.
const MOST: usize = 700;

/// An unbiased `select!` picks a random branch, which makes simulation seeds unrepeatable.
#[test]
fn every_select_in_the_host_is_biased() {
    let crates = files("host").into_iter();
    let mut looked = 0;
    for path in crates.filter(|path| path.ends_with(".rs") && !path.starts_with("host/cli/")) {
        let text = text(&path);
        for (at, _) in text.match_indices("select! {") {
            let rest = text[at..].trim_start_matches("select! {").trim_start();
            assert!(
                rest.starts_with("biased;"),
                "{path}: a `select!` without `biased;`; put urgent branches first, and \
                 branches that may always be ready last"
            );
            looked += 1;
        }
    }
    assert!(looked > 20, "only {looked} were found");
}

/// Tokio's watch channel wakes its receivers in random order.
#[test]
fn the_host_uses_the_deterministic_watch_channel() {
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
fn source_files_are_within_the_line_limit() {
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
