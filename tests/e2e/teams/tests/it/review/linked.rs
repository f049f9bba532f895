//! Tests for the reviews of stacks that read the outputs of other stacks.

use anneal_test_support::{TEST_TIMEOUT, eventually};

use super::Team;

const NETWORK: &str = r#"
variable "cidr" { default = "a" }
variable "owner" { default = "a" }
output "cidr" { value = var.cidr }
output "owner" { value = var.owner }
"#;

/// Stores all outputs, but depends only on `cidr`.
const APP: &str = r#"
data "terraform_remote_state" "network" {
  backend = "anneal"
  config  = { stack = "network" }
}
locals { network = data.terraform_remote_state.network.outputs }
variable "size" { default = 1 }
resource "terraform_data" "app" { input = [var.size, local.network.cidr] }
"#;

const DNS: &str = "
heat_template_version: 2021-04-16
resources:
  network: { type: OS::Heat::Stack, external_id: network }
  record: { type: OS::Heat::Value, properties: { value: { get_attr: [network, outputs, cidr] } } }
";

fn start(members: usize, network: &str) -> Team {
    let team = Team::start(members);
    team.write("network/main.tf", network);
    team.write("app/main.tf", APP);
    team.write("dns.yaml", DNS);
    team.admin.ok("namespace set default --host-access allow");
    team.ann.ok("apply network --yes");
    team.ann.ok("apply app --yes");
    team
}

#[test]
fn changed_output_makes_a_review_stale_at_once_and_for_good() {
    let team = start(2, NETWORK);
    let (ann, ben) = (&team.ann, &team.ben);
    let pending = ann.request("dns.yaml");
    let approved = ann.request("app --var size=2");
    ben.ok(&format!("review approve {approved} --yes"));

    ann.ok("apply network --yes --var owner=b");
    assert_eq!(ann.state_of(&pending), "pending");
    assert_eq!(ann.json("stack show app")["open_review"], approved);

    ann.ok("apply network --yes --var cidr=b");
    let reason = "output cidr of stack default/network has changed";
    assert_eq!(ann.json("review list"), serde_json::json!([]));
    assert!(ann.json("stack show app")["open_review"].is_null());
    assert!(ann.ok(&format!("review show {approved}")).contains(reason));
    ben.fails(&format!("review approve {pending} --yes"), reason);

    ann.ok("apply network --yes --var cidr=a");
    ann.fails(&format!("review apply {approved}"), reason);
    assert_eq!(ann.state_of(&pending), "stale");
}

#[test]
fn running_update_of_the_source_proves_nothing() {
    let network = r#"
        variable "name" { default = "first" }
        resource "terraform_data" "vpc" {
          input            = "a"
          triggers_replace = var.name
          provisioner "local-exec" {
            command = "touch DIR/${var.name}; while [ -e DIR/hold ]; do sleep 0.1; done"
          }
        }
        output "cidr" { value = terraform_data.vpc.output }"#;
    let team = start(1, network);
    let id = team.ann.request("app --var size=2");
    team.write("hold", "");
    std::thread::scope(|scope| {
        scope.spawn(|| team.ann.ok("apply network --yes --var name=second"));
        eventually("the update runs", TEST_TIMEOUT, || {
            team.exists("second").then_some(()).ok_or(String::new())
        });
        let state = team.ann.state_of(&id);
        std::fs::remove_file(team.cluster.dir().join("hold")).unwrap();
        assert_eq!(state, "pending");
    });
    team.approve_and_apply(&id);
}

#[test]
fn deleted_source_leaves_only_the_review_of_a_destroy() {
    let team = start(1, NETWORK);
    let ann = &team.ann;
    let update = ann.request("app --var size=2");
    let destroy = ann.request("app --destroy");
    ann.ok("destroy network --yes");
    ann.fails(&format!("review apply {update}"), "was deleted");
    assert_eq!(ann.state_of(&ann.request("app --destroy")), "pending");
    team.approve_and_apply(&destroy);
}
