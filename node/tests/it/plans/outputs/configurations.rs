//! The planned outputs of configurations, and configurations that read planned outputs.

use anneal_client::v1::{self, state_edit::Kind};
use anneal_node::submit::ReceivedSubmission;
use serde_json::json;

use super::{Predictor, request};

fn configuration(source: &str, edit: impl FnOnce(&mut v1::Configuration)) -> ReceivedSubmission {
    let (mut request, mut settings) = (request(v1::Verb::Up, ""), v1::Configuration::default());
    edit(&mut settings);
    request.header.configuration = Some(settings);
    (request.files).insert("main.tf".to_owned(), source.as_bytes().into());
    request
}

fn plain(source: &str) -> ReceivedSubmission {
    configuration(source, |_| {})
}

const PAIR: &str = r#"
    resource "terraform_data" "a" { input = "a1" }
    resource "terraform_data" "b" { input = "b1" }
    output "a" { value = { given = terraform_data.a.input, result = terraform_data.a.output } }
    output "b" { value = terraform_data.b.output }
"#;

#[tokio::test(flavor = "multi_thread")]
async fn values_types_and_sensitivity_are_those_after_the_apply() {
    let source = r#"
        locals { secret = sensitive("swordfish-1") }
        resource "terraform_data" "typed" {
          input = { set = toset(["b", "a"]), map = tomap({ k = 1.5 }), none = tostring(null) }
        }
        resource "terraform_data" "mixed" { input = { name = "web-1", key = local.secret } }
        resource "terraform_data" "copy" { input = terraform_data.mixed.output.key }
        resource "terraform_data" "wrapper" { input = { id = terraform_data.typed.id, n = 1 } }
        output "big" { value = 123456789012345678901234567890.5 }
        output "copied" { value = terraform_data.copy.input }
        output "empty" { value = tolist([]) }
        output "id" { value = terraform_data.typed.id }
        output "leaked" { value = terraform_data.mixed.output.key }
        output "n" { value = terraform_data.wrapper.input.n }
        output "name" { value = terraform_data.mixed.input.name }
        output "name_copy" { value = terraform_data.mixed.output.name }
        output "null" { value = null }
        output "secret" {
          value     = terraform_data.mixed.input.key
          sensitive = true
        }
        output "typed" { value = terraform_data.typed.input }
        output "whole" { value = terraform_data.typed }
    "#;
    let predictor = Predictor::new().await;
    let created = predictor.apply(plain(source)).await;
    assert_eq!(
        (&created.values()["id"], &created.values()["n"]),
        (&json!("?"), &json!(1))
    );

    let unchanged = predictor.apply(plain(source)).await;
    assert!((unchanged.source.outputs.iter()).all(|output| output.unknown_paths.is_empty()));
    assert!(unchanged.output("leaked").sensitive && !unchanged.output("name_copy").sensitive);

    let key = "terraform_data.mixed.output.key";
    let extended = source.replace(&format!("input = {key}"), &format!("input = [{key}]"));
    assert!(
        predictor
            .apply(plain(&extended))
            .await
            .output("copied")
            .sensitive
    );
    let renamed = predictor
        .apply(plain(&extended.replace("web-1", "web-2")))
        .await;
    assert_eq!(renamed.values()["name"], "web-2");
}

#[tokio::test(flavor = "multi_thread")]
async fn limited_plans_and_edits_keep_the_outputs_that_they_do_not_touch() {
    let predictor = Predictor::new().await;
    predictor.apply(plain(PAIR)).await;
    let edited = PAIR.replace("1\"", "2\"");
    let target = |it: &mut v1::Configuration| it.targets = vec!["terraform_data.a".into()];
    let targeted = predictor.apply(configuration(&edited, target)).await;
    let expected = json!({"a": {"given": "a2", "result": "?"}, "b": "b1"});
    assert_eq!(targeted.values(), expected);

    let expected = json!({"a": {"given": "a2", "result": "a2"}, "b": "b1"});
    let excluded = configuration(&edited, |it| it.excludes = vec!["terraform_data.b".into()]);
    let refresh = configuration(&edited, |it| it.refresh_only = true);
    let moved = configuration("", |it| {
        it.state_edits = vec![v1::StateEdit {
            kind: Kind::Move.into(),
            address: "terraform_data.b".into(),
            argument: "terraform_data.c".into(),
        }];
    });
    let partial_destroy = configuration(&edited, |it| {
        it.destroy = true;
        target(it);
    });
    for request in [excluded, refresh, moved, partial_destroy] {
        assert_eq!(predictor.apply(request).await.values(), expected);
    }
    let destroy = configuration(&edited, |it| it.destroy = true);
    assert!(predictor.preview(&destroy).await.source.is_destroyed);
}

