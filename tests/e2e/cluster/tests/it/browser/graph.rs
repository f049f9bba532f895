//! Tests for the boxes of a stack's graph, and for the graph of a review.

use std::fs;

use super::fixture::{BrowserFixture, DESKTOP};

/// A configuration in which each instance of `app` depends on `net`.
const ROOT: &str = r#"
module "net" { source = "./net" }
module "app" {
  source   = "./app"
  for_each = toset(["eu/west", "us"])
  vpc      = module.net.vpc
}
"#;
const NET: &str = r#"
resource "terraform_data" "vpc" {}
resource "terraform_data" "subnet" {
  count = 2
  input = terraform_data.vpc.id
}
output "vpc" { value = terraform_data.vpc.id }
"#;
const APP: &str = r#"
variable "vpc" {}
resource "terraform_data" "disk" { input = var.vpc }
resource "terraform_data" "server" { input = terraform_data.disk.id }
"#;
const OPEN: &str = "[aria-expanded=true] .title";
const COLLAPSED: &str = "[aria-expanded=false] .title";

fn apply_modules(fixture: &BrowserFixture) {
    for (module, text) in [("site", ROOT), ("site/net", NET), ("site/app", APP)] {
        fs::create_dir_all(fixture.cluster.dir().join(module)).expect("a directory");
        fixture.write(&format!("{module}/main.tf"), text);
    }
    fixture.anneal("apply --yes ./site");
}

async fn toggle(fixture: &BrowserFixture, title: &str) {
    let path = format!("//ol[@class='boxes']//button[span='{title}']");
    fixture.browser.click(&path).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn modules_are_boxes_that_collapse_below_their_dependencies() {
    let fixture = BrowserFixture::new(DESKTOP).await;
    let browser = &fixture.browser;
    apply_modules(&fixture);
    fixture.visit("stacks/default/site").await;
    let (eu, us) = (r#"module.app["eu/west"]"#, r#"module.app["us"]"#);
    browser
        .wait_for_texts(OPEN, &["module.app", eu, us, "module.net"])
        .await;
    browser.wait_for_texts(COLLAPSED, &["subnet"]).await;
    let is_below = "(([app, net]) => app.offsetTop > net.offsetTop + net.offsetHeight)(
        ['app', 'net'].map(it => document.querySelector(`[data-key='/module.${it}']`)))";
    browser.wait_for_value(is_below, true).await;

    toggle(&fixture, "module.app").await;
    toggle(&fixture, "subnet").await;
    browser
        .wait_for_texts(".box .name", &["subnet[0]", "subnet[1]", "vpc"])
        .await;
    browser
        .wait_for_text_in("[aria-expanded=false]", "4 resources")
        .await;
    browser.wait_for_value(is_below, true).await;

    // A link to a resource opens the boxes around it.
    fixture
        .visit("stacks/default/site/resource/module.net%2Fterraform_data.subnet%5B1%5D")
        .await;
    browser
        .wait_for_texts(".box[aria-current] .name", &["subnet[1]"])
        .await;
    fixture.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn collapsed_box_shows_the_worst_state_of_its_contents() {
    let fixture = BrowserFixture::new(DESKTOP).await;
    let browser = &fixture.browser;
    let files = "resources:
  logo: { type: Anneal::File, properties: { path: DIR/logo, content: one } }
  page: { type: Anneal::File, properties: { path: DIR/page, content: one } }";
    fixture.write("files.yaml", &fixture.template(files));
    let site = "resources: { files: { type: files.yaml }, other: { type: OS::Heat::None } }
outputs: { answer: { value: 42 } }";
    fixture.declare("up site --drift report --observe-interval 0", site);
    browser.press("site").await;
    browser.wait_for_text_in(".side .outputs", "42").await;
    toggle(&fixture, "files").await;
    browser.wait_for_texts(COLLAPSED, &["files"]).await;

    fixture.write("logo", "edited");
    fixture.cluster.anneal().run(&["stack", "check", "site"]);
    browser
        .wait_for_texts(".box.is-drifted .badge", &["1 drifted"])
        .await;
    browser.wait_for_text("Drift detected").await;
    browser.wait_for_texts(".side .outputs", &[]).await;

    fs::remove_file(fixture.cluster.dir().join("page")).expect("the file exists");
    fixture.cluster.anneal().run(&["stack", "check", "site"]);
    browser
        .wait_for_texts(".box.is-missing .badge", &["1 missing", "1 drifted"])
        .await;
    toggle(&fixture, "files").await;
    for (selector, name) in [
        (".box.is-drifted .name", "logo"),
        (".box.is-missing .name", "page"),
    ] {
        browser.wait_for_texts(selector, &[name]).await;
    }
    fixture.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn review_is_coloured_by_action() {
    let fixture = BrowserFixture::new(DESKTOP).await;
    let browser = &fixture.browser;
    apply_modules(&fixture);
    fixture.write("site/main.tf", &ROOT.replace(r#""eu/west", "#, ""));
    let replaced = APP.replace("input = terraform", "triggers_replace = terraform");
    let added = r#"resource "terraform_data" "cache" {}"#;
    fixture.write("site/app/main.tf", &format!("{replaced}{added}"));
    fixture.anneal("plan --request-review --message <b>shrink</b> ./site");

    fixture.visit("reviews").await;
    browser.wait_for_texts(".message", &["<b>shrink</b>"]).await;
    browser.press("site").await;
    browser.wait_for_text_in(".facts", "<b>shrink</b>").await;
    let legend = ["2 to delete", "1 to replace", "1 to create"];
    browser.wait_for_texts(".legend li", &legend).await;
    for (action, titles) in [
        ("delete", &["disk", "server"][..]),
        ("replace", &["server"]),
        ("create", &["cache"]),
        ("unchanged", &["disk", "module.net"]),
    ] {
        let selector = format!(".box.action-{action} .title");
        browser.wait_for_texts(&selector, titles).await;
    }
    toggle(&fixture, "module.app").await;
    browser
        .wait_for_texts(
            ".box.action-delete .badge",
            &["2 to delete", "1 to replace"],
        )
        .await;

    // A closed review keeps its plan, but the stack may have changed since.
    browser.press("Reject…").await;
    browser.press("Reject plan").await;
    browser.wait_for_text_in(".facts", "rejected").await;
    browser.wait_for_texts(".legend .badge", &legend).await;
    browser.wait_for_texts(".box.action-unchanged", &[]).await;
    fixture.finish().await;
}
