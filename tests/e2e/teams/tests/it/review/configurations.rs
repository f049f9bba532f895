//! Tests the review workflow for Terraform configurations, in which a plan must be approved before
//! it is applied.

use anneal_client::{Client, ConfigurationRequest, RequestId, StackName, Text, v1};

use super::{HINT, Team};

const MAIN: &str = r#"
variable "size" { default = "small" }
variable "zone" { default = "north" }
variable "session" {
  ephemeral = true
  default   = ""
}
resource "terraform_data" "server" {
  input            = var.size
  triggers_replace = var.zone
}
output "zone" { value = terraform_data.server.triggers_replace }
"#;

#[test]
fn configuration_is_replaced_and_destroyed_only_through_a_review() {
    let team = Team::start(1);
    let (ann, ben) = (&team.ann, &team.ben);
    team.write("app/main.tf", MAIN);
    team.require("always");
    ann.fails("apply app --yes", HINT);
    team.approve_and_apply(&ann.request("app"));

    team.require("destructive");
    ann.ok("apply app --yes --var size=large");
    ann.fails("apply app --yes --var zone=south", HINT);
    ann.fails("destroy app --yes", "--destroy --request-review");
    team.write(
        "app/main.tf",
        "removed {\n  from = terraform_data.server\n  lifecycle { destroy = false }\n}",
    );
    ann.fails("apply app --yes", HINT);

    team.write("app/main.tf", MAIN);
    let id = ann.request("app --var zone=south --var session=PLANTED");
    let shown = ben.ok(&format!("review show {id} --sources"));
    assert!(
        shown.contains("1 will be replaced (destructive)") && shown.contains("must be replaced"),
        "{shown}"
    );
    assert!(!shown.contains("PLANTED"), "{shown}");
    ben.ok(&format!("review approve {id} --yes"));
    ann.fails(&format!("review apply {id}"), "must be set again");
    ann.ok(&format!(
        "review apply {id} --var session=new --var zone=west"
    ));
    assert_eq!(ann.json("output --stack app zone"), "south");

    // An approved plan must be rejected as stale if it is applied with different variables. Here,
    // the plan uses the default value of `size`, and the apply overrides that value.
    let id = ann.request("app --var zone=south --var session=x");
    ben.ok(&format!("review approve {id} --yes"));
    ann.fails(
        &format!("review apply {id} --var session=x --var size=huge"),
        "stale",
    );

    team.approve_and_apply(&ann.request("app --destroy"));
    assert_eq!(ann.json("stack list"), serde_json::json!([]));
}

const SECRET: &str = r#"
variable "password" { sensitive = true }
resource "terraform_data" "database" {
  triggers_replace = var.password
  lifecycle { ignore_changes = [triggers_replace] }
}
"#;

#[tokio::test(flavor = "multi_thread")]
async fn planner_needs_an_isolated_namespace_and_receives_no_stored_secret() {
    let team = Team::start(1);
    team.write("app/main.tf", SECRET);
    team.ann
        .ok("apply app --yes --var password=PLANTED-password");
    let plan = "plan app --var password=unknown";
    team.admin.ok("namespace set default --host-access allow");
    team.ci.fails(plan, "isolated namespace");
    team.admin.ok("namespace set default --preset restricted");
    team.ci
        .fails(&format!("{plan} -o terraform-json"), "operator role");

    let output = "output \"copy\" { value = nonsensitive(sensitive(terraform_data.database.triggers_replace)) }";
    team.write("app/copy.tf", output);
    assert!(team.ann.ok(plan).contains("PLANTED-password"));
    for flag in ["--out app.plan", "--request-review"] {
        let shown = team.ci.ok(&format!("{plan} {flag}"));
        assert!(
            shown.contains("copy") && !shown.contains("PLANTED"),
            "{shown}"
        );
    }
    team.ci.fails("tofu show -json app.plan", "planner role");
    let id = team.ci.request("app --var password=unknown");
    let show = format!("review show {id} -o terraform-json");
    team.ci.fails(&show, "operator");
    let text = team.ci.ok(&format!("tofu show -review={id}"));
    assert!(text.contains("copy") && !text.contains("PLANTED"), "{text}");
    let compatible = team.ben.ok(&format!("tofu show -json -review={id}"));
    assert_eq!(compatible, team.ben.ok(&show));
    let json: serde_json::Value = serde_json::from_str(&team.ben.ok(&show)).unwrap();
    assert_eq!(json["output_changes"]["copy"]["after"], "PLANTED-password");
    team.ann
        .fails("apply app.plan --yes", "plan again with --request-review");
    team.approve_and_apply(&team.ci.request("app --var password=unknown"));

    let client = Client::builder(&team.cluster.endpoints()).unwrap();
    let client = client.token(&team.ci.token).unwrap().build().unwrap();
    let mut request =
        ConfigurationRequest::new(&StackName::new("other"), v1::Configuration::default());
    request.files.push(Text::new("main.tf", MAIN));
    let plan = client.plan_configuration(&request).await.unwrap();
    assert!(plan.summary.create == 1 && plan.record.is_empty());
}

