//! A campaign's worker process. It runs the seeds given as `SUITE FIRST END STEP` and writes the
//! results to standard output as JSON.

use aedile_tests_sim::campaign::{Suite, share};

fn main() {
    let name = std::env::args().nth(1).unwrap_or_default();
    let suite = Suite::ALL.into_iter().find(|suite| suite.name() == name);
    let numbers = std::env::args().skip(2).map(|text| text.parse());
    let numbers: Result<Vec<u64>, _> = numbers.collect();
    let (Some(suite), Ok([first, end, step])) = (suite, numbers.as_deref()) else {
        eprintln!("usage: aedile-tests-sim SUITE FIRST END STEP");
        std::process::exit(2);
    };
    let ended = share(
        suite,
        *first,
        *end,
        usize::try_from((*step).max(1)).unwrap_or(usize::MAX),
    );
    println!("{}", serde_json::to_string(&ended).expect("plain data"));
}
