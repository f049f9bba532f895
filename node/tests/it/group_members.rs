//! Tests for group member selection and scaling signals on a single-member cluster.

mod unrequested;

use std::{fs, time::Duration};

use anneal_client::{Read, ResourceName, StackName, Submission, v1};
use anneal_test_support::eventually_async;
use serde_json::{Value, json};

use crate::heat_responses::create_stack;
use crate::service::{TestServer, file, id, template, up};

const STACK: &str = "web";

/// Template for a group member that creates a file and outputs its path as `OS::stack_id`. Creation
/// fails if another file is already there. Creating and deleting each take `delay` seconds.
const MEMBER: &str = "
parameters: { delay: { type: number, default: 0 } }
resources:
  file:
    type: Anneal::File
    properties: { path: { list_join: ['', [HOME/, { get_param: 'OS::stack_name' }]] }, content: '' }
  slow:
    type: OS::Heat::TestResource
    properties: { value: { get_attr: [file, path] }, wait_secs: { get_param: delay } }
outputs:
  OS::stack_id: { value: { get_attr: [file, path] } }
";

const SCALING_GROUP: &str = "
parameters:
  size: { type: number, default: SIZE }
  delay: { type: number, default: 0 }
  cooldown: { type: number, default: 0 }
  unrelated: { type: number, default: 0 }
resources:
  g:
    type: OS::Heat::AutoScalingGroup
    properties:
      min_size: 1
      max_size: 9
      desired_capacity: { get_param: size }
      cooldown: { get_param: cooldown }
      rolling_updates: { max_batch_size: 9 }
      resource: { type: member.yaml, properties: { delay: { get_param: delay } } }
  more:
    type: OS::Heat::ScalingPolicy
    properties: { auto_scaling_group_id: { get_resource: g }, adjustment_type: change_in_capacity, scaling_adjustment: 1 }
  less:
    type: OS::Heat::ScalingPolicy
    properties: { auto_scaling_group_id: { get_resource: g }, adjustment_type: change_in_capacity, scaling_adjustment: -1 }
  other: { type: OS::Heat::Value, properties: { value: { get_param: unrelated } } }
";

/// Template with a resource group that no other resource or output refers to. Anneal therefore does
/// not store the IDs that `get_resource` would return for the group's members.
const RESOURCE_GROUP: &str = "
parameters:
  size: { type: number, default: 3 }
  gone: { type: comma_delimited_list, default: [] }
resources:
  g:
    type: OS::Heat::ResourceGroup
    properties:
      count: { get_param: size }
      removal_policies: [{ resource_list: { get_param: gone } }]
      resource_def: { type: member.yaml }
";

fn scaling_group(size: u64) -> String {
    SCALING_GROUP.replace("SIZE", &size.to_string())
}

fn patch(parameters: &Value) -> Submission {
    let patch = json!({ "parameters": parameters }).to_string();
    Submission::patch(StackName::new(STACK), "patch.yaml", patch)
}

fn resource(name: &str) -> ResourceName {
    ResourceName::new(StackName::new(STACK), name)
}

struct Fixture(TestServer);

impl Fixture {
    async fn new() -> Self {
        let world = TestServer::with(|config| config.settings.conflict_attempts = 1).await;
        fs::create_dir(world.path("members")).unwrap();
        Self(world)
    }

    async fn with(body: &str) -> Self {
        let fixture = Self::new().await;
        fixture.apply(&fixture.submission(body)).await;
        fixture
    }

    fn path(&self, member: &str) -> String {
        let path = self.0.path(&format!("members/{STACK}-{member}"));
        path.display().to_string()
    }

    fn submission(&self, body: &str) -> Submission {
        let home = self.0.path("members").display().to_string();
        let mut submission = up(STACK, &template(body));
        let member = template(&MEMBER.replace("HOME", &home));
        submission.files = vec![file("member.yaml", &member)];
        submission
    }

