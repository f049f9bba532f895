//! Tests for the graph of linked stacks.

use anneal_test_harness::{Browser, ENTER};
use serde_json::json;

use super::{
    accessibility::{DOWN, assert_accessible_on_phone, tab_to},
    fixture::{BrowserFixture, DESKTOP, HEALTHY, PHONE},
};

/// Returns a template that passes on the output `zone` of each of its `sources`.
fn reader_of(sources: &[&str]) -> String {
    let mut resources = json!({});
    for source in sources {
        resources[source] = json!({ "type": "OS::Heat::Stack", "external_id": source });
    }
    let zone = |source| json!({ "get_attr": [source, "outputs", "zone"] });
    let zones = Vec::from_iter(sources.iter().map(zone));
    let outputs = json!({ "zone": { "value": zones } });
    format!("resources: {resources}\noutputs: {outputs}")
}

fn source(zone: &str) -> String {
    format!("outputs: {{ zone: {{ value: {zone} }} }}")
}

async fn wait_for_card(browser: &Browser, stack: &str, lines: &[&str]) {
    let selector = format!("[data-key='default/{stack}'] .card > :not(.title)");
    browser.wait_for_texts(&selector, lines).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn graph_follows_a_changed_output_to_the_review_of_its_reader() {
    let fixture = BrowserFixture::new(DESKTOP).await;
    let browser = &fixture.browser;
    fixture.declare("up blog", HEALTHY);
    fixture.declare("up net", &source("a"));
    fixture.declare("up app --when-out-of-date review", &reader_of(&["net"]));
    fixture.declare("up dns", &reader_of(&["app"]));
    browser.wait_for_text("Linked stacks").await;
    browser.press("Linked stacks").await;
    browser
        .wait_for_texts(".card .title", &["net", "app", "dns"])
        .await;
    browser.wait_for_text("1 stack without links").await;

    fixture.declare("up net", &source("b"));
    let waiting = ["out of date", "net: zone changed", "waiting for review"];
    wait_for_card(browser, "app", &waiting).await;
    tab_to(browser, ".card .title").await;
    browser.keys(&[DOWN, DOWN, ENTER]).await;
    browser
        .wait_for_texts(".readers li", &["dns reads zone"])
        .await;

    browser.press("app").await;
    let sources = "Reads the outputs of net. Requests a review when it becomes out of date.";
    browser.wait_for_text_in(".sources", sources).await;
    fixture.anneal("stack delete net");
    browser.wait_for_text("No review could be requested").await;
    browser.press("Show linked stacks").await;
    wait_for_card(browser, "net", &["deleted"]).await;
    fixture.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn cycle_and_many_readers_fit_a_phone() {
    let fixture = BrowserFixture::new(PHONE).await;
    let browser = &fixture.browser;
    fixture.declare("up net", &source("a"));
    for n in 1..=13 {
        fixture.declare(&format!("up app{n}"), &reader_of(&["net"]));
    }
    fixture.declare("up dns", &reader_of(&["net"]));
    fixture.declare("up net", &reader_of(&["dns"]));

    fixture.visit("links").await;
    browser.wait_for_text("Show 2 more readers").await;
    browser.press("Show 2 more readers").await;
    wait_for_card(browser, "app13", &["out of date", "net: zone changed"]).await;
    let upward = "document.querySelectorAll('.lines .is-upward').length";
    browser.wait_for_value(upward, 1).await;
    assert_accessible_on_phone(browser, "links").await;
    fixture.finish().await;
}
