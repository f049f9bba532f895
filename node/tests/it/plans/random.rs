//! Property test that plans and applies an update between two random templates, with random drift.
//! The apply must execute only planned actions, and must leave no action waiting for approval.

use anneal_client::{PlanOptions, StackName, Submission};
use rand::{RngExt as _, SeedableRng as _, rngs::StdRng, seq::IndexedRandom as _};
use serde_json::{Value, json};

use super::{Fixture, PreviewedChange, capacity_of, group, id_of, object, submission};

const CASES: u64 = 40;
const RESOURCES: usize = 6;

/// Returns a random property value: either a number, or a reference to the id or an attribute of a
/// resource named in `earlier`.
fn value(rng: &mut StdRng, earlier: &[String]) -> Value {
    match (earlier.choose(rng), rng.random_range(0..5)) {
        (Some(name), 0) => id_of(name),
        (Some(name), 1) => capacity_of(name),
        (Some(name), 2) => json!({"get_attr": [name, "zone"]}),
        _ => json!(rng.random_range(1..4)),
    }
}

/// Generates random resources for a template. About 85% of the random choices come from `base`, and
/// the rest from `edits`. Two calls with the same `base` therefore produce similar templates.
pub(super) fn resources(mut base: StdRng, edits: &mut StdRng) -> Value {
    let mut choice = || match (base.random(), edits.random_bool(0.15)) {
        (seed, false) => StdRng::seed_from_u64(seed),
        (_, true) => StdRng::seed_from_u64(edits.random()),
    };
    let (mut resources, mut earlier) = (json!({}), Vec::new());
    for n in 0..RESOURCES {
        let mut resource = object(json!({
            "zone": value(&mut choice(), &earlier),
            "size": value(&mut choice(), &earlier),
            "image": value(&mut choice(), &earlier),
            "is_strict": choice().random_bool(0.5),
        }));
        if choice().random_bool(0.3) {
            resource["replacement_policy"] = json!("delete_first");
        }
        if choice().random_bool(0.8) {
            earlier.push(format!("r{n}"));
            resources[format!("r{n}")] = resource;
        }
    }
    resources["quota"] = object(json!({"size": choice().random_range(0..3)}));
    let member = object(json!({"size": value(&mut choice(), &earlier)}));
    resources["all"] = group(capacity_of("quota"), member);
    resources
}

pub(super) fn add_drift(fixture: &Fixture, rng: &mut StdRng) {
    for _ in 0..rng.random_range(0..3) {
        let resource = format!("r{}", rng.random_range(0..RESOURCES));
        match ["zone", "size", "image", ""].choose(rng) {
            Some(&"") | None => fixture.cloud.vanish(&resource),
            Some(property) => fixture.cloud.tamper(&resource, property, "drifted"),
        }
    }
}

fn is_planned(plan: &PreviewedChange, effect: &str) -> bool {
    let (action, name) = effect.split_once(' ').expect("an action and a resource");
    let Some(planned) = plan.resources.get(name) else {
        let mut unknown = plan.summary.unknown_groups.iter();
        return action == "create" && unknown.any(|it| name.starts_with(&format!("{it}/")));
    };
    let is_replaced = planned.action == "replace" || planned.may_be_replaced;
    planned.action == action
        || (is_replaced && action != "update")
        || (planned.may_be_deleted && action == "delete")
}

#[tokio::test(flavor = "multi_thread")]
async fn executed_actions_are_a_subset_of_planned_actions() {
    let fixture = Fixture::new().await;
    let (mut deletions, mut repairs) = (0, 0);
    for seed in 0..CASES {
        let mut rng = StdRng::seed_from_u64(seed);
        let base: u64 = rng.random();
        let mut next_template = || {
            let mut change = submission(&resources(StdRng::seed_from_u64(base), &mut rng));
            change.options.observe_interval_ms = Some(0);
            let stack = StackName::new(format!("case{seed}"));
            Submission { stack, ..change }
        };
        let (before, after) = (next_template(), next_template());
        fixture.cloud.state().objects.clear();
        fixture.converge(&before).await;
        add_drift(&fixture, &mut rng);

        let plan = || fixture.try_plan(after.clone(), PlanOptions::default());
        let applied = plan().await.unwrap();
        let effects = fixture.apply(&applied).await;
        for effect in &effects {
            let planned = applied.actions();
            assert!(
                is_planned(&applied, effect),
                "seed {seed}: `{effect}` of {effects:?} is not in {planned:?}"
            );
        }
        let remaining = plan().await.unwrap();
        assert!(
            !remaining.summary.has_changes,
            "seed {seed}: {remaining:#?}"
        );
        deletions += effects.iter().filter(|it| it.starts_with("delete")).count();
        repairs += applied.summary.drifted;
    }
    assert!(deletions > 20 && repairs > 10, "{deletions}, {repairs}");
}
