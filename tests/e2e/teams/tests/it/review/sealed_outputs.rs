//! Tests plans that read the sealed outputs of other plans.

use anneal_client::{
    Client, ConfigurationPlan, ConfigurationRequest, Error, RequestId, StackName, Text, v1,
};
use anneal_test_support::eventually_async;
use serde_json::{Value, json};

use super::{Team, User};

const NET: &str = r#"
terraform {
  backend "local" { path = "/states/net" }
}
resource "terraform_data" "vpc" { triggers_replace = "LABEL" }
output "id" { value = terraform_data.vpc.id }
output "label" { value = "LABEL" }
output "key" {
  value     = "PLANTED-LABEL"
  sensitive = true
}
"#;

const BY_NAME: &str = r#"backend = "anneal"
config = { stack = "net", namespace = "default" }"#;
const BY_BACKEND: &str = r#"backend = "local"
config = { path = "/states/net" }"#;

fn client(team: &Team, user: &User) -> Client {
    let builder = Client::builder(team.cluster.members.last().unwrap().address()).unwrap();
    builder.token(&user.token).unwrap().build().unwrap()
}

fn request(name: &str, source: &str, sealed: &[&ConfigurationPlan]) -> ConfigurationRequest {
    let settings = v1::Configuration {
        location: format!("/repository/{name}"),
        extra_documents: vec![v1::plan_document::Kind::ShowJson.into()],
        ..Default::default()
    };
    let mut request = ConfigurationRequest::new(&StackName::new(name), settings);
    request.files.push(Text::new("main.tf", source.to_owned()));
    request.header.seals_outputs = true;
    let sealed = sealed.iter().map(|it| it.summary.sealed_outputs.clone());
    request.header.sealed_sources = sealed.collect();
    request
}

fn net(label: &str) -> ConfigurationRequest {
    request("net", &NET.replace("LABEL", label), &[])
}

/// In `input`, `NET` stands for the outputs of the stack that `selector` finds.
fn app(selector: &str, input: &str, sealed: &[&ConfigurationPlan]) -> ConfigurationRequest {
    let input = input.replace("NET", "data.terraform_remote_state.net.outputs");
    let source = format!(
        "data \"terraform_remote_state\" \"net\" {{\n{selector}\n}}\n\
         resource \"terraform_data\" \"app\" {{ triggers_replace = {input} }}\n\
         output \"copy\" {{ value = data.terraform_remote_state.net.outputs.label }}\n"
    );
    request("app", &source, sealed)
}

async fn plan(client: &Client, request: &ConfigurationRequest) -> ConfigurationPlan {
    client.plan_configuration(request).await.unwrap()
}

async fn apply(team: &Team, request: &ConfigurationRequest) {
    let client = client(team, &team.ann);
    let plan = plan(&client, request).await;
    let id = RequestId::fresh();
    (client.apply_configuration(&id, request, &plan).await).unwrap();
    let show = format!("stack show {}", request.header.name);
    let has_converged = async || team.ann.json(&show)["status"] == "converged";
    eventually_async("the stack has converged", has_converged).await;
}

async fn refusal(client: &Client, request: &ConfigurationRequest) -> String {
    let error = client.plan_configuration(request).await.unwrap_err();
    format!("{error:?}")
}

fn text(plan: &ConfigurationPlan) -> String {
    String::from_utf8_lossy(&plan.document).into_owned()
}

