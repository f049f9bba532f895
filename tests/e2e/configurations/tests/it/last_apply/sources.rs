//! Tests that the proof for a reader covers the outputs of its sources.

use anneal_client::{ConfigurationRequest, v1};

use super::{Api, CHANGED, name, settings};
use crate::lifecycle::thing;

fn net(zone: &str, unread: &str) -> String {
    format!("output \"zone\" {{ value = {zone} }}\noutput \"unread\" {{ value = {unread} }}\n")
}

fn reader(backend: &str) -> String {
    format!(
        r#"data "terraform_remote_state" "net" {{
          {backend}
        }}
        resource "terraform_data" "a" {{ input = data.terraform_remote_state.net.outputs.zone }}"#
    )
}

const BY_NAME: &str = "backend = \"anneal\"\nconfig = { namespace = \"shared\", stack = \"net\" }";

#[test]
fn reader_needs_a_plan_if_an_output_that_it_reads_may_differ() {
    let mut api = Api::start();
    let apply_net = |source: &str| api.apply(&api.request("shared/net", source));
    apply_net(&net("1", "1"));
    api.apply(&api.request("web", &reader(BY_NAME)));
    apply_net(&net("1", "2"));
    api.assert_unchanged("web");
    apply_net(&net("2", "2"));
    api.assert_needs_plan("web", "shared/net has other outputs");
    apply_net(&net("1", "2"));
    api.assert_unchanged("web");

    let failing = thing("a", "value = 1\nfault = \"fail_before\"");
    apply_net(&(failing + &net("rehearsal_thing.a.value", "2")));
    api.assert_needs_plan("web", "changing or have failed");
    (api.project).ok(&["stack", "delete", "net", "--namespace", "shared", "--wait"]);
    api.assert_needs_plan("web", "was deleted");
    apply_net(&net("1", "2"));
    api.assert_needs_plan("web", "was recreated");

    api.apply(&api.request("web", &reader(BY_NAME)));
    api.assert_unchanged("web");
    api.sign_in("--role planner --namespace default");
    api.assert_needs_plan("web", "you may not view");
}

#[test]
fn reader_needs_a_plan_if_another_stack_takes_over_the_backend() {
    let api = Api::start();
    let source = net("1", "1") + "terraform {\n backend \"gcs\" { bucket = \"states\" }\n}";
    api.apply(&api.request("shared/net", &source));
    // The unsupported setting keeps a plan without the stack from contacting Google.
    let backend = "backend = \"gcs\"\nconfig = { bucket = \"states\", universe_domain = \"test\" }";
    api.apply(&api.request("web", &reader(backend)));
    api.assert_unchanged("web");
    api.apply(&api.request("net", &source));
    api.assert_needs_plan("web", "only stack with its backend");
}

#[test]
fn stored_source_ignores_the_inputs_and_keeps_the_last_commit() {
    let api = Api::start();
    api.apply(&api.request("shared/net", &net("1", "1")));
    let mut request = api.request("web", &reader(BY_NAME));
    api.apply(&request);
    "c2".clone_into(&mut settings(&mut request).commit);
    settings(&mut request)
        .inputs
        .as_mut()
        .unwrap()
        .variable_files = vec!["new".to_owned()];
    assert_eq!(api.apply(&request).revision, 1);

    let claimed = v1::Configuration {
        inputs: settings(&mut request).inputs.take(),
        ..Default::default()
    };
    let mut stored = ConfigurationRequest::new(&name("web"), claimed);
    stored.header.stored_source = true;
    assert_eq!(api.apply(&stored).commit, "c2");
    api.assert_needs_plan("web", CHANGED);
}
