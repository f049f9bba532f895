//! The page of the cluster.

use anneal_tests::Cluster;

use super::stage::{DESK, GATED, Stage};

const MEMBERS: &str = ".beside > :first-child tbody";
const ENGINES: &str = ".beside > :last-child tbody";

#[tokio::test(flavor = "multi_thread")]
async fn work_an_alarm_a_lost_member_and_a_lost_quorum_are_seen() {
    let mut stage = Stage::before(Cluster::start(2, &["--capacity", "7"]), DESK).await;
    let browser = &stage.browser;
    stage.declare("stack create work", GATED);
    stage.visit("cluster").await;
    browser.sees_in(MEMBERS, "leader\tnone").await;
    browser.sees_in(ENGINES, "1 of 7").await;
    browser.press("Drain").await;
    browser.sees_in(ENGINES, "draining").await;

    // Of all alarms, a member with a key of its own raises one soonest.
    stage.write("key", &"k".repeat(40));
    let key = stage.cluster.dir().join("key").display().to_string();
    stage
        .cluster
        .add(&["--learner", "--encryption-key-file", &key]);
    browser.sees_in(".alarms", "encryption differs").await;
    stage.visit("stacks").await;
    browser.click("//header//a[span[@class='alarm']]").await;

    stage.cluster.members[2].kill();
    browser.sees("1 member unreachable").await;
    browser.sees_in(MEMBERS, "learner\tunreachable").await;
    stage.cluster.members[1].kill();
    browser.sees("No leader: changes are unavailable").await;
    stage.visit("stacks").await;
    browser
        .sees_in("#live", stage.cluster.members[1].address())
        .await;
    stage.end().await;
}
