//! A cluster with a browser before it.

use std::fs;

use anneal_tests::{Anneal, Browser, Cluster};

pub(crate) const DESK: (u32, u32) = (1280, 900);
pub(crate) const PHONE: (u32, u32) = (360, 740);

/// `web` needs `net`, which fails at its first attempt: its program is not there.
pub(crate) const HELD_UP: &str = "resources:
  net: { type: Anneal::Command, properties: { create: [DIR/connect] } }
  web: { type: OS::Heat::Value, depends_on: net, properties: { value: served } }
";
pub(crate) const FINE: &str = "resources: { one: { type: OS::Heat::None } }";
/// `slow` runs until there is a file `gate`.
pub(crate) const GATED: &str = "resources:
  slow:
    type: Anneal::Command
    properties: { create: 'echo under way; until test -e DIR/gate; do sleep 0.1; done' }
  next: { type: OS::Heat::None, depends_on: slow }
";

pub(crate) struct Stage {
    pub(crate) browser: Browser,
    pub(crate) cluster: Cluster,
    /// Of the member that the browser asks.
    pub(crate) origin: String,
}

impl Stage {
    pub(crate) async fn new(size: (u32, u32)) -> Self {
        Self::before(Cluster::start(1, &[]), size).await
    }

    /// The browser is where `anneal ui` leads it, at the first member.
    pub(crate) async fn before(cluster: Cluster, (width, height): (u32, u32)) -> Self {
        let browser = Browser::open(width, height).await;
        let shown = cluster.credentials().map(|it| it.variables());
        let first = Anneal::against(cluster.members[0].address(), cluster.dir());
        let opened = first
            .showing(shown.unwrap_or_default())
            .json(&["ui", "--no-browser"]);
        let invitation = opened.expect("an address")["url"]
            .as_str()
            .expect("a text")
            .to_owned();
        let origin = invitation.split_once("/ui/").expect("a page").0.to_owned();
        browser.go(&invitation).await;
        browser.sees("No stacks yet").await;
        Self {
            browser,
            cluster,
            origin,
        }
    }

    /// With a version, and this test's directory for `DIR`.
    pub(crate) fn template(&self, text: &str) -> String {
        let text = text.replace("DIR", &self.cluster.dir().display().to_string());
        format!("heat_template_version: 2021-04-16\n{text}")
    }

    /// Runs a command, such as `stack create shop`, with this template.
    pub(crate) fn declare(&self, command: &str, text: &str) {
        self.write("stack.yaml", &self.template(text));
        self.anneal(&format!("{command} -f stack.yaml"));
    }

    pub(crate) fn anneal(&self, command: &str) {
        let words: Vec<&str> = command.split(' ').collect();
        self.cluster.anneal().ok(&words);
    }

    pub(crate) fn write(&self, file: &str, text: &str) {
        fs::write(self.cluster.dir().join(file), text).expect("a file");
    }

    pub(crate) fn read(&self, file: &str) -> Option<String> {
        fs::read_to_string(self.cluster.dir().join(file)).ok()
    }

    pub(crate) async fn visit(&self, page: &str) {
        self.browser.go(&format!("{}/ui/{page}", self.origin)).await;
    }

    /// Opens a resource by its box in the graph.
    pub(crate) async fn select(&self, resource: &str) {
        self.browser
            .click(&format!("//ol[@class='boxes']//a[.//bdi='{resource}']"))
            .await;
        self.browser.lists("#resource", &[resource]).await;
    }

    /// Waits for the revision first: the status alone may be that of the one before.
    pub(crate) async fn shows(&self, revision: u64, status: &str) {
        self.browser
            .sees_in(".stack-head", &format!("Revision {revision}"))
            .await;
        self.browser.lists("h1 + .badge", &[status]).await;
    }

    pub(crate) async fn end(self) {
        self.end_despite(&[]).await;
    }

    /// For a test that causes complaints with these words.
    pub(crate) async fn end_despite(self, expected: &[&str]) {
        let mut complaints = self.browser.complaints().await;
        complaints.retain(|it| !expected.iter().any(|words| it.contains(words)));
        assert_eq!(complaints, [""; 0]);
    }
}
