//! Runs the fuzz harness on its seeds and on a fixed sequence of mutations.

use std::{fs, path::Path};

use crate::harness::hcl;

const MUTATIONS: usize = 5_000;
const FRAGMENTS: [&str; 20] = [
    "\"", "${", "%{", "~}", "}", "{", "[", "]", "(", ")", "\n", "\r", "\\", "<<-EOT\n", "/*", ".*",
    "[*]", "é", "\u{1b}", "...",
];

/// A xorshift generator, so that every run tests the same inputs.
struct Random(u64);

impl Random {
    fn below(&mut self, limit: usize) -> usize {
        self.0 ^= self.0 << 13;
        self.0 ^= self.0 >> 7;
        self.0 ^= self.0 << 17;
        (self.0 % limit as u64) as usize
    }
}

fn seeds() -> Vec<Vec<u8>> {
    let directory = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../../fuzz/seeds/hcl");
    let entries = fs::read_dir(directory).unwrap();
    let mut seeds: Vec<_> = entries
        .map(|entry| fs::read(entry.unwrap().path()).unwrap())
        .collect();
    seeds.sort();
    seeds
}

#[test]
fn mutated_seeds_never_panic() {
    let seeds = seeds();
    let mut random = Random(0x5eed);
    let mut valid = seeds.iter().filter(|seed| hcl(seed)).count();
    for _ in 0..MUTATIONS {
        let mut input = seeds[random.below(seeds.len())].clone();
        for _ in 0..=random.below(3) {
            let start = random.below(input.len() + 1);
            let end = input.len().min(start + random.below(4));
            let other = &seeds[random.below(seeds.len())];
            let from = random.below(other.len());
            let inserted = match random.below(3) {
                0 => &[],
                1 => FRAGMENTS[random.below(FRAGMENTS.len())].as_bytes(),
                _ => &other[from..other.len().min(from + random.below(20))],
            };
            input.splice(start..end, inserted.iter().copied());
        }
        let outcome = std::panic::catch_unwind(|| hcl(&input));
        let shown = String::from_utf8_lossy(&input);
        valid += usize::from(outcome.unwrap_or_else(|_| panic!("input: {shown:?}")));
    }
    assert!(valid > MUTATIONS / 20, "only {valid} inputs were valid");
}
