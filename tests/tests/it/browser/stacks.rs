//! The list of stacks.

use anneal_client::{StackName, Submission};
use anneal_tests::PATIENCE;
use futures_util::{StreamExt as _, stream};

use super::stage::{DESK, FINE, HELD_UP, Stage};

/// More than the page asks for at once. A debug build takes minutes to make 10,000, which the variable can ask for.
const MANY: usize = 1200;
const HOW_MANY: &str = "ANNEAL_BROWSER_STACKS";

const NAMES: &str = ".rows .name";
const SEARCH: &str = "Search by name, tag or reason";

#[tokio::test(flavor = "multi_thread")]
async fn what_has_failed_stands_first_and_stacks_are_found_by_word_status_and_namespace() {
    let stage = Stage::new(DESK).await;
    let browser = &stage.browser;
    stage.declare("up blog --tag public", FINE);
    stage.declare("up mail --namespace office", FINE);
    stage.declare("stack create shop", HELD_UP);
    for said in ["failed: net", "0 of 2", "created", ", from 127.0.0.1"] {
        browser.sees_in(".rows > :first-child", said).await;
    }
    browser.lists(NAMES, &["shop", "blog", "mail"]).await;

    for (word, found) in [("MAI", "mail"), ("public", "blog"), ("net", "shop")] {
        browser.fill(SEARCH, word).await;
        browser.lists(NAMES, &[found]).await;
    }
    browser.fill(SEARCH, "nowhere").await;
    browser.press("Show all").await;
    browser.click("//button[span='converged']").await;
    browser.lists(NAMES, &["blog", "mail"]).await;
    browser.choose("Namespace", "office").await;
    browser.lists(NAMES, &["mail"]).await;

    let query = "?status=converged&namespace=office";
    browser.until("location.search", query).await;
    stage.visit(&format!("stacks{query}")).await;
    browser.lists(NAMES, &["mail"]).await;
    stage.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn of_many_stacks_a_screenful_is_drawn_and_each_is_found() {
    let stage = Stage::new(DESK).await;
    let browser = &stage.browser;
    browser.go("about:blank").await;
    let many = std::env::var(HOW_MANY).map_or(MANY, |it| it.parse().expect("a number"));
    let client = stage.cluster.entrance().client(PATIENCE).expect("a client");
    let create = async |n| {
        let name = StackName::new(format!("s{n:04}"));
        let submission = Submission::up(name, "empty.yaml", stage.template("resources: {}"));
        client.submit(&submission).await.expect("a stack");
    };
    stream::iter(1..many).for_each_concurrent(32, create).await;
    stage.declare("stack create zoo", HELD_UP);

    stage.visit("stacks").await;
    browser
        .sees(&format!("{},{:03} stacks", many / 1000, many % 1000))
        .await;
    browser.sees_in(".rows > :first-child", "zoo").await;
    browser.run("scrollTo(0, document.body.scrollHeight)").await;
    browser.sees(&format!("s{:04}", many - 1)).await;
    browser
        .until("document.querySelectorAll('.rows > li').length < 50", true)
        .await;
    browser.fill(SEARCH, "s0471").await;
    browser.lists(NAMES, &["s0471"]).await;
    stage.declare("up s0471-new", FINE);
    stage.anneal("stack delete s0471");
    browser.lists(NAMES, &["s0471-new"]).await;
    stage.end().await;
}
