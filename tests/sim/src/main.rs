//! A campaign's worker process. It runs the seeds given as `FIRST END STEP` and writes the
//! results to standard output as JSON.

use aedile_tests_sim::campaign::share;

fn main() {
    let numbers = std::env::args().skip(1).map(|text| text.parse());
    let numbers: Result<Vec<u64>, _> = numbers.collect();
    let Ok([first, end, step]) = numbers.as_deref() else {
        eprintln!("usage: aedile-tests-sim FIRST END STEP");
        std::process::exit(2);
    };
    let ended = share(
        *first,
        *end,
        usize::try_from((*step).max(1)).unwrap_or(usize::MAX),
    );
    println!("{}", serde_json::to_string(&ended).expect("plain data"));
}