#[tokio::test(flavor = "multi_thread")]
async fn outputs_of_deferred_blocks_and_of_the_clock_are_unknown() {
    let source = format!(
        r#"{PAIR}
        resource "terraform_data" "each" {{ for_each = toset([terraform_data.a.output]) }}
        output "keys" {{ value = keys(terraform_data.each) }}
        output "now" {{ value = timestamp() }}"#
    );
    let predictor = Predictor::new().await;
    assert_eq!(predictor.apply(plain(&source)).await.values()["keys"], "?");
    let second = predictor.apply(plain(&source)).await.values();
    assert_eq!(
        (&second["keys"], &second["now"]),
        (&json!(["a1"]), &json!("?"))
    );
    let changed = predictor
        .apply(plain(&source.replace("a1", "a2")))
        .await
        .values();
    assert_eq!(
        (&changed["keys"], &changed["b"]),
        (&json!("?"), &json!("b1"))
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn unknown_output_of_another_stack_is_known_after_apply() {
    let reader = plain(
        r#"
        data "terraform_remote_state" "net" {
          backend  = "anneal"
          config   = { stack = "net" }
          defaults = { size = 7 }
        }
        locals { net = data.terraform_remote_state.net.outputs }
        resource "terraform_data" "placed" { triggers_replace = local.net.subnet.id }
        resource "terraform_data" "sized" { count = local.net.size }
        resource "terraform_data" "zoned" { input = local.net.subnet.zones }
        output "count" { value = length(terraform_data.sized) }
        output "subnet" { value = local.net.subnet }
        output "zones" { value = terraform_data.zoned.output }
        "#,
    );
    let predictor = Predictor::new().await;
    predictor.apply(reader.clone()).await;
    let current = predictor.preview(&reader).await;
    let same = predictor.speculate(&reader, &[]).await;
    assert!(
        !same.summary.has_changes && same.source == current.source,
        "{same:#?}"
    );

    let id = predictor.speculate(&reader, &["/subnet/id"]).await;
    assert_eq!(id.actions, ["replace terraform_data.placed"]);
    let subnet = json!({"id": "?", "zones": ["a", "b"]});
    assert_eq!(
        id.values(),
        json!({"count": 2, "subnet": subnet, "zones": ["a", "b"]})
    );
    for name in ["count", "zones"] {
        assert_eq!(id.output(name), current.output(name));
    }
    assert_eq!(
        id.output("subnet").type_json,
        current.output("subnet").type_json
    );

    let unknown = ["/subnet/zones/0", "/subnet/zones/1"];
    let zones = predictor.speculate(&reader, &unknown).await;
    assert_eq!(zones.actions, ["update terraform_data.zoned"]);
    assert_eq!(zones.values()["subnet"]["zones"], json!(["?", "?"]));

    let size = predictor.speculate(&reader, &["/size"]).await;
    assert!(size.actions.is_empty(), "{size:#?}");
    assert_eq!(size.summary.deferred, ["terraform_data.sized"]);
    assert_eq!(size.values()["count"], "?");

    assert!(!predictor.preview(&reader).await.summary.has_changes);
}

#[tokio::test(flavor = "multi_thread")]
async fn modules_that_a_plan_can_skip_keep_their_outputs_and_follow_planned_sources() {
    let module = r#"
        variable "name" {}
        resource "terraform_data" "first" { input = var.name }
        resource "terraform_data" "second" { input = toset([terraform_data.first.output]) }
        output "names" { value = terraform_data.second.output }
    "#;
    let root = |name: &str| {
        let mut request = plain(&format!(
            r#"
            data "terraform_remote_state" "net" {{
              backend = "anneal"
              config  = {{ stack = "net" }}
            }}
            module "m" {{
              source   = "./m"
              for_each = {{ a = "{name}", b = data.terraform_remote_state.net.outputs.subnet.id }}
              name     = each.value
            }}
            output "a" {{ value = module.m["a"].names }}
            output "b" {{ value = module.m["b"].names }}"#
        ));
        (request.files).insert("m/main.tf".to_owned(), module.as_bytes().into());
        request
    };
    let predictor = Predictor::with_drift_checks(true).await;
    for name in ["one", "one"] {
        predictor.apply(root(name)).await;
    }
    let changed = predictor.apply(root("two")).await;
    assert_eq!(changed.values(), json!({"a": "?", "b": ["s-1"]}));

    let speculative = predictor.speculate(&root("two"), &["/subnet/id"]).await;
    assert_eq!(speculative.actions.len(), 2, "{speculative:#?}");
    assert_eq!(speculative.values(), json!({"a": ["two"], "b": "?"}));
}
