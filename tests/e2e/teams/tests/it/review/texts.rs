//! Tests for the texts that accompany a review's plan.

use super::Team;

const SECRET: &str = "planted-secret";

#[test]
fn message_and_comment_do_not_reveal_the_secrets_of_a_plan() {
    let team = Team::start(1);
    let viewer = team.user(&team.admin, "vic", "viewer");
    team.write("app/main.tf", "variable \"key\" { sensitive = true }");
    let template = "heat_template_version: 2021-04-16
parameters: { key: { type: string, hidden: true } }";
    team.write("web.yaml", template);
    for source in ["app --var", "web.yaml -p"] {
        let request = format!("{source} key={SECRET} --message uses:{SECRET}");
        let id = team.ann.request(&request);
        let message = || viewer.json(&format!("review show {id}"))["message"].take();
        assert_eq!(message(), "uses:******");
        team.approve_and_apply(&id);
        assert_eq!(message(), "uses:******");

        let id = team.ann.request(&request);
        (team.ben).ok(&format!("review reject {id} --comment leaks:{SECRET}"));
    }
    let listed = viewer.json("review list --all").to_string();
    assert!(
        listed.contains("leaks:") && !listed.contains(SECRET),
        "{listed}"
    );
}

#[test]
fn summaries_say_which_check_has_failed_and_why() {
    let team = Team::start(1);
    let main = r#"
        variable "replicas" { default = 1 }
        check "redundancy" {
          assert {
            condition     = var.replicas > 1
            error_message = "One replica is not enough."
          }
        }"#;
    team.write("app/main.tf", main);
    let id = team.ann.request("app");
    for format in ["table", "markdown"] {
        let shown = team.ben.ok(&format!("review show {id} -o {format}"));
        let expected = "check.redundancy: assertion failed: One replica is not enough.";
        assert!(shown.contains(expected), "{shown}");
    }
}
