//! This package has no code; only its dependency list matters.
//!
//! Cargo enables the features that the selected packages need, so `cargo test -p CRATE` recompiles
//! many dependencies with fewer features than `cargo test --workspace`. Adding
//! `-p anneal-test-features` restores the workspace's features without building the other crates.
