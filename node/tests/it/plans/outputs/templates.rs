//! The planned outputs of templates, and templates that read planned outputs.

use anneal_client::v1::Verb;
use anneal_node::submit::ReceivedSubmission;
use rand::{RngExt as _, SeedableRng as _, rngs::StdRng};
use serde_json::{Value, json};

use super::{Predictor, request};
use crate::plans::{capacity_of, document, group, id_of, object, random};

fn template(resources: &Value, outputs: &Value) -> ReceivedSubmission {
    let mut document = document(resources);
    let outputs = outputs.as_object().unwrap().iter();
    let outputs = outputs.map(|(name, value)| (name.clone(), json!({"value": value})));
    document["outputs"] = outputs.collect();
    request(Verb::Up, &document.to_string())
}

fn disks(size: u32, zone: &str) -> ReceivedSubmission {
    let resources = json!({
        "a": object(json!({"size": size, "zone": zone})),
        "b": object(json!({"size": 1})),
        "key": {"type": "OS::Heat::RandomString"},
    });
    let outputs = json!({
        "a": {"capacity": capacity_of("a"), "zone": {"get_attr": ["a", "zone"]}},
        "b": capacity_of("b"),
    });
    template(&resources, &outputs)
}

#[tokio::test(flavor = "multi_thread")]
async fn only_the_parts_that_may_change_are_unknown() {
    let predictor = Predictor::new().await;
    let created = predictor.apply(disks(1, "x")).await;
    let unknown = json!({"capacity": "?", "zone": "?"});
    assert_eq!(created.values(), json!({"a": unknown, "b": "?"}));
    let updated = predictor.apply(disks(2, "x")).await;
    let resized = json!({"a": {"capacity": "?", "zone": "x"}, "b": 1});
    assert_eq!(updated.values(), resized);
    let replaced = predictor.apply(disks(2, "y")).await;
    assert_eq!(replaced.values(), json!({"a": unknown, "b": 1}));

    predictor.fixture.cloud.vanish("b");
    let recreated = predictor.apply(disks(2, "y")).await;
    assert_eq!(recreated.values()["b"], "?");
}

#[tokio::test(flavor = "multi_thread")]
async fn patches_rollbacks_and_deletions_have_planned_outputs() {
    let predictor = Predictor::new().await;
    predictor.apply(disks(1, "x")).await;
    let patch = json!({"outputs": {"key": {"value": {"get_attr": ["key", "value"]}}}});
    let patched = predictor
        .apply(request(Verb::Patch, &patch.to_string()))
        .await;
    assert!(patched.output("key").sensitive && patched.output("key").unknown_paths.is_empty());

    let mut rollback = request(Verb::Rollback, "");
    rollback.header.to_revision = Some(1);
    let restored = json!({"a": {"capacity": 1, "zone": "x"}, "b": 1});
    assert_eq!(predictor.apply(rollback.clone()).await.values(), restored);

    rollback.header.to_revision = Some(0);
    for deletion in [rollback, request(Verb::Delete, "")] {
        let source = predictor.preview(&deletion).await.source;
        assert!(source.is_destroyed && source.outputs.is_empty());
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn known_outputs_of_random_templates_come_true() {
    let predictor = Predictor::new().await;
    let (mut known, mut unknown) = (0, 0);
    for seed in 0..12 {
        let mut rng = StdRng::seed_from_u64(seed);
        let base: u64 = rng.random();
        predictor.fixture.cloud.state().objects.clear();
        for round in 0..2 {
            let resources = random::resources(StdRng::seed_from_u64(base), &mut rng);
            let names = resources.as_object().unwrap().keys();
            let mut outputs = json!({"first": {"get_attr": ["all", "resource.0.capacity"]}});
            for name in names {
                outputs[format!("{name}_id")] = id_of(name);
                outputs[format!("{name}_capacity")] = capacity_of(name);
                outputs[format!("{name}_zone")] = json!({"get_attr": [name, "zone"]});
            }
            let mut request = template(&resources, &outputs);
            request.header.name = format!("case{seed}");
            random::add_drift(&predictor.fixture, &mut rng);
            let outputs = predictor.apply(request).await.source.outputs;
            let count = outputs
                .iter()
                .filter(|it| it.unknown_paths.is_empty())
                .count();
            known += round * count;
            unknown += round * (outputs.len() - count);
        }
    }
    assert!(known > 30 && unknown > 30, "{known}, {unknown}");
}

fn reader() -> ReceivedSubmission {
    let of_net = |path: &[&str]| json!({"get_attr": ([&["net", "outputs"], path].concat())});
    let inner = json!({
        "heat_template_version": "2021-04-16",
        "parameters": {"subnet": {"type": "json"}},
        "resources": {"port": object(json!({"zone": {"get_param": ["subnet", "id"]}}))},
        "outputs": {"subnet": {"value": {"get_param": ["subnet", "id"]}}},
    });
    let resources = json!({
        "net": {"type": "OS::Heat::Stack", "external_id": "net"},
        "all": group(of_net(&["size"]), object(json!({}))),
        "inner": {"type": "inner.yaml", "properties": {"subnet": {"id": of_net(&["subnet", "id"])}}},
        "placed": object(json!({"zone": of_net(&["subnet", "id"])})),
        "sized": object(json!({"size": of_net(&["subnet", "zones", "0"])})),
    });
    let outputs = json!({
        "capacities": {"get_attr": ["all", "capacity"]},
        "inner": {"get_attr": ["inner", "subnet"]},
        "joined": {"list_join": ["-", of_net(&["subnet", "zones"])]},
        "subnet": of_net(&["subnet"]),
    });
    let mut request = template(&resources, &outputs);
    (request.files).insert("inner.yaml".to_owned(), inner.to_string().as_bytes().into());
    request
}

#[tokio::test(flavor = "multi_thread")]
async fn unknown_output_of_another_stack_is_known_after_apply() {
    let predictor = Predictor::new().await;
    predictor.apply(reader()).await;
    let same = predictor.speculate(&reader(), &[]).await;
    assert!(!same.summary.has_changes, "{same:#?}");

    let id = predictor.speculate(&reader(), &["/subnet/id"]).await;
    assert_eq!(id.actions, ["may_replace inner/port", "may_replace placed"]);
    let subnet = json!({"id": "?", "zones": ["a", "b"]});
    let expected =
        json!({"capacities": [null, null], "inner": "?", "joined": "a-b", "subnet": subnet});
    assert_eq!(id.values(), expected);

    let zones = predictor.speculate(&reader(), &["/subnet/zones"]).await;
    assert_eq!(zones.actions, ["update sized"]);
    assert_eq!(zones.values()["joined"], "?");

    let size = predictor.speculate(&reader(), &["/size"]).await;
    assert_eq!(size.summary.unknown_groups, ["all"]);
    assert_eq!(size.actions, ["may_delete all/0", "may_delete all/1"]);
    assert_eq!(size.values()["capacities"], "?");

    assert!(!predictor.preview(&reader()).await.summary.has_changes);
}
