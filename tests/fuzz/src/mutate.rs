//! Deterministic input mutation: every run generates the same inputs.

/// A seeded generator of mutated inputs.
#[derive(Clone, Debug)]
pub struct Mutator(u64);

/// Boundary values that tend to expose decoder bugs.
const EDGES: [u64; 9] = [
    0,
    1,
    0x7f,
    0xff,
    0x7fff_ffff,
    0xffff_ffff,
    i64::MAX as u64,
    i64::MIN as u64,
    u64::MAX,
];

impl Mutator {
    /// Creates a mutator whose output is determined by `seed`.
    pub fn new(seed: u64) -> Self {
        Self(seed)
    }

    /// SplitMix64.
    fn next(&mut self) -> u64 {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mut z = self.0;
        z = (z ^ (z >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        z = (z ^ (z >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        z ^ (z >> 31)
    }

    fn below(&mut self, bound: usize) -> usize {
        (self.next() % bound.max(1) as u64) as usize
    }

    /// Returns `count` random bytes.
    pub fn bytes(&mut self, count: usize) -> Vec<u8> {
        (0..count).map(|_| self.next() as u8).collect()
    }

    /// Picks a short random range within the input.
    fn part(&mut self, of: &[u8]) -> std::ops::Range<usize> {
        let start = self.below(of.len() + 1);
        let most = (of.len() - start).min(32);
        start..start + self.below(most + 1)
    }

    /// Mutates one of the inputs in `from`, possibly splicing in parts of the others.
    pub fn input(&mut self, from: &[Vec<u8>], longest: usize) -> Vec<u8> {
        let at = self.below(from.len());
        let mut input = from.get(at).cloned().unwrap_or_default();
        for _ in 0..=self.below(4) {
            self.change(&mut input, from);
        }
        input.truncate(longest);
        input
    }

    fn change(&mut self, input: &mut Vec<u8>, from: &[Vec<u8>]) {
        let part = self.part(input);
        let at = part.start;
        match self.below(8) {
            0 | 1 => {
                if let Some(byte) = input.get_mut(at) {
                    *byte ^= 1 << self.below(8);
                }
            }
            2 => {
                let byte = self.next() as u8;
                if let Some(known) = input.get_mut(at) {
                    *known = byte;
                }
            }
            3 => {
                let edge = EDGES[self.below(EDGES.len())].to_le_bytes();
                let length = [1, 4, 8][self.below(3)];
                for (known, new) in input[at..].iter_mut().zip(&edge[..length]) {
                    *known = *new;
                }
            }
            4 => drop(input.drain(part)),
            5 => {
                let copy = input[part].to_vec();
                input.splice(at..at, copy);
            }
            6 => {
                let count = 1 + self.below(4);
                let new = self.bytes(count);
                input.splice(at..at, new);
            }
            _ => {
                let other = &from[self.below(from.len())];
                let other = &other[self.part(other)];
                input.splice(part, other.iter().copied());
            }
        }
    }
}