    async fn apply(&self, submission: &Submission) -> v1::SubmitReply {
        let reply = self.0.client.submit(submission).await.unwrap();
        self.0.wait_converged(STACK, &reply).await;
        reply
    }

    /// Returns the names of the group members whose file exists, separated by spaces, such as `g-0
    /// g-1`.
    fn members(&self) -> String {
        let entries = fs::read_dir(self.0.path("members")).unwrap();
        let name = |entry: std::io::Result<fs::DirEntry>| {
            let name = entry.unwrap().file_name().into_string().unwrap();
            Some(name.strip_prefix("web-")?.to_owned())
        };
        let mut names: Vec<String> = entries.filter_map(name).collect();
        names.sort();
        names.join(" ")
    }

    /// Previews `submission`, and returns the names of the `file` resources that would be deleted.
    /// Each group member has such a resource.
    async fn previewed_deletions(&self, submission: &Submission) -> Vec<String> {
        let (_, resources) = self.0.preview(submission).await;
        let deleted = resources.into_iter();
        deleted
            .filter(|(name, action)| action == "delete" && name.ends_with("/file"))
            .map(|(name, _)| name)
            .collect()
    }

    async fn wait_for(&self, revision: u64, status: &str) {
        let goal = format!("revision {revision} is {status}");
        let reached = eventually_async(&goal, async || {
            let stack = self.0.show(STACK).await;
            (stack.revision >= revision && stack.status == status).then_some(stack.revision)
        });
        assert_eq!(reached.await, revision);
    }

    async fn signal(&self, policy: &str) {
        let client = &self.0.client;
        let sent = client
            .signal_resource(&id(), &resource(policy), "", "{}")
            .await;
        sent.unwrap();
    }

    /// Waits until the leader has processed all scaling signals sent so far.
    ///
    /// The leader processes stacks in creation order. This helper creates a new stack and signals
    /// it. Once that stack has scaled, the signals of all older stacks have been processed too.
    async fn flush_signals(&self) {
        let name = format!("probe-{}", id());
        let probe = scaling_group(1).replace(
            "{ type: member.yaml, properties: { delay: { get_param: delay } } }",
            "{ type: OS::Heat::None }",
        );
        self.0.up_and_converge(&name, &template(&probe)).await;
        let more = ResourceName::new(StackName::new(&name), "more");
        let sent = self.0.client.signal_resource(&id(), &more, "", "{}").await;
        sent.unwrap();
        let is_scaled = async || self.0.show(&name).await.revision == 2;
        eventually_async("the probe stack is scaled", is_scaled).await;
    }

    async fn heat(&self, method: &str, path: &str, body: &Value) -> Value {
        let (address, body) = (self.0.member.address(), body.to_string());
        let request = format!(
            "{method} {path} HTTP/1.1\r\nHost: {address}\r\nConnection: close\r\n\
             Content-Length: {}\r\n\r\n{body}",
            body.len()
        );
        let (head, body) = self.0.http(&request).await;
        assert!(head.starts_with("HTTP/1.1 200"), "{head}\n{body}");
        serde_json::from_str(&body).unwrap_or_default()
    }

    /// Marks a member of the group `g` as healthy or unhealthy through the Heat API, and returns
    /// the member's status.
    async fn mark_by_heat(&self, member: &str, unhealthy: bool) -> Value {
        let stacks = self.heat("GET", "/v1/default/stacks", &json!({})).await;
        let stack = stacks["stacks"][0]["id"].as_str().unwrap();
        let path = format!("/v1/default/stacks/{STACK}/{stack}/resources/g");
        let group = self.heat("GET", &path, &json!({})).await;
        let mut links = group["resource"]["links"].as_array().unwrap().iter();
        let nested = links.find(|link| link["rel"] == "nested").unwrap();
        let url = nested["href"].as_str().unwrap();
        let path = format!("{}/resources/{member}", &url[url.find("/v1/").unwrap()..]);
        let mark = json!({ "mark_unhealthy": unhealthy });
        self.heat("PATCH", &path, &mark).await;
        let shown = self.heat("GET", &path, &json!({})).await;
        shown["resource"]["resource_status"].clone()
    }

