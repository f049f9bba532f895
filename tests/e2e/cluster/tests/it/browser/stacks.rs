//! Tests for the stack list of the web UI.

use anneal_client::{StackName, Submission};
use anneal_test_harness::TEST_TIMEOUT;
use futures_util::{StreamExt as _, stream};

use super::fixture::{BLOCKED, BrowserFixture, DESKTOP, HEALTHY};

/// Number of stacks to create, chosen to exceed the page size. Set `ANNEAL_BROWSER_STACKS` to
/// override; 10,000 stacks take minutes in a debug build.
const DEFAULT_STACK_COUNT: usize = 1200;
const STACK_COUNT_VARIABLE: &str = "ANNEAL_BROWSER_STACKS";

const NAMES: &str = ".rows .name";
const SEARCH: &str = "Search by name, tag or reason";

#[tokio::test(flavor = "multi_thread")]
async fn failed_stacks_sort_first_and_filters_narrow_the_list() {
    let fixture = BrowserFixture::new(DESKTOP).await;
    let browser = &fixture.browser;
    fixture.declare("up blog --tag public", HEALTHY);
    fixture.declare("up mail --namespace office", HEALTHY);
    fixture.submit("shop", BLOCKED);
    for expected in ["failed: net", "0 of 2", "created", " by "] {
        browser
            .wait_for_text_in(".rows > :first-child", expected)
            .await;
    }
    browser
        .wait_for_texts(NAMES, &["shop", "blog", "mail"])
        .await;

    for (word, found) in [("MAI", "mail"), ("public", "blog"), ("net", "shop")] {
        browser.fill(SEARCH, word).await;
        browser.wait_for_texts(NAMES, &[found]).await;
    }
    browser.fill(SEARCH, "nowhere").await;
    browser.press("Show all").await;
    browser.click("//button[span='converged']").await;
    browser.wait_for_texts(NAMES, &["blog", "mail"]).await;
    browser.choose("Namespace", "office").await;
    browser.wait_for_texts(NAMES, &["mail"]).await;

    let query = "?status=converged&namespace=office";
    browser.wait_for_value("location.search", query).await;
    fixture.visit(&format!("stacks{query}")).await;
    browser.wait_for_texts(NAMES, &["mail"]).await;
    fixture.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn long_list_renders_only_visible_rows_and_is_searchable() {
    let fixture = BrowserFixture::new(DESKTOP).await;
    let browser = &fixture.browser;
    browser.navigate("about:blank").await;
    let count = std::env::var(STACK_COUNT_VARIABLE)
        .map_or(DEFAULT_STACK_COUNT, |it| it.parse().expect("a number"));
    let client = fixture
        .cluster
        .connector()
        .client(TEST_TIMEOUT)
        .expect("a client");
    let create = async |n| {
        let name = StackName::new(format!("s{n:04}"));
        let submission = Submission::up(name, "empty.yaml", fixture.template("resources: {}"));
        client.submit(&submission).await.expect("a stack");
    };
    stream::iter(1..count).for_each_concurrent(32, create).await;
    fixture.submit("zoo", BLOCKED);

    fixture.visit("stacks").await;
    browser
        .wait_for_text(&format!("{},{:03} stacks", count / 1000, count % 1000))
        .await;
    browser
        .wait_for_text_in(".rows > :first-child", "zoo")
        .await;
    browser.run("scrollTo(0, document.body.scrollHeight)").await;
    browser.wait_for_text(&format!("s{:04}", count - 1)).await;
    browser
        .wait_for_value("document.querySelectorAll('.rows > li').length < 50", true)
        .await;
    browser.fill(SEARCH, "s0471").await;
    browser.wait_for_texts(NAMES, &["s0471"]).await;
    fixture.declare("up s0471-new", HEALTHY);
    fixture.anneal("stack delete s0471");
    browser.wait_for_texts(NAMES, &["s0471-new"]).await;
    fixture.finish().await;
}
