//! Tests for the cluster page of the web UI.

use anneal_test_harness::Cluster;

use super::fixture::{BrowserFixture, DESKTOP, GATED};

const MEMBERS: &str = ".beside > :first-child tbody";
const ENGINES: &str = ".beside > :last-child tbody";

#[tokio::test(flavor = "multi_thread")]
async fn cluster_page_shows_load_alarms_and_lost_quorum() {
    let mut fixture =
        BrowserFixture::with_cluster(Cluster::start(2, &["--capacity", "7"]), DESKTOP).await;
    let browser = &fixture.browser;
    fixture.submit("work", GATED);
    fixture.visit("cluster").await;
    browser.wait_for_text_in(MEMBERS, "leader\tnone").await;
    browser.wait_for_text_in(ENGINES, "1 of 7").await;
    browser.press("Drain").await;
    browser.wait_for_text_in(ENGINES, "draining").await;

    // Adding a member with a different encryption key is the fastest way to raise an alarm.
    fixture.write("key", &"k".repeat(40));
    let key = fixture.cluster.dir().join("key").display().to_string();
    fixture
        .cluster
        .add(&["--learner", "--encryption-key-file", &key]);
    browser
        .wait_for_text_in(".alarms", "encryption differs")
        .await;
    fixture.visit("stacks").await;
    browser.click("//header//a[span[@class='alarm']]").await;

    fixture.cluster.members[2].kill();
    browser.wait_for_text("1 member unreachable").await;
    browser
        .wait_for_text_in(MEMBERS, "learner\tunreachable")
        .await;
    fixture.cluster.members[1].kill();
    browser
        .wait_for_text("No leader: changes are unavailable")
        .await;
    // The page must show the killed member's engine as unreachable, even though no leader remains
    // to expire the engine's lease.
    browser.wait_for_text_in(ENGINES, "2\tunreachable").await;
    fixture.visit("stacks").await;
    browser
        .wait_for_text_in("#live", fixture.cluster.members[1].address())
        .await;
    fixture.finish().await;
}
