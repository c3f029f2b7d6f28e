//! Checks the codec, `apply` and snapshots against every capture.

use std::path::Path;

use aedile_state::Dialect;
use aedile_tests_support::conformance::captures::{captures, directory};
use aedile_tests_support::conformance::check_all;
use aedile_tests_support::conformance::report::Report;

/// The repository's captures must cover every format. A directory set by `AEDILE_FIXTURES`
/// must cover at least one, and the missing ones are reported.
#[test]
fn all_captures_conform() {
    let (directory, own) = directory();
    if !own {
        conforms(&directory, dialect());
        return;
    }
    let absent = conforms(&directory, Dialect::Base).absent();
    assert!(absent.is_empty(), "the tree has no {absent:?}");
    for dialect in [Dialect::Kafka, Dialect::Proposer, Dialect::Retention] {
        let report = conforms(&directory.join("dialects").join(dialect.name()), dialect);
        assert_eq!((report.sequences, report.databases), (16, 2), "{dialect}");
    }
}

/// The dialect of the captures in `AEDILE_FIXTURES`.
pub(crate) fn dialect() -> Dialect {
    std::env::var("AEDILE_DIALECT")
        .map(|name| name.parse().expect("AEDILE_DIALECT"))
        .unwrap_or_default()
}

fn conforms(directory: &Path, dialect: Dialect) -> Report {
    let captures = captures(directory);
    let mut report = Report::default();
    report.dialect = dialect;
    check_all(&captures, &mut report);

    println!("\n{} captures in {}", captures.len(), directory.display());
    println!("{report}");
    for failure in &report.failures {
        println!("{failure}");
    }
    assert!(
        report.failures.is_empty(),
        "{} failures, listed above",
        report.failures.len()
    );
    assert!(
        report.checked() > 0,
        "nothing to check in {}",
        directory.display()
    );
    report
}
