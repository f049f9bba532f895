//! Integration tests of Heat's API in front of a fake member, and the short fuzzing runs.

mod fuzzing;
#[path = "../../../../fuzz/harness/heat.rs"]
mod heat_harness;
mod limits;
#[path = "../../../../fuzz/harness/template.rs"]
mod template_harness;
