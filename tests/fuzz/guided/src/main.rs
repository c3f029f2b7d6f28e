//! Runs libFuzzer on the target named by `AEDILE_FUZZ`. `tests/fuzz/run` calls this
//! program, setting `AEDILE_FUZZ_UNPACK` to write the initial inputs to a directory, or
//! `AEDILE_FUZZ_PACK` to add a directory's inputs to the corpus.
#![no_main]

use std::path::PathBuf;
use std::sync::LazyLock;

use aedile_tests_fuzz::{Target, corpus, target};

static TARGET: LazyLock<&Target> = LazyLock::new(|| {
    let name = std::env::var("AEDILE_FUZZ").expect("AEDILE_FUZZ names a target");
    target(&name)
});

fn folder(variable: &str) -> Option<PathBuf> {
    std::env::var_os(variable).map(PathBuf::from)
}

fn begin() {
    if let Some(folder) = folder("AEDILE_FUZZ_UNPACK") {
        let inputs = corpus::kept(&TARGET).into_iter().chain((TARGET.seeds)());
        for (at, input) in inputs.enumerate() {
            std::fs::write(folder.join(format!("begin-{at}")), input).expect("a file");
        }
        std::process::exit(0);
    }
    if let Some(folder) = folder("AEDILE_FUZZ_PACK") {
        let files = std::fs::read_dir(folder).expect("a folder");
        let inputs = files.map(|file| std::fs::read(file.expect("a file").path()).expect("bytes"));
        let seeds = (TARGET.seeds)();
        corpus::add(&TARGET, inputs.filter(|input| !seeds.contains(input)));
        std::process::exit(0);
    }
}

libfuzzer_sys::fuzz_target!(init: begin(), |input: &[u8]| (TARGET.run)(input));