    async fn instance(&self, name: &str) -> u64 {
        let client = &self.0.client;
        let shown = client.show_resource(&resource(name), Read::default()).await;
        shown.unwrap().instance
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn shrinking_by_update_patch_or_signal_removes_the_failed_member() {
    let stack = Fixture::with(&scaling_group(2)).await;
    for (failing, revision) in [("g-2", 2), ("g-3", 4), ("g-4", 6)] {
        fs::write(stack.path(failing), "foreign").unwrap();
        let grow = stack.submission(&scaling_group(3));
        stack.0.client.submit(&grow).await.unwrap();
        stack.wait_for(revision, "failed").await;
        match failing {
            "g-2" => drop(stack.apply(&stack.submission(&scaling_group(2))).await),
            "g-3" => drop(stack.apply(&patch(&json!({ "size": 2 }))).await),
            _ => stack.signal("less").await,
        }
        stack.wait_for(revision + 1, "converged").await;
        fs::remove_file(stack.path(failing)).unwrap();
        assert_eq!(stack.members(), "g-0 g-1");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn member_marked_by_heat_is_removed_as_previewed_and_stays_removed() {
    let stack = Fixture::with(&scaling_group(3)).await;
    assert_eq!(stack.mark_by_heat("2", true).await, "CHECK_FAILED");
    assert_ne!(stack.mark_by_heat("2", false).await, "CHECK_FAILED");
    stack.mark_by_heat("1", true).await;
    let survivor = stack.instance("g/2/file").await;
    let shrink = patch(&json!({ "size": 2 }));
    assert_eq!(stack.previewed_deletions(&shrink).await, ["g/1/file"]);
    stack.apply(&shrink).await;
    stack.apply(&patch(&json!({ "unrelated": 1 }))).await;
    assert_eq!(stack.members(), "g-0 g-2");
    assert_eq!(stack.instance("g/2/file").await, survivor);
    stack.signal("more").await;
    stack.wait_for(4, "converged").await;
    assert_eq!(stack.members(), "g-0 g-2 g-3");
}

#[tokio::test(flavor = "multi_thread")]
async fn marking_a_nested_member_replaces_all_its_objects() {
    let stack = Fixture::with(RESOURCE_GROUP).await;
    let names = ["g/1/file", "g/1/slow", "g/0/file"];
    let mut before = Vec::new();
    for name in names {
        before.push(stack.instance(name).await);
    }
    let client = &stack.0.client;
    let marked = client
        .mark_resource(&id(), &resource("g/1"), true, "")
        .await;
    marked.unwrap();
    stack.wait_for(1, "converged").await;
    for (name, before) in names.into_iter().zip(before) {
        let is_replaced = stack.instance(name).await != before;
        assert_eq!(is_replaced, name.starts_with("g/1/"), "{name}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn removal_by_stack_id_works_in_a_patch_and_an_unknown_entry_warns() {
    let stack = Fixture::with(RESOURCE_GROUP).await;
    let remove = patch(&json!({ "size": 2, "gone": [stack.path("g-0")] }));
    assert_eq!(stack.previewed_deletions(&remove).await, ["g/0/file"]);
    assert_eq!(stack.apply(&remove).await.warnings, []);
    assert_eq!(stack.members(), "g-1 g-2");
    let grown = stack.apply(&patch(&json!({ "size": 3 }))).await;
    assert_eq!(
        grown.warnings,
        [],
        "an entry that has removed its member should not warn"
    );
    assert_eq!(stack.members(), "g-1 g-2 g-3");

    let typo = patch(&json!({ "gone": ["typo"] }));
    let (preview, _) = stack.0.preview(&typo).await;
    for warnings in [preview.warnings, stack.apply(&typo).await.warnings] {
        let expected = "\"typo\" matches no member of g";
        assert!(warnings[0].message.starts_with(expected), "{warnings:?}");
    }
    assert_eq!(stack.members(), "g-1 g-2 g-3");
}

#[tokio::test(flavor = "multi_thread")]
async fn removal_by_reference_works_inside_templates_and_groups() {
    let stack = Fixture::new().await;
    let outer = |gone: &str| {
        let mut submission = stack.submission(&format!(
            "resources:
  outer:
    type: OS::Heat::ResourceGroup
    properties: {{ count: 2, resource_def: {{ type: inner.yaml, properties: {{ size: 2, gone: [{gone}] }} }} }}"
        ));
        let inner = file("inner.yaml", &template(RESOURCE_GROUP));
        submission.files.push(inner);
        submission
    };
    stack.apply(&outer("")).await;
    stack.apply(&outer(&stack.path("outer-1-g-0"))).await;
    let expected = "outer-0-g-0 outer-0-g-1 outer-1-g-1 outer-1-g-2";
    assert_eq!(stack.members(), expected);
}

#[tokio::test(flavor = "multi_thread")]
async fn removed_members_stay_removed_when_the_count_is_deferred_or_the_group_is_renamed() {
    let stack = Fixture::with(RESOURCE_GROUP).await;
    stack
        .apply(&patch(&json!({ "size": 2, "gone": ["0"] })))
        .await;
    let survivor = stack.instance("g/2/slow").await;
    let literal = RESOURCE_GROUP.replace("default: 3", "default: 2");
    let deferred = literal.replace("{ get_param: size }", "{ get_attr: [count, value] }")
        + "  count: { type: OS::Heat::Value, properties: { value: 2 } }\n";
    stack
        .0
        .client
        .submit(&stack.submission(&deferred))
        .await
        .unwrap();
    stack.wait_for(4, "converged").await;
    assert_eq!(stack.members(), "g-1 g-2");
    let renamed = literal.replace("  g:", "  h:") + "moved: { g: h }\n";
    stack.apply(&stack.submission(&renamed)).await;
    assert_eq!(stack.members(), "h-1 h-2");
    assert_eq!(stack.instance("h/2/slow").await, survivor);
}

#[tokio::test(flavor = "multi_thread")]
async fn group_cooldown_starts_with_an_update_in_a_group_of_the_heat_api() {
    let stack = Fixture::new().await;
    let member = MEMBER.replace("HOME", &stack.0.path("members").display().to_string());
    let body = json!({
        "template": template(&scaling_group(2)), "files": { "member.yaml": template(&member) },
    });
    create_stack(&stack.0, STACK, body, "CREATE_COMPLETE").await;
    stack.apply(&patch(&json!({ "cooldown": 3600 }))).await;
    stack.signal("more").await;
    stack.signal("less").await;
    stack.flush_signals().await;
    // Both signals arrived during the cooldown and were ignored. They must stay ignored after the
    // cooldown is set to 0.
    stack.apply(&patch(&json!({ "cooldown": 0 }))).await;
    stack.flush_signals().await;
    stack.wait_for(3, "converged").await;
    assert_eq!(stack.members(), "g-0 g-1");
}

#[tokio::test(flavor = "multi_thread")]
async fn signals_during_scaling_are_ignored() {
    let stack = Fixture::new().await;
    let mut submission = stack.submission(&scaling_group(1));
    let hooks =
        "resource_registry: {resources: {g: {'1': {file: {hooks: [pre-create, pre-delete]}}}}}";
    submission.environments = vec![file("hooks.yaml", hooks)];
    stack.apply(&submission).await;
    let held = resource("g/1/file");
    let signal_at = async |hook: &str| {
        eventually_async("the member reaches its hook", async || {
            let shown = stack.0.client.show_resource(&held, Read::default()).await;
            shown.is_ok_and(|shown| shown.hook == hook)
        })
        .await;
        stack.signal("more").await;
        stack.flush_signals().await;
        stack.0.client.clear_hook(&id(), &held, hook).await.unwrap();
    };
    stack.signal("more").await;
    signal_at("pre-create").await;
    stack.wait_for(2, "converged").await;
    stack.flush_signals().await;
    stack.signal("more").await;
    stack.wait_for(3, "converged").await;
    assert_eq!(stack.members(), "g-0 g-1 g-2");

    let shrink = patch(&json!({ "size": 2, "unrelated": 1 }));
    stack.apply(&shrink).await;
    stack
        .0
        .client
        .submit(&patch(&json!({ "size": 1 })))
        .await
        .unwrap();
    signal_at("pre-delete").await;
    stack.wait_for(5, "converged").await;
    stack.flush_signals().await;
    stack.wait_for(5, "converged").await;
    assert_eq!(stack.members(), "g-2");
}

#[tokio::test(flavor = "multi_thread")]
async fn cooldown_starts_when_scaling_ends() {
    let stack = Fixture::with(&scaling_group(1)).await;
    stack
        .apply(&patch(&json!({ "delay": 4, "cooldown": 3 })))
        .await;
    // This signal scales the group immediately. The stack update above started no cooldown, because
    // that happens only for groups created through the Heat API.
    stack.signal("more").await;
    stack.wait_for(3, "converged").await;
    // The first signal was sent more than 3 s ago, but the cooldown began only when scaling ended.
    // This second signal must therefore be ignored.
    stack.signal("more").await;
    tokio::time::sleep(Duration::from_secs(3)).await;
    stack.wait_for(3, "converged").await;
    stack.signal("more").await;
    stack.wait_for(4, "converged").await;
    assert_eq!(stack.members(), "g-0 g-1 g-2");
}

/// The size 100 is stored in a hidden parameter, and occurs in the plain values `n100-…`. A hundred
/// members are also enough for their ids to be read by a range scan.
#[tokio::test(flavor = "multi_thread")]
async fn large_group_lists_plain_attributes_and_masks_only_secret_ones() {
    let member = "
parameters: { name: { type: string }, key: { type: string, hidden: true } }
outputs:
  name: { value: { get_attr: [name, value] } }
  key: { value: { get_param: key } }
  OS::stack_id: { value: { get_param: name } }
resources:
  name: { type: OS::Heat::Value, properties: { value: { get_param: name } } }
";
    let group = "
parameters:
  size: { type: number, default: 100 }
  key: { type: string, hidden: true, default: swordfish }
resources:
  g:
    type: OS::Heat::ResourceGroup
    properties:
      count: { get_param: size }
      resource_def: { type: member.yaml, properties: { name: 'n100-%index%', key: { get_param: key } } }
outputs:
  ids: { value: { get_attr: [g, refs] } }
  keys: { value: { get_attr: [g, key] } }
  names: { value: { get_attr: [g, name] } }
";
    let stack = Fixture::new().await;
    let mut submission = up(STACK, &template(group));
    submission.files = vec![file("member.yaml", &template(member))];
    stack.apply(&submission).await;
    for size in [100, 101, 100] {
        stack.apply(&patch(&json!({ "size": size }))).await;
        let outputs = stack.0.show(STACK).await.outputs;
        let [ids, keys, names] = outputs.as_slice() else {
            panic!("expected three outputs: {outputs:?}");
        };
        assert!(keys.hidden && !keys.json.contains("swordfish"), "{keys:?}");
        let expected = Value::from_iter((0..size).map(|index| format!("n100-{index}")));
        for plain in [ids, names] {
            assert_eq!(
                (plain.sensitive, &plain.json),
                (false, &expected.to_string())
            );
        }
    }
}
