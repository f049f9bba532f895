//! Fuzzes the template parser and compiler.

#![no_main]

#[expect(dead_code, reason = "two targets share this harness")]
#[path = "../harness/template.rs"]
mod template;

libfuzzer_sys::fuzz_target!(|input: &[u8]| {
    template::template(input);
});
