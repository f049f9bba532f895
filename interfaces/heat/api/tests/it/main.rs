//! Integration tests that run the Heat API against a fake cluster member, plus short fuzzing runs.

mod fuzzing;
#[path = "../../../../../fuzz/harness/heat.rs"]
mod heat_harness;
mod limits;
#[path = "../../../../../fuzz/harness/template.rs"]
mod template_harness;
