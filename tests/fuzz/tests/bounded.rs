//! Runs each target on its corpus, its seeds and a bounded number of mutations of both.
//! Every run uses the same inputs.

use std::panic::{RefUnwindSafe, catch_unwind};

use aedile_tests_fuzz::mutate::Mutator;
use aedile_tests_fuzz::{TARGETS, corpus, target};

/// Reads the multiplier for the number of inputs from `AEDILE_FUZZ_SCALE`.
fn scale() -> usize {
    let given = std::env::var("AEDILE_FUZZ_SCALE").ok();
    given.map_or(1, |text| {
        text.parse().expect("AEDILE_FUZZ_SCALE is a number")
    })
}

/// Calls `run` on an input. If it panics, prints how to add the input to the corpus.
fn run_reporting(name: &str, input: &[u8], run: impl Fn(&[u8]) + RefUnwindSafe) {
    if let Err(panic) = catch_unwind(|| run(input)) {
        let line = corpus::line(input);
        eprintln!("\nto keep this input, add to tests/fuzz/corpus/{name}.txt:\n{line}\n");
        std::panic::resume_unwind(panic);
    }
}

fn holds(name: &str) {
    let target = target(name);
    let kept = corpus::kept(target);
    let seeds = (target.seeds)();
    assert!(!seeds.is_empty());
    let from = [kept, seeds].concat();
    for input in &from {
        run_reporting(name, input, target.run);
    }
    let mut mutator = Mutator::new(7);
    for _ in 0..target.inputs * scale() {
        run_reporting(name, &mutator.input(&from, target.longest), target.run);
    }
}

macro_rules! each {
    ($($name:ident)*) => {
        $(#[test]
        fn $name() {
            holds(stringify!($name));
        })*

        #[test]
        fn every_target_is_tested() {
            let names: Vec<_> = TARGETS.iter().map(|target| target.name).collect();
            assert_eq!(names, [$(stringify!($name)),*]);
        }
    };
}

each!(row snapshot dialect apply control config schedule uri composite archive module);
