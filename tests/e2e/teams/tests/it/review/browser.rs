//! Tests the web UI's support for reviews, in which another user must approve a plan before it is
//! applied.

use anneal_test_harness::Browser;
use serde_json::json;

use super::Team;

#[tokio::test(flavor = "multi_thread")]
async fn plans_are_requested_approved_rejected_and_applied_in_the_browser() {
    let team = Team::start(1);
    team.declare("one", "data");
    team.ann.ok("up web.yaml");
    team.require("always");
    team.declare("<b>two</b>", "elsewhere");
    team.ci.request("web.yaml");

    let browser = Browser::open(1100, 900).await;
    let headers = json!({"headers": {"authorization": format!("Bearer {}", team.ben.token)}});
    browser.devtools("Network.enable", json!({})).await;
    browser
        .devtools("Network.setExtraHTTPHeaders", headers)
        .await;
    let origin = format!("http://{}", team.cluster.members[0].address());
    browser.navigate(&format!("{origin}/ui/reviews")).await;
    browser.wait_for_text("1 will be replaced").await;
    browser.press("web").await;
    browser.wait_for_text("destroys 1 stateful object").await;
    browser.press("Show sources").await;
    browser.wait_for_text("content: '<b>two</b>'").await;
    browser.press("Approve…").await;
    browser.press("Approve plan").await;
    browser.wait_for_text_in(".facts", "token ben").await;
    assert_eq!(team.page(), "one");
    browser.press("Apply…").await;
    browser.press("Apply plan").await;
    browser.wait_for_text_in(".stack-head", "Revision 2").await;
    browser.wait_for_texts("h1 + .badge", &["converged"]).await;
    assert_eq!(team.page(), "<b>two</b>");

    // Creating a stack in the UI must open a review instead of applying the change. The author
    // cannot approve their own review.
    browser.navigate(&format!("{origin}/ui/new")).await;
    browser.fill("Name", "shop").await;
    browser.press("Show plan").await;
    browser.press("Create stack").await;
    browser.wait_for_text("cannot approve its own plan").await;
    browser
        .wait_for_text_in(".hint code", "anneal review approve")
        .await;
    browser.press("Reject…").await;
    browser.fill("Comment", "wrong name").await;
    browser.press("Reject plan").await;
    browser.wait_for_text_in(".facts", "wrong name").await;
    browser.open_section("reviews").await;
    browser.wait_for_text("Recently closed").await;

    // A configuration's review has the same view. The stack list and the stack's page lead to it.
    let configuration = |input: &str, more: &str| {
        let resource = "resource \"terraform_data\" \"page\"";
        team.write(
            "net/main.tf",
            &format!("{resource} {{\n{input}\n}}\n{more}"),
        );
    };
    let old = "input = \"old\"\ntriggers_replace = sensitive(\"hunter2\")";
    configuration(old, "resource \"terraform_data\" \"disk\" {}");
    team.approve_and_apply(&team.ci.request("./net"));
    configuration(&old.replace("old", "<b>new</b>").replace('2', "3"), "");
    team.ci.request("./net");
    browser.press("Stacks").await;
    browser.wait_for_text_in(".open-review", "1").await;
    browser.wait_for_text_in(".rows", "1 open review").await;
    browser.press("net").await;
    browser
        .click("//section[@aria-label='Open reviews']//a")
        .await;
    let destroyed = [
        "terraform_data.disk will be deleted",
        "terraform_data.page will be replaced",
    ];
    for line in destroyed {
        browser.wait_for_text_in(".danger li", line).await;
    }
    browser.wait_for_text_in(".changes ins", "<b>new</b>").await;
    let has_secret = "document.body.textContent.includes('hunter')";
    browser.wait_for_value(has_secret, false).await;
    assert_eq!(browser.console_errors().await, [""; 0]);
}