fn sources(plan: &ConfigurationPlan) -> Vec<&str> {
    plan.summary.sources.iter().map(|it| &*it.name).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn new_reader_is_planned_with_the_outputs_of_a_new_source_and_cannot_be_applied() {
    let team = Team::start(3);
    let ann = client(&team, &team.ann);
    let source = plan(&ann, &net("first")).await;
    let sealed = String::from_utf8_lossy(&source.summary.sealed_outputs);
    assert!(!sealed.is_empty() && !sealed.contains("first"));
    for selector in [BY_NAME, BY_BACKEND] {
        let request = app(selector, "toset([NET.id, NET.label])", &[&source]);
        let reader = plan(&ann, &request).await;
        assert_eq!((reader.summary.create, sources(&reader)), (1, vec!["net"]));
        assert!(text(&reader).contains("\"first\""), "{}", text(&reader));
        let json: Value = serde_json::from_slice(&reader.show_json).unwrap();
        let sets = json!({"terraform_data.app": [["triggers_replace"]]});
        assert_eq!(json["unknown_sets"], sets);
        assert!(reader.summary.plan_id.is_empty() && reader.record.is_empty());
        let id = RequestId::fresh();
        assert!((ann.apply_configuration(&id, &request, &reader).await).is_err());

        // The reader's own outputs reach its readers.
        let mut next = app(&BY_NAME.replace("net", "app"), "NET.copy", &[&reader]);
        next.header.name = "next".to_owned();
        let source = String::from_utf8_lossy(&next.files[0].data).replace(".label", ".copy");
        next.files = vec![Text::new("main.tf", source)];
        assert!(text(&plan(&ann, &next).await).contains("\"first\""));
    }
    assert_eq!(team.ann.json("stack list"), json!([]));

    let unrelated = "resource \"terraform_data\" \"a\" {}";
    apply(&team, &request("other", unrelated, &[&source])).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn plan_names_its_readers_and_only_changed_outputs_prevent_their_apply() {
    let team = Team::start(1);
    let ann = client(&team, &team.ann);
    apply(&team, &net("first")).await;
    let unchanged = plan(&ann, &net("first")).await;
    apply(&team, &app(BY_BACKEND, "NET.id", &[&unchanged])).await;
    assert!(plan(&ann, &net("first")).await.summary.readers.is_empty());
    let ordinary = plan(&ann, &app(BY_BACKEND, "NET.id", &[])).await;
    assert_eq!(sources(&ordinary), ["net"]);

    let changed = plan(&ann, &net("second")).await;
    let readers = Vec::from_iter(changed.summary.readers.iter().map(|it| &*it.name));
    assert_eq!(readers, ["app"]);
    let reader = plan(&ann, &app(BY_BACKEND, "NET.id", &[&changed])).await;
    assert_eq!((reader.summary.replace, &*reader.summary.plan_id), (1, ""));

    let twice = app(BY_NAME, "1", &[&changed, &changed]);
    assert!(refusal(&ann, &twice).await.contains("two plans"));
    let mut damaged = app(BY_NAME, "1", &[]);
    damaged.header.sealed_sources = vec![changed.summary.sealed_outputs.slice(1..)];
    let error = ann.plan_configuration(&damaged).await.unwrap_err();
    assert!(matches!(error, Error::Refused(it) if it.reason == "plan_stale"));
}

#[tokio::test(flavor = "multi_thread")]
async fn roles_of_the_caller_limit_what_a_reader_gets() {
    let team = Team::start(1);
    let ann = client(&team, &team.ann);
    let ci = client(&team, &team.ci);
    let source = plan(&ann, &net("first")).await;
    let secret = app(BY_NAME, "nonsensitive(NET.key)", &[&source]);
    let shown = plan(&ann, &secret).await.show_json;
    assert!(String::from_utf8_lossy(&shown).contains("PLANTED-first"));
    assert!(refusal(&ci, &secret).await.contains("operator role"));
    let public = plan(&ci, &app(BY_NAME, "NET.label", &[&source])).await;
    assert!(text(&public).contains("\"first\""));

    team.admin
        .ok(&format!("namespace set other {}", super::ALLOW_ALL));
    let token = team
        .admin
        .json("token create eve --role operator --namespace other");
    let token = token["token"].as_str().unwrap().to_owned();
    let stranger = client(&team, &User::connect(&team.cluster, &team.host, token));
    for (selector, reason) in [
        (BY_NAME, "No stack is named"),
        (BY_BACKEND, "cannot read the state file"),
    ] {
        let mut foreign = app(selector, "NET.label", &[&source]);
        foreign.header.namespace = "other".to_owned();
        let error = refusal(&stranger, &foreign).await;
        assert!(
            error.contains(reason) && !error.contains("first"),
            "{error}"
        );
    }

    // A planner's files can declare a stored secret as public.
    let stored = "resource \"terraform_data\" \"db\" {\n triggers_replace = sensitive(\"VALUE\")\n \
                  lifecycle { ignore_changes = [triggers_replace] }\n}\n";
    let applied = stored.replace("VALUE", "PLANTED-password");
    apply(&team, &request("net", &applied, &[])).await;
    let output = "output \"label\" {\n value = \
                  nonsensitive(sensitive(terraform_data.db.triggers_replace))\n}";
    let source = plan(&ci, &request("net", &format!("{stored}{output}"), &[])).await;
    let error = refusal(&ci, &app(BY_NAME, "NET.label", &[&source])).await;
    assert!(error.contains("operator role") && !error.contains("PLANTED"));
}
