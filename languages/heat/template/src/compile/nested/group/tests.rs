mod forms;
mod selection;

use anneal_definition::nested::{SCALED_MS, SCALED_TO, Scale};
use anneal_definition::{ParameterValue, ParameterValues};

use super::*;

fn members(group: Group, properties: Json, policy: Json, state: Option<&Json>) -> Members {
    let Value::Map(properties) = Value::from_json(&properties) else {
        panic!("expected a map");
    };
    let before = PreviousGroup {
        state,
        path: "g",
        deployed: None,
        max_members: 10,
        group_context: &GroupContext::default(),
    };
    group.members(&properties, &policy, &before).unwrap()
}

fn names(members: &Members) -> String {
    members.members.names.join(" ")
}

#[test]
fn removed_member_names_are_not_reused() {
    let of = |count: u64, removed: Json| {
        json!({
            "count": count,
            "resource_def": { "type": "T", "properties": { "a": ["x-%index%"] } },
            "removal_policies": [{ "resource_list": removed }],
        })
    };
    let first = members(Group::Resource, of(3, json!([])), Json::Null, None);
    assert_eq!(names(&first), "0 1 2");
    assert_eq!(
        first.members.get(2).properties["a"],
        Value::from_json(&json!(["x-2"]))
    );
    let second = members(
        Group::Resource,
        of(2, json!([1])),
        Json::Null,
        Some(&first.state),
    );
    assert_eq!(names(&second), "0 2");
    let third = members(
        Group::Resource,
        of(3, json!(["0"])),
        Json::Null,
        Some(&second.state),
    );
    assert_eq!(names(&third), "2 3 4");
    assert_eq!(third.removed, ["0", "1"]);
}

#[test]
fn scaled_group_keeps_its_size_until_desired_capacity_changes() {
    let of = |desired: u64| {
        json!({
            "resource": { "type": "T" }, "min_size": 1, "max_size": 4, "desired_capacity": desired,
        })
    };
    let scaled =
        |desired, state: Option<&Json>| members(Group::AutoScaling, of(desired), Json::Null, state);
    let first = scaled(2, None);
    assert_eq!(names(&first), "0 1");
    let state = ParameterValue {
        value: first.state,
        hidden: true,
        given: false,
    };
    let mut values = ParameterValues::from([("$group.g".to_owned(), state)]);
    let scale = Scale::of(&values, "g").unwrap();
    assert_eq!((scale.size, scale.min, scale.max), (2, 1, 4));
    let scale = Scale {
        size: 3,
        scaled_ms: Some(7),
        ..scale
    };
    scale.put(&mut values, "g");
    assert_eq!(
        Scale::of(&values, "g"),
        Some(scale),
        "the next policy starts from the requested size"
    );
    let larger = scaled(2, Some(&values["$group.g"].value));
    assert_eq!(larger.state[SCALED_TO], Json::Null);
    assert_eq!(larger.state[SCALED_MS], 7);
    assert_eq!(names(&larger), "0 1 2");
    let desired = scaled(1, Some(&larger.state));
    assert_eq!(names(&desired), "2", "the oldest members are removed first");
    let most = scaled(4, Some(&desired.state));
    assert_eq!(names(&most), "2 3 4 5");
    let mut fewer = of(4);
    (fewer["max_size"], fewer["desired_capacity"]) = (1.into(), Json::Null);
    let bounded = members(Group::AutoScaling, fewer, Json::Null, Some(&most.state));
    assert_eq!(names(&bounded), "5");
    let again = scaled(4, Some(&bounded.state));
    assert_eq!(
        names(&again),
        "5 6 7 8",
        "the group grows when `max_size` is raised"
    );
}

#[test]
fn adopted_group_keeps_its_members() {
    let adopt = |type_name: &str, names: &[&str]| {
        let mut values = ParameterValues::new();
        let names: Vec<String> = names.iter().map(ToString::to_string).collect();
        let names = adopt_group(&mut values, "g", type_name, &names);
        (names.join(" "), values["$group.g"].value.clone())
    };
    let (here, state) = adopt("OS::Heat::ResourceGroup", &["1", "3"]);
    let properties = json!({"count": 2, "resource_def": {"type": "T"}});
    let found = members(Group::Resource, properties, Json::Null, Some(&state));
    assert_eq!((&*here, &*names(&found)), ("1 3", "1 3"));
    let (here, state) = adopt("OS::Heat::AutoScalingGroup", &["x7qk", "b2", "zz"]);
    let properties = json!({"min_size": 1, "max_size": 4, "resource": {"type": "T"}});
    let found = members(Group::AutoScaling, properties, Json::Null, Some(&state));
    assert_eq!((&*here, &*names(&found)), ("x7qk b2 zz", "x7qk b2 zz"));
}