#[tokio::test(flavor = "multi_thread")]
async fn review_that_creates_a_stack_reads_terraforms_state_again() {
    let team = Team::start(1);
    let (ann, ben) = (&team.ann, &team.ben);
    team.write("main.tf", "resource \"terraform_data\" \"a\" {}\n");
    let write = |serial: u32| {
        let state = r#"{"version": 4, "serial": @, "lineage": "l", "terraform_version": "1.11.0",
            "resources": [{"mode": "managed", "type": "terraform_data", "name": "a",
                "provider": "provider[\"terraform.io/builtin/terraform\"]",
                "instances": [{"schema_version": 0, "attributes": {"id": "1"}}]}]}"#;
        team.write(
            "terraform.tfstate",
            &state.replace('@', &serial.to_string()),
        );
    };
    let approved = |id: String| {
        ben.ok(&format!("review approve {id} --yes"));
        (format!("review apply {id}"), id)
    };
    let stale = "has changed since the plan";
    ann.ok("tofu plan -request-review");
    let reviews = ann.json("review list");
    let (create, _) = approved(reviews[0]["id"].as_str().unwrap().to_owned());
    write(1);
    ann.fails(&create, stale);

    let (import, id) = approved(ann.request("--import-state"));
    write(2);
    ann.fails(&import, stale);
    write(1);
    team.write(".terraform/environment", "other");
    ann.fails(&import, "in the configuration's directory");
    team.write(".terraform/environment", "default");
    let client = Client::builder(&team.cluster.endpoints()).unwrap();
    let client = client.token(&ann.token).unwrap().build().unwrap();
    let request = v1::ApplyReviewRequest {
        id,
        ..Default::default()
    };
    let error = client
        .apply_review(&RequestId::fresh(), request)
        .await
        .unwrap_err();
    assert_eq!(
        error.refusal().unwrap().reason,
        "backend_precondition_unchecked"
    );
    ann.ok(&import);

    let (destroy, _) = approved(ann.request("--destroy"));
    write(2);
    ann.fails(&destroy, "serial 1, now 2");
    ann.fails("tofu plan", "serial 1, now 2");
}

#[test]
fn state_edits_need_a_review_like_any_other_plan() {
    let team = Team::start(1);
    team.write("main.tf", "resource \"terraform_data\" \"a\" {}\n");
    team.ann.ok("apply --yes");
    team.require("destructive");
    team.ann
        .ok("tofu state mv terraform_data.a terraform_data.b");
    let remove = "tofu state rm terraform_data.b";
    team.ann
        .fails(remove, "repeat the command with -request-review");

    let requested = team.ci.ok("tofu state rm -request-review terraform_data.b");
    assert!(requested.contains("b will be removed"), "{requested}");
    let reviews = team.ann.json("review list").to_string();
    let id = reviews.split("\"id\":\"").nth(1).unwrap();
    team.approve_and_apply(id.split('"').next().unwrap());
    team.ann.fails(remove, "No matching objects");
}

#[test]
fn push_that_overwrites_an_object_needs_a_review() {
    let team = Team::start(1);
    team.write("main.tf", "resource \"terraform_data\" \"a\" {}\n");
    team.ann.ok("apply --yes");
    team.require("destructive");
    let state = r#"{"version": 4, "serial": 1, "lineage": "l", "resources": [{"mode": "managed",
        "type": "terraform_data", "name": "a", "instances": [{"attributes": {"id": "pushed"}}],
        "provider": "provider[\"terraform.io/builtin/terraform\"]"}]}"#;
    team.write("pushed.json", state);
    let advice = "repeat the command with -request-review";
    team.ann.fails("tofu state push -force pushed.json", advice);

    let push = "tofu state push -force -request-review pushed.json";
    let requested = team.ci.ok(push);
    assert!(requested.contains("a will be overwritten"), "{requested}");
    let reviews = team.ann.json("review list").to_string();
    let id = reviews.split("\"id\":\"").nth(1).unwrap();
    team.approve_and_apply(id.split('"').next().unwrap());
    assert!(team.ann.ok("tofu state pull").contains("\"pushed\""));
}
