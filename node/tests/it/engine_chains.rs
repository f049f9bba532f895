//! Tests updates of long dependency chains. The leader assigns several consecutive updates of a
//! chain to a single engine at once, and the engine runs them in order. Such a batch is called a
//! chunk.

use std::sync::Arc;

use anneal_node::Member;
use anneal_proto::v1::Verb;
use anneal_statemachine::id::InstanceId;
use anneal_statemachine::view::Status;
use tempfile::TempDir;

use crate::cluster::config;
use crate::engine::{
    FakeCloud, IMPOSSIBLE, NEEDS_REPLACEMENT, start_alone, submit, until_converged, until_status,
};

const THING: &str = "Test::Stateless";
const VALUE: &str = "OS::Heat::Value";

/// Returns a template in which each `rN` depends on its predecessor. `link` returns the type and the
/// value of a resource.
fn chain(length: u64, link: impl Fn(u64) -> (&'static str, String)) -> String {
    let mut template = String::from("heat_template_version: 2021-04-16\nresources:\n");
    for n in 0..length {
        let (kind, value) = link(n);
        let previous = n.checked_sub(1).map_or(String::new(), |n| format!("r{n}"));
        template += &format!(
            "  r{n}: {{type: {kind}, depends_on: [{previous}], properties: {{value: {value}}}}}\n"
        );
    }
    template
}

fn previous_value(n: u64) -> String {
    format!("{{get_attr: [r{}, value]}}", n - 1)
}

struct Fixture {
    member: Member,
    world: Arc<FakeCloud>,
    _directory: TempDir,
}

impl Fixture {
    async fn create(template: &str) -> Self {
        let directory = tempfile::tempdir().unwrap();
        let world = Arc::new(FakeCloud::new());
        let mut config = config(directory.path(), &[]);
        config.capacity = 64;
        let member = start_alone(config, &world).await;
        let stack = submit(&member, Verb::Create, "chain", template, None).await;
        until_converged(&member, stack).await;
        world.effects.lock().unwrap().clear();
        Self {
            member,
            world,
            _directory: directory,
        }
    }

    /// Returns the number of log entries that the update takes.
    async fn update(&self, template: &str) -> u64 {
        let before = self.member.replica().progress().1;
        let stack = submit(&self.member, Verb::Update, "chain", template, None).await;
        until_converged(&self.member, stack).await;
        self.member.replica().progress().1 - before
    }

    fn has_object(&self, value: &str) -> bool {
        let objects = self.world.objects.lock().unwrap();
        objects.values().any(|object| object.value == value)
    }

    /// Returns the provider calls since the stack was created, in order.
    async fn finish(self) -> Vec<(&'static str, String)> {
        self.member.shutdown().await.unwrap();
        self.world.effects.lock().unwrap().clone()
    }
}

fn calls(action: &'static str, links: std::ops::Range<u64>) -> Vec<(&'static str, String)> {
    links.map(|n| (action, format!("r{n}"))).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn edited_chain_needs_few_entries() {
    let template = |value: &str| chain(256, |_| ("OS::Heat::None", value.into()));
    let fixture = Fixture::create(&template("old")).await;
    let entries = fixture.update(&template("new")).await;
    assert!(entries <= 32, "{entries} entries for four chunks");
    fixture.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn new_value_spreads_in_few_entries_until_it_is_cut_off() {
    let template = |value: &str| {
        chain(200, |n| match n {
            0 => (VALUE, value.into()),
            100 | 199 => (THING, previous_value(n)),
            150 => (
                VALUE,
                format!("{{str_split: ['-', {}, 0]}}", previous_value(n)),
            ),
            _ => (VALUE, previous_value(n)),
        })
    };
    let fixture = Fixture::create(&template("same-old")).await;
    let entries = fixture.update(&template("same-new")).await;
    assert!(entries <= 32, "{entries} entries for 150 updates");
    assert!(fixture.has_object("same-new"));
    let updated = fixture.member.replica().read(|machine| {
        let instances = (1..=200).filter_map(|id| machine.instance(InstanceId(id)));
        instances.filter(|it| it.row.updated_s != 0).count()
    });
    assert_eq!(updated, 151);
    assert_eq!(fixture.finish().await, calls("update", 100..101));
}

#[tokio::test(flavor = "multi_thread")]
async fn objects_that_reference_each_other_are_updated_once_and_in_order() {
    let template = |value: &str| {
        chain(100, |n| match n {
            0 | 49 => (THING, value.into()),
            50 => (
                THING,
                format!("{{list_join: ['-', [{value}, {}]]}}", previous_value(n)),
            ),
            _ => (
                THING,
                format!(
                    "{{list_join: ['-', [{value}, {{get_resource: r{}}}]]}}",
                    n - 1
                ),
            ),
        })
    };
    let fixture = Fixture::create(&template("old")).await;
    let entries = fixture.update(&template("new")).await;
    // Without batching, each update needs two log entries: one assigns the update to an engine, and
    // one records the result. That would be 200 entries. Allow 100 for the results, but require
    // most assignments to share entries.
    assert!(entries < 150, "{entries} entries for 100 updates");
    assert!(fixture.has_object("new-new"));
    assert_eq!(fixture.finish().await, calls("update", 0..100));
}

#[tokio::test(flavor = "multi_thread")]
async fn stateful_objects_are_assigned_individually() {
    let template = |value: &str| chain(12, |_| ("Test::Thing", value.into()));
    let fixture = Fixture::create(&template("old")).await;
    let entries = fixture.update(&template("new")).await;
    assert!(entries >= 24, "{entries} entries for 12 updates");
    fixture.finish().await;
}

/// Returns a template with a dependency chain of 12 objects. `r5` has the value `middle`, and all
/// others have `value`.
fn with_middle(value: &str, middle: &str) -> String {
    chain(12, |n| (THING, if n == 5 { middle } else { value }.into()))
}

#[tokio::test(flavor = "multi_thread")]
async fn failure_stops_the_rest_of_the_chain() {
    let fixture = Fixture::create(&with_middle("old", "old")).await;
    let template = with_middle("new", IMPOSSIBLE);
    let stack = submit(&fixture.member, Verb::Update, "chain", &template, None).await;
    until_status(&fixture.member, stack, Some(Status::Failed)).await;
    assert_eq!(
        fixture.finish().await,
        [calls("update", 0..5), calls("refuse", 5..6)].concat()
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn rest_of_the_chain_waits_for_a_replacement() {
    let fixture = Fixture::create(&with_middle("old", "old")).await;
    fixture.update(&with_middle("new", NEEDS_REPLACEMENT)).await;
    let mut effects = fixture.finish().await;
    effects.retain(|(action, name)| (*action, name.as_str()) != ("delete", "r5"));
    let expected = [
        calls("update", 0..5),
        calls("create", 5..6),
        calls("update", 6..12),
    ];
    assert_eq!(effects, expected.concat());
}
