//! Links debug builds for Linux at a fixed address.
//!
//! An unoptimized position-independent binary has half a million relocations. Applying them takes
//! most of the startup time, and the tests start the binary thousands of times.

fn main() {
    println!("cargo::rerun-if-changed=build.rs");
    let is = |variable, expected| std::env::var(variable).is_ok_and(|value| value == expected);
    if is("PROFILE", "debug") && is("CARGO_CFG_TARGET_OS", "linux") {
        println!("cargo::rustc-link-arg-bins=-no-pie");
    }
}
