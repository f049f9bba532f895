//! Links debug builds at a fixed address.
//!
//! An unoptimized position-independent binary has half a million relocations. Applying them takes
//! most of the startup time, and the tests start the binary thousands of times.

fn main() {
    println!("cargo::rerun-if-changed=build.rs");
    if std::env::var("PROFILE").is_ok_and(|profile| profile == "debug") {
        println!("cargo::rustc-link-arg-bins=-no-pie");
    }
}
