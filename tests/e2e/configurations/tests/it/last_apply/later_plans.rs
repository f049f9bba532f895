//! Tests the applies after which a plan of the same inputs may still have actions.

use anneal_client::Text;

use super::Api;
use crate::lifecycle::thing;

/// Asserts that applying `source` gives no proof for `reason`, and that the next apply, whose plan
/// is empty, gives one.
#[track_caller]
fn assert_needs_one_more_plan(api: &Api, stack: &str, source: &str, reason: &str) {
    let request = api.request(stack, source);
    api.apply(&request);
    api.assert_needs_plan(stack, reason);
    api.apply(&request);
    api.assert_unchanged(stack);
}

#[test]
fn data_source_counts_only_if_the_apply_can_have_changed_its_result() {
    let api = Api::start();
    api.project.cloud.insert("image", 1);
    let unrelated = "data \"rehearsal_thing\" \"image\" { name = \"image\" }\n";
    for value in ["value = 1", "value = 2"] {
        api.apply(&api.request("web", &(thing("a", value) + unrelated)));
        api.assert_unchanged("web");
    }
    let own = "data \"rehearsal_thing\" \"own\" { name = \"a\" }\n";
    let source = thing("a", "value = 3") + own;
    assert_needs_one_more_plan(&api, "web", &source, "a data source reads");

    let deferred = "data \"rehearsal_thing\" \"late\" { name = rehearsal_thing.b.name }\n";
    let source = thing("b", "") + deferred;
    assert_needs_one_more_plan(&api, "late", &source, "its plan could not read");
}

#[test]
fn removed_dependency_needs_one_more_plan() {
    let api = Api::start();
    let schema = thing("schema", "depends_on = [rehearsal_thing.database]");
    api.apply(&api.request("web", &(thing("database", "") + &schema)));
    api.assert_unchanged("web");
    assert_needs_one_more_plan(&api, "web", &thing("schema", ""), "removed an object");
}

#[test]
fn deferred_block_withholds_the_proof() {
    let api = Api::start();
    let source = r#"
        resource "terraform_data" "a" {}
        resource "terraform_data" "b" { for_each = toset([terraform_data.a.id]) }"#;
    assert_needs_one_more_plan(&api, "web", source, "left work to a later plan");
}

#[test]
fn provisioner_counts_only_if_a_function_looks_at_files() {
    let api = Api::start();
    let build = r#"
        resource "terraform_data" "build" {
          provisioner "local-exec" { command = "touch built" }
        }
    "#;
    api.apply(&api.request("plain", build));
    api.assert_unchanged("plain");
    let source = format!("{build}output \"built\" {{ value = fileexists(\"built\") }}");
    assert_needs_one_more_plan(&api, "web", &source, "may have written files");
}

#[test]
fn state_file_or_secret_variable_withholds_the_proof_for_good() {
    let api = Api::start();
    let source = r#"data "terraform_remote_state" "old" {
      backend = "local"
      config  = { path = "old.tfstate" }
    }"#;
    let mut request = api.request("reader", source);
    let state = r#"{"version": 4, "serial": 1, "lineage": "a", "outputs": {}, "resources": []}"#;
    request.files.push(Text::new("root/old.tfstate", state));
    api.apply(&request);
    api.apply(&request);
    api.assert_needs_plan("reader", "belongs to no stack");

    api.set_secret("TF_VAR_key");
    let request = api.request("web", "variable \"key\" {}");
    api.apply(&request);
    api.assert_needs_plan("web", "sets a variable");
}
