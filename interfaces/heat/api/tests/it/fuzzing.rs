//! Runs the fuzz harnesses in `fuzz/` on their seed inputs and on a fixed sequence of mutations,
//! under a memory limit. The tests live here because this is the smallest crate that includes all
//! three parsers.

use std::{env, fs, panic::catch_unwind, path::Path, process::Command, thread};

use crate::{heat_harness, template_harness};

/// Number of mutated inputs per harness.
const RUNS: usize = 1_500;
/// Heap limit for a fuzzing run, in bytes.
const MEMORY_CAP_BYTES: usize = 1 << 30;
/// Environment variable that marks the memory-limited child process.
const CAPPED: &str = "ANNEAL_TEST_CAPPED";
/// Values that a mutation substitutes for numbers in the input.
const NUMBERS: [&str; 7] = [
    "0",
    "-1",
    "400",
    "999999",
    "4294967296",
    "9223372036854775807",
    "170141183460469231731687303715884105727",
];

/// A xorshift generator, so that every run uses the same inputs.
struct Random(u64);

impl Random {
    fn below(&mut self, bound: usize) -> usize {
        self.0 ^= self.0 << 13;
        self.0 ^= self.0 >> 7;
        self.0 ^= self.0 << 17;
        (self.0 % bound as u64) as usize
    }

    fn pick<'a, T>(&mut self, items: &'a [T]) -> &'a T {
        &items[self.below(items.len())]
    }
}

/// Splits an input into tokens, each either a word or a single non-word byte. Mutating whole words
/// keeps more inputs valid.
fn tokens(input: &[u8]) -> Vec<&[u8]> {
    let is_word = |byte: &u8| byte.is_ascii_alphanumeric() || *byte == b'_';
    input.chunk_by(|a, b| is_word(a) && is_word(b)).collect()
}

fn mutated(seeds: &[Vec<u8>], random: &mut Random) -> Vec<u8> {
    let mut input = tokens(random.pick(seeds).as_slice());
    let donor = tokens(random.pick(seeds).as_slice());
    for _ in 0..=random.below(2) {
        let at = random.below(input.len());
        let number = input[at..]
            .iter()
            .position(|token| token[0].is_ascii_digit());
        match (random.below(4), number) {
            (0, Some(offset)) => input[at + offset] = random.pick(&NUMBERS).as_bytes(),
            (1, _) if input.len() > 1 => drop(input.remove(at)),
            (2, _) => {
                let piece = donor[random.below(donor.len())..].iter();
                input.splice(at..at, piece.take(random.below(20)).copied());
            }
            _ => input[at] = donor[random.below(donor.len())],
        }
    }
    input.concat()
}

/// Runs the current test again in a child process with limited memory.
fn run_capped() {
    let current = thread::current();
    let child = Command::new("prlimit")
        .arg(format!("--data={MEMORY_CAP_BYTES}"))
        .arg(env::current_exe().expect("failed to locate the test binary"))
        .args([
            "--exact",
            current
                .name()
                .expect("test threads are named after their test"),
        ])
        .env(CAPPED, "1")
        .output()
        .expect("failed to start prlimit");
    let output = String::from_utf8_lossy(&child.stdout) + String::from_utf8_lossy(&child.stderr);
    assert!(output.contains(" 1 passed"), "{}\n{output}", child.status);
}

fn fuzz(target: &str, harness: fn(&[u8]) -> bool) {
    if env::var_os(CAPPED).is_none() {
        return run_capped();
    }
    let seeds = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../../fuzz/seeds");
    let seeds = fs::read_dir(seeds.join(target)).expect("failed to list the seed directory");
    let mut seeds: Vec<Vec<u8>> = seeds
        .map(|entry| {
            fs::read(entry.expect("failed to read a directory entry").path())
                .expect("failed to read a seed")
        })
        .collect();
    seeds.sort();
    let mut random = Random(0x9e37_79b9_7f4a_7c15);
    let mutations = (0..RUNS).map(|_| mutated(&seeds, &mut random));
    let mut accepted = 0;
    for input in seeds.iter().cloned().chain(mutations) {
        let result = catch_unwind(|| harness(&input));
        let result = result.unwrap_or_else(|_| panic!("input: {}", input.escape_ascii()));
        accepted += usize::from(result);
    }
    // Make sure that enough inputs are valid to exercise the code beyond the first check.
    assert!(accepted > RUNS / 50, "only {accepted} inputs were valid");
}

#[test]
fn mutated_templates_neither_panic_nor_exhaust_memory() {
    fuzz("template", template_harness::template);
}

#[test]
fn mutated_yaql_expressions_neither_panic_nor_exhaust_memory() {
    fuzz("yaql", template_harness::yaql);
}

#[test]
fn mutated_heat_requests_neither_panic_nor_exhaust_memory() {
    fuzz("heat", heat_harness::request);
}
