//! Integration tests of the compiler.

mod agreement;
mod edges;
#[allow(dead_code, reason = "shared with the tests of the planner")]
#[path = "../../../hcl-plan/tests/it/fake.rs"]
mod fake;
#[allow(dead_code, reason = "shared with the tests of the planner")]
#[path = "../../../hcl-plan/tests/it/harness.rs"]
mod harness;
mod stack;

use anneal_definition::{Compiled, Definition};
use anneal_hcl_compile::compile;
use anneal_hcl_plan::State;

use crate::harness::Setup;

/// Plans the creation of a configuration, and compiles the result.
fn compiled(setup: &Setup) -> Compiled {
    let plan = setup.plan(&State::default());
    compile(setup.context(), &plan).unwrap_or_else(|error| panic!("{error}"))
}

fn definition<'a>(compiled: &'a Compiled, name: &str) -> &'a Definition {
    let found = compiled.resources.iter().find(|it| it.name == name);
    found.expect(name).definition.as_ref().unwrap()
}
