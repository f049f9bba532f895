//! Fuzzes the parsers of HCL's native and JSON syntaxes.

#![no_main]

#[path = "../harness/hcl.rs"]
mod hcl;

libfuzzer_sys::fuzz_target!(|input: &[u8]| {
    hcl::hcl(input);
});
