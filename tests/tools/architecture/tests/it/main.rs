//! Checks of the repository's structure and wording. `make verify` runs them.
//!
//! The checks read source files and manifests only. They discover the workspace's crates, so a new
//! crate needs nothing but a rule in `dependencies.rs` and an entry in the code map.

mod build_cost;
mod client;
mod cycles;
mod dependencies;
mod docs;
mod imports;
mod process_state;
mod purity;
mod wording;
mod workspace;

/// Fails the test with one violation per line, if there are any.
#[track_caller]
fn assert_no_violations(violations: &[String]) {
    assert!(violations.is_empty(), "\n{}\n", violations.join("\n"));
}
