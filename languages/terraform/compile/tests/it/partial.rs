//! Plans that defer or do not target some blocks.

use anneal_tf_compile::{Compilation, CompileOptions};
use anneal_tf_plan::State;

use crate::harness::Setup;
use crate::{compile_plan, compiled, names, options};

const STORED: &str = r#"
resource "fake_server" "a" { count = 2 }
resource "fake_server" "b" { count = 1 }
resource "fake_server" "removed" {}
output "b" { value = fake_server.b[0].id }
output "gone" { value = fake_server.removed.id }
"#;

/// Compiles the change from [`STORED`] to `setup`.
fn change_to(setup: &Setup) -> Compilation {
    let stored = Setup::new(STORED);
    let before = compiled(&stored);
    let options = CompileOptions {
        declared: names(&before).into_iter().map(str::to_owned).collect(),
        outputs: before
            .outputs
            .into_iter()
            .map(|it| (it.name, it.body))
            .collect(),
        ..options()
    };
    compile_plan(setup, &setup.plan(&stored.apply()), &options)
}

#[test]
fn untargeted_instances_and_their_outputs_are_retained() {
    let mut setup = Setup::new(STORED);
    setup.options.targets = vec!["fake_server.a[1]".parse().unwrap()];
    let result = change_to(&setup);
    assert_eq!(names(&result.compiled), ["fake_server.a[1]"]);
    assert_eq!(
        Vec::from_iter(&result.retained),
        [
            "fake_server.a[0]",
            "fake_server.b[0]",
            "fake_server.removed"
        ]
    );
    assert_eq!(
        result.compiled.outputs,
        compiled(&Setup::new(STORED)).outputs
    );
}

#[test]
fn deferred_block_is_retained_and_an_output_of_a_deleted_object_is_omitted() {
    let mut setup = Setup::new(
        r#"
        resource "fake_server" "new" {}
        resource "fake_server" "b" { count = length(fake_server.new.id) }
        output "b" { value = fake_server.b[*].id }
        output "gone" { value = length(fake_server.b) }"#,
    );
    setup.options.allow_deferral = true;
    let result = change_to(&setup);
    assert_eq!(names(&result.compiled), ["fake_server.new"]);
    assert_eq!(Vec::from_iter(&result.retained), ["fake_server.b[0]"]);
    assert_eq!(
        Vec::from_iter(result.compiled.outputs.iter().map(|it| &it.name)),
        ["b"]
    );
}

#[test]
fn imports_removals_moves_and_triggers_compile() {
    let setup = Setup::new(
        r#"
        resource "fake_server" "imported" {}
        import {
          to = fake_server.imported
          id = "i"
        }
        resource "fake_server" "c" {
          lifecycle { replace_triggered_by = [fake_server.imported] }
        }
        moved {
          from = fake_server.b[0]
          to   = fake_server.c
        }
        removed {
          from = fake_server.removed
          lifecycle { destroy = false }
        }"#,
    );
    let result = change_to(&setup);
    assert_eq!(
        names(&result.compiled),
        ["fake_server.c", "fake_server.imported"]
    );
    assert_eq!(result.compiled.moved["fake_server.b[0]"], "fake_server.c");
    assert!(result.retained.is_empty());
    let fresh = compile_plan(&setup, &setup.plan(&State::default()), &options());
    assert!(fresh.compiled.moved.is_empty());
}
