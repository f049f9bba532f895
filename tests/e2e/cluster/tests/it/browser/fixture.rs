//! Test fixture that combines a cluster and a browser.

use std::fs;

use anneal_test_harness::{Anneal, Browser, Cluster, eventually_async};

pub(crate) const DESKTOP: (u32, u32) = (1280, 900);
pub(crate) const PHONE: (u32, u32) = (360, 740);

/// Template in which `web` depends on `net`, and `net` fails because its executable does not exist.
pub(crate) const BLOCKED: &str = "resources:
  net: { type: Anneal::Command, properties: { create: [DIR/connect] } }
  web: { type: OS::Heat::Value, depends_on: net, properties: { value: served } }
";
pub(crate) const HEALTHY: &str = "resources: { one: { type: OS::Heat::None } }";
/// Template in which `slow` runs until the file `gate` exists.
pub(crate) const GATED: &str = "resources:
  slow:
    type: Anneal::Command
    properties: { create: 'echo in progress; until test -e DIR/gate; do sleep 0.1; done' }
  next: { type: OS::Heat::None, depends_on: slow }
";
/// A template that can trigger approval requests. The paths of two directories contain the id of
/// `port`, and `port` gets a new id on every create. Recreating `port` therefore replaces both
/// directories, which needs approval.
const PORT: &str = r#"resources:
  port:
    type: Anneal::Command
    drift: heal
    properties:
      create: 'echo >> DIR/ports; touch DIR/port; echo "{\"id\": \"p$(wc -l < DIR/ports)\"}"'
      read: [test, -e, DIR/port]
  data:
    type: Anneal::Directory
    properties: { path: { list_join: ['-', [DIR/data, { get_resource: port }]] } }
  logs:
    type: Anneal::Directory
    properties: { path: { list_join: ['-', [DIR/logs, { get_resource: port }]] } }
"#;

pub(crate) struct BrowserFixture {
    pub(crate) browser: Browser,
    pub(crate) cluster: Cluster,
    /// Origin of the member that the browser connects to.
    pub(crate) origin: String,
}

impl BrowserFixture {
    pub(crate) async fn new(size: (u32, u32)) -> Self {
        Self::with_cluster(Cluster::start(1, &[]), size).await
    }

    /// Opens a browser at the URL that `anneal ui` prints for the first member of `cluster`.
    pub(crate) async fn with_cluster(cluster: Cluster, (width, height): (u32, u32)) -> Self {
        let browser = Browser::open(width, height).await;
        let variables = cluster.credentials().map(|it| it.variables());
        let first = Anneal::against(cluster.members[0].address(), cluster.dir());
        let opened = first
            .with_variables(variables.unwrap_or_default())
            .json(&["ui", "--no-browser"]);
        let sign_in_url = opened.expect("an address")["url"]
            .as_str()
            .expect("a string")
            .to_owned();
        let origin = sign_in_url.split_once("/ui/").expect("a page").0.to_owned();
        browser.navigate(&sign_in_url).await;
        browser.wait_for_text("No stacks yet").await;
        Self {
            browser,
            cluster,
            origin,
        }
    }

    /// Prepends the template version to `text` and replaces `DIR` with the test's directory.
    pub(crate) fn template(&self, text: &str) -> String {
        let text = text.replace("DIR", &self.cluster.dir().display().to_string());
        format!("heat_template_version: 2021-04-16\n{text}")
    }

    /// Runs a command, such as `up shop`, with `text` as its template.
    pub(crate) fn declare(&self, command: &str, text: &str) {
        self.write("stack.yaml", &self.template(text));
        self.anneal(&format!("{command} -f stack.yaml"));
    }

    /// Submits `text` as a template without waiting for the stack. `arguments` start with the
    /// stack's name.
    pub(crate) fn submit(&self, arguments: &str, text: &str) {
        self.write("stack.yaml", &self.template(text));
        let words = Vec::from_iter(arguments.split(' ').chain(["-f", "stack.yaml"]));
        self.cluster.anneal().submit(&words);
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

    pub(crate) async fn wait_for_file(&self, file: &str, content: &str) {
        eventually_async(file, async || match self.read(file) {
            Some(found) if found == content => Ok(()),
            other => Err(format!("{other:?}")),
        })
        .await;
    }

    pub(crate) fn exists(&self, file: &str) -> bool {
        self.cluster.dir().join(file).exists()
    }

    /// Creates a stack with two replacements that wait for approval.
    ///
    /// Applies the `PORT` template, in which a file named `port` simulates a network port. Then
    /// deletes that file outside Anneal and runs a drift check. The recreated port has a new id,
    /// which forces the replacement of the directories `data-p1` and `logs-p1`.
    pub(crate) fn declare_held(&self, name: &str) {
        self.declare(&format!("up {name}"), PORT);
        fs::remove_file(self.cluster.dir().join("port")).expect("the port should exist");
        self.cluster.anneal().run(&["stack", "check", name]);
    }

    pub(crate) async fn visit(&self, page: &str) {
        self.browser
            .navigate(&format!("{}/ui/{page}", self.origin))
            .await;
    }

    /// Opens a resource by clicking its node in the graph.
    pub(crate) async fn select(&self, resource: &str) {
        self.browser
            .click(&format!("//ol[@class='boxes']//a[.//bdi='{resource}']"))
            .await;
        self.browser.wait_for_texts("#resource", &[resource]).await;
    }

    /// Waits until the page shows `revision` with `status`. The revision is checked first, because
    /// the status could still belong to the previous revision.
    pub(crate) async fn wait_for_status(&self, revision: u64, status: &str) {
        self.browser
            .wait_for_text_in(".stack-head", &format!("Revision {revision}"))
            .await;
        self.browser.wait_for_texts("h1 + .badge", &[status]).await;
    }

    pub(crate) async fn finish(self) {
        self.finish_ignoring(&[]).await;
    }

    /// Asserts that the browser logged no errors, except for errors that contain an `expected`
    /// substring.
    pub(crate) async fn finish_ignoring(self, expected: &[&str]) {
        let mut errors = self.browser.console_errors().await;
        errors.retain(|it| !expected.iter().any(|words| it.contains(words)));
        assert_eq!(errors, [""; 0]);
    }
}
