//! Tests which members a group keeps, depending on the state of its deployed members.

use anneal_definition::nested::{DeployedGroups, MemberHealth, MemberReferences};

use super::*;
use crate::compile::nested::carry_scaling_state;

#[derive(Default)]
struct FakeStack {
    health: Vec<(&'static str, MemberHealth)>,
    /// The entries of `removal_policies` in the deployed revision.
    listed: Vec<&'static str>,
}

impl DeployedGroups for FakeStack {
    fn health(&self, _: &str) -> BTreeMap<String, MemberHealth> {
        let health = self.health.iter();
        health.map(|(name, it)| ((*name).to_owned(), *it)).collect()
    }

    fn references(&self, _: &str, members: &[String]) -> MemberReferences {
        let members = members.iter();
        MemberReferences {
            members: members
                .map(|it| (format!("ref-{it}"), it.clone()))
                .collect(),
            listed: self.listed.iter().map(ToString::to_string).collect(),
        }
    }
}

impl FakeStack {
    fn with(health: &[(&'static str, MemberHealth)]) -> Self {
        Self {
            health: health.to_vec(),
            ..Self::default()
        }
    }

    fn update(
        &self,
        group: Group,
        properties: Value,
        state: Option<&Json>,
    ) -> GroupResult<Members> {
        let Value::Map(properties) = properties else {
            panic!("properties are a map");
        };
        let before = PreviousGroup {
            state,
            path: "g",
            deployed: Some(self),
            max_members: 20,
            group_context: &GroupContext::default(),
        };
        group.members(&properties, &Json::Null, &before)
    }

    fn try_resize(&self, size: u64, state: Option<&Json>) -> GroupResult<Members> {
        let properties = json!({
            "resource": {"type": "T"}, "min_size": 0, "max_size": 20, "desired_capacity": size,
        });
        self.update(Group::AutoScaling, Value::from_json(&properties), state)
    }

    fn resize(&self, size: u64, before: &Members) -> Members {
        self.try_resize(size, Some(&before.state)).unwrap()
    }

    fn remove(&self, count: u64, entries: &[&str], mode: &str, state: Option<&Json>) -> Members {
        let properties = removing(count, entries, mode);
        self.update(Group::Resource, properties, state).unwrap()
    }
}

fn removing(count: u64, entries: &[&str], mode: &str) -> Value {
    Value::from_json(&json!({
        "count": count, "resource_def": {"type": "T"},
        "removal_policies": [{"resource_list": entries}], "removal_policies_mode": mode,
    }))
}

fn scaling_group(size: u64) -> Members {
    FakeStack::default().try_resize(size, None).unwrap()
}

fn resource_group(count: u64) -> Json {
    FakeStack::default()
        .remove(count, &[], "append", None)
        .state
}

#[test]
fn shrinking_removes_the_least_healthy_members_then_the_oldest() {
    let stack = FakeStack::with(&[
        ("1", MemberHealth::Incomplete),
        ("3", MemberHealth::Failing),
        ("4", MemberHealth::Broken),
    ]);
    let left = |size| names(&stack.resize(size, &scaling_group(5)));
    assert_eq!([4, 3, 2, 1].map(left), ["0 1 2 3", "0 1 2", "0 2", "2"]);
    let by_age = FakeStack::default().resize(2, &scaling_group(11));
    assert_eq!(names(&by_age), "9 10");
}

#[test]
fn chosen_members_stay_and_numbers_are_not_reused() {
    let broken = [("1", MemberHealth::Broken), ("3", MemberHealth::Broken)];
    let shrunk = FakeStack::with(&broken).resize(2, &scaling_group(4));
    assert_eq!(names(&shrunk), "0 2");
    let stack = FakeStack::with(&[("0", MemberHealth::Broken)]);
    assert_eq!(
        stack.resize(2, &shrunk).state.to_string(),
        shrunk.state.to_string()
    );
    assert_eq!(names(&stack.resize(3, &shrunk)), "0 2 4");
    assert_eq!(names(&stack.resize(1, &stack.resize(0, &shrunk))), "4");
}

#[test]
fn rollback_does_not_free_member_numbers() {
    let values = |members: &Members| {
        let value = ParameterValue {
            value: members.state.clone(),
            hidden: true,
            given: false,
        };
        ParameterValues::from([("$group.g".to_owned(), value)])
    };
    let stack = FakeStack::default();
    for (size, grown) in [(2, "0 1 4"), (0, "4")] {
        let earlier = scaling_group(size);
        let mut restored = values(&earlier);
        carry_scaling_state(&mut restored, &values(&stack.resize(4, &earlier)), |_| true);
        let state = &restored["$group.g"].value;
        let same = stack.try_resize(size, Some(state)).unwrap();
        assert_eq!(same.state.to_string(), state.to_string(), "no changes");
        assert_eq!(names(&stack.resize(size + 1, &same)), grown);
    }
}

#[test]
fn removal_by_name_or_reference_is_stable_in_both_modes() {
    for (entry, mode) in [("ref-0", "append"), ("ref-0", "update"), ("0", "update")] {
        let shrunk = FakeStack::default().remove(2, &[entry], mode, Some(&resource_group(3)));
        assert_eq!(names(&shrunk), "1 2");
        assert!(!shrunk.state.to_string().contains("ref-0"), "can be secret");
        let stack = FakeStack {
            listed: vec![entry],
            ..FakeStack::default()
        };
        let again = stack.remove(2, &[entry], mode, Some(&shrunk.state));
        assert_eq!(again, shrunk);
        assert_eq!(again.warnings, [""; 0]);
    }
}

#[test]
fn unmatched_entry_warns_without_revealing_a_secret() {
    let (stack, state) = (FakeStack::default(), resource_group(3));
    let same = stack.remove(3, &["typo"], "append", Some(&state));
    assert_eq!(names(&same), "0 1 2");
    assert!(same.warnings[0].starts_with("\"typo\" matches no member of g"));
    let Value::Map(mut properties) = removing(3, &["typo"], "append") else {
        panic!("properties are a map");
    };
    properties[REMOVAL_POLICIES] = properties[REMOVAL_POLICIES].clone().marked(true);
    let hidden = stack.update(Group::Resource, Value::Map(properties), Some(&state));
    assert!(hidden.unwrap().warnings[0].starts_with("a hidden entry matches no member"));
}

#[test]
fn new_unmatched_entry_does_not_delete_another_member() {
    let (stack, state) = (FakeStack::default(), resource_group(3));
    for entry in ["typo", "12"] {
        let shrunk = stack.update(
            Group::Resource,
            removing(2, &[entry], "append"),
            Some(&state),
        );
        let message = shrunk.unwrap_err().1.text;
        assert!(message.contains("member 2 would be deleted"), "{message}");
    }
    let named = stack.remove(2, &["typo", "2"], "append", Some(&state));
    assert_eq!(names(&named), "0 1");
    let stack = FakeStack {
        listed: vec!["gone"],
        ..FakeStack::default()
    };
    let leftover = stack.remove(2, &["gone"], "append", Some(&state));
    assert_eq!(names(&leftover), "0 1");
}

#[test]
fn listed_name_is_not_given_to_a_new_member() {
    let stack = FakeStack::default();
    let created = stack.remove(2, &["0", "3"], "append", None);
    assert_eq!(names(&created), "1 2");
    let grown = stack.remove(3, &["0", "3"], "append", Some(&created.state));
    assert_eq!(names(&grown), "1 2 4");
}

#[test]
fn reference_that_was_already_listed_removes_nothing() {
    let stack = FakeStack {
        listed: vec!["ref-0"],
        ..FakeStack::default()
    };
    let state = resource_group(2);
    let unchanged = stack.remove(2, &["ref-0"], "append", Some(&state));
    assert_eq!(unchanged.state, state);
    assert!(unchanged.warnings[0].contains("to remove that member, add \"0\""));
    let by_name = stack.remove(2, &["ref-0", "0"], "append", Some(&state));
    assert_eq!((&*names(&by_name), by_name.warnings.len()), ("1 2", 0));
}

#[test]
fn lowering_min_size_keeps_the_members() {
    let with_min = |min: u64, state: Option<&Json>| {
        let properties = json!({"resource": {"type": "T"}, "min_size": min, "max_size": 9});
        members(Group::AutoScaling, properties, Json::Null, state)
    };
    let raised = with_min(4, Some(&with_min(1, None).state));
    let lowered = with_min(1, Some(&raised.state));
    assert_eq!(names(&lowered), "0 1 2 3");
    assert_eq!(with_min(1, Some(&lowered.state)), lowered);
}

#[test]
fn update_mode_keeps_removed_names_while_a_reference_is_unresolved() {
    let stack = FakeStack::default();
    let without_record = stack.remove(2, &["0"], "update", Some(&resource_group(3)));
    let unchanged = stack.remove(2, &["ref-0"], "update", Some(&without_record.state));
    assert_eq!(unchanged.state, without_record.state);
    let cleared = stack.remove(2, &[], "update", Some(&unchanged.state));
    assert_eq!(names(&cleared), "0 1");
}

#[test]
fn unknown_policy_key_and_null_entry_warn() {
    let properties = json!({
        "resource_def": {"type": "T"},
        "removal_policies": [{"resource_list": [null], "resources": ["0"]}],
    });
    let warnings = members(Group::Resource, properties, Json::Null, None).warnings;
    assert!(warnings[0].contains("keys other than"), "{warnings:?}");
    assert!(warnings[1].contains("null entry"), "{warnings:?}");
}

#[test]
fn adopted_group_keeps_its_member_numbers_even_if_its_type_is_unknown() {
    let exported = ["10", "2", "7"].map(str::to_owned);
    for type_name in ["OS::Heat::AutoScalingGroup", ""] {
        let mut values = ParameterValues::new();
        assert_eq!(
            adopt_group(&mut values, "g", type_name, &exported),
            exported
        );
        let (stack, state) = (FakeStack::default(), &values["$group.g"].value);
        let adopted = stack.try_resize(1, Some(state)).unwrap();
        assert_eq!(names(&adopted), "2 7 10");
        assert_eq!(names(&stack.resize(4, &adopted)), "2 7 10 11");
        if type_name.is_empty() {
            assert_eq!(
                names(&stack.remove(3, &[], "append", Some(state))),
                "2 7 10"
            );
        }
    }
}
