//! Fuzzes the request parsers of Heat's API.

#![no_main]

#[path = "../harness/heat.rs"]
mod heat;

libfuzzer_sys::fuzz_target!(|input: &[u8]| {
    heat::request(input);
});
