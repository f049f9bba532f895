//! One stack: its graph, and why each resource is where it is.

use std::os::unix::fs::symlink;

use super::stage::{DESK, FINE, GATED, HELD_UP, Stage};

/// Whether a line of the graph goes behind a box.
const CROSSES: &str = "
    const boxes = [...document.querySelectorAll('.boxes > li')];
    const isHidden = ({ x, y }) => boxes.some(it =>
        x > it.offsetLeft + 1 && x < it.offsetLeft + it.offsetWidth - 1 &&
        y > it.offsetTop + 1 && y < it.offsetTop + it.offsetHeight - 1);
    return [...document.querySelectorAll('.lines path')].some(line =>
        Array.from({ length: 50 }, (_, at) => line.getPointAtLength(line.getTotalLength() * at / 50)).some(isHidden))";

#[tokio::test(flavor = "multi_thread")]
async fn what_waits_leads_to_what_holds_it_up_and_goes_on_when_that_is_mended() {
    let stage = Stage::new(DESK).await;
    let browser = &stage.browser;
    // A way longer than is told step by step, and a layer wider than the window.
    let after = |name: String, other: String| {
        format!("  {name}: {{ type: OS::Heat::None, depends_on: {other} }}\n")
    };
    let long = (1..15).map(|n| after(format!("r{n}"), format!("r{}", n - 1)));
    let wide = (0..8).map(|n| after(format!("w{n}"), "web".into()));
    let others: String = long
        .chain(wide)
        .chain([after("r0".into(), "web".into())])
        .collect();
    stage.declare("stack create shop", &format!("{HELD_UP}{others}"));

    browser.press("shop").await;
    stage.shows(1, "failed").await;
    browser.lists(".box.is-failed .name", &["net"]).await;
    browser.sees("Blocks 24 other resources").await;
    assert_eq!(browser.run(CROSSES).await, false);
    browser.press("Retry").await;
    browser.sees("Retrying all failed resources").await;

    stage.select("r14").await;
    browser.sees("waiting for r13").await;
    browser
        .sees_in(".chain", "was not found or is not executable")
        .await;
    browser.press("net").await;
    browser
        .sees_in(".events", "was not found or is not executable")
        .await;
    // While it is broken: once mended, it might be tried again by itself first.
    browser.press("Retry now").await;
    browser.sees("Retrying net").await;

    symlink("/bin/true", stage.cluster.dir().join("connect")).expect("a program");
    stage.anneal("stack update shop -f stack.yaml");
    stage.shows(1, "converged").await;
    browser.lists(".box:not(.is-settled)", &[]).await;
    browser.sees_in(".events", "created").await;
    browser.press("Cluster").await;
    browser.sees_in(".events", "retry shop / net").await;
    stage.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_open_resource_is_followed_when_it_starts_goes_and_comes_back() {
    let stage = Stage::new(DESK).await;
    let browser = &stage.browser;
    let late = "  late: { type: Anneal::Command, depends_on: slow, properties: { create: 'echo at last' } }";
    let work = format!("{GATED}{late}");
    stage.declare("stack create work", &work);
    stage.visit("stacks/default/work/resource/late").await;
    browser.sees("waiting for slow").await;
    stage.write("gate", "");
    browser.sees_in(".log", "at last").await;
    stage.declare("up work", FINE);
    browser.sees("no longer in the stack").await;
    stage.declare("up work", &work);
    browser
        .sees_in(".resource", "up to date with the template")
        .await;
    stage.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn drift_that_somebody_else_has_found_is_shown_beside_what_was_declared() {
    let stage = Stage::new(DESK).await;
    let browser = &stage.browser;
    let page = "resources:
  other: { type: OS::Heat::None }
  page: { type: Anneal::File, properties: { path: DIR/page, content: one } }";
    stage.declare("up site --drift report", page);
    // With the words by which the member joins differences.
    let other = "two\", is 3; /mode: 4";
    stage.write("page", other);
    stage.cluster.anneal().run(&["stack", "check", "site"]);

    browser.sees_in(".rows", "1 drifted").await;
    browser.press("site").await;
    browser.sees("Drift detected").await;
    browser.lists(".box.is-drifted .name", &["page"]).await;
    browser.press("Resources").await;
    browser.lists(".rows .what", &["other", "page"]).await;
    browser.choose("Phase", "drifted").await;
    browser.lists(".rows .what", &["page"]).await;
    browser.press("page").await;
    browser.lists(".differs td", &["one", other]).await;
    browser.sees_in(".sides", "(before drift)").await;
    browser.sees("when the drift was first detected").await;

    stage.write("page", "three");
    browser.press("Check drift").await;
    browser.lists(".differs td", &["one", "three"]).await;
    stage.write("page", "one");
    stage.anneal("stack check site");
    browser.lists(".differs, .is-drifted", &[]).await;
    stage.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_folded_box_tells_of_drift_in_it() {
    let stage = Stage::new(DESK).await;
    let browser = &stage.browser;
    let fleet = "resources:
  disks: { type: OS::Heat::ResourceGroup, properties: { count: 130, resource_def: { type: OS::Heat::None } } }
  one: { type: Anneal::File, properties: { path: DIR/one, content: one } }
  two: { type: Anneal::File, properties: { path: DIR/two, content: two } }
";
    stage.declare("up fleet --drift report", fleet);
    browser.press("fleet").await;
    browser.sees_in(".box.is-settled", "2 × File").await;
    stage.write("two", "other");
    stage.cluster.anneal().run(&["stack", "check", "fleet"]);
    browser.lists(".box.is-drifted .title", &["2 × File"]).await;
    browser.sees_in(".box.is-drifted .kind", "1 drifted").await;
    stage.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_folded_stack_names_what_fails_moves_and_waits() {
    let stage = Stage::new(DESK).await;
    let browser = &stage.browser;
    // The member explains a stack by its first thousand names, and these have nothing to say.
    let fleet = "resources:
  disks: { type: OS::Heat::ResourceGroup, properties: { count: 1100, resource_def: { type: OS::Heat::None } } }
  slow: { type: Anneal::Command, properties: { create: [sleep, '600'] } }
  web: { type: OS::Heat::Value, depends_on: zone, properties: { value: 1 } }
  zone: { type: Anneal::Command, properties: { create: [DIR/missing] } }
";
    stage.declare("stack create fleet", fleet);
    browser.press("fleet").await;
    browser.sees_in(".box.is-settled", "1,100 × None").await;
    browser.sees_in(".box.is-failed .kind", "1 failed").await;
    browser.lists(".box.is-waiting .title", &["web"]).await;
    browser
        .sees_in(".reasons", "was not found or is not executable")
        .await;
    browser.lists(".side .name", &["zone", "slow", "web"]).await;
    browser.click("//a[span='2 × Command']").await;
    browser.lists(".rows .name", &["slow", "zone"]).await;
    stage.end().await;
}
