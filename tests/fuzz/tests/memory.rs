//! Checks that a decoder's memory use is bounded by the size of its input, not by the
//! lengths that the input declares.

use aedile_state::State;
use aedile_state::codec::{decode_batch, decode_command};
use aedile_tests_fuzz::mutate::Mutator;
use aedile_tests_fuzz::target;

/// The memory limit: far more than a few kilobytes of input need, and far less than a
/// declared length of 2^32 would allocate.
const MOST: usize = 64 << 20;

/// Returns the peak virtual memory size of this process, in bytes.
fn peak() -> usize {
    let status = std::fs::read_to_string("/proc/self/status").expect("Linux's own file");
    let line = status.lines().find_map(|line| line.strip_prefix("VmPeak:"));
    let kibibytes = line
        .expect("a line about it")
        .trim()
        .trim_end_matches(" kB");
    kibibytes.parse::<usize>().expect("a number") << 10
}

type Decoder = fn(&[u8]);

/// This must be the only test in its binary, because it measures the whole process.
#[test]
fn a_declared_length_takes_no_memory() {
    let decoders: [(&str, Decoder); 3] = [
        ("dialect", target("dialect").run),
        ("row", |input| {
            let _ = (decode_batch(input), decode_command(input));
        }),
        ("snapshot", |input| drop(State::decode_snapshot(input))),
    ];
    for (name, decode) in decoders {
        let seeds = (target(name).seeds)();
        let mut mutator = Mutator::new(11);
        let mut inputs: Vec<Vec<u8>> = Vec::new();
        for _ in 0..2000 {
            inputs.push(mutator.input(&seeds, 4096));
        }
        // Write the largest possible count at each offset in turn.
        let longest = seeds.iter().max_by_key(|seed| seed.len());
        let longest = longest.expect("a seed");
        for at in 1..longest.len() {
            let mut input = longest.clone();
            let end = (at + 8).min(input.len());
            input[at..end].fill(0xff);
            input[end - 1] = 0;
            inputs.push(input);
        }
        let before = peak();
        inputs.iter().for_each(|input| decode(input));
        let more = peak() - before;
        assert!(more <= MOST, "{name}: {} MiB more", more >> 20);
    }
}
