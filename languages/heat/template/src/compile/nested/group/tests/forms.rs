//! Tests the differences between scaling groups created through the Heat API and other scaling
//! groups.

use anneal_definition::nested::{COOLDOWN, MemberHealth, MemberReferences};

use super::*;
use crate::compile::nested::batches::BatchDependency;

/// A fake deployed stack in which group member 2 is broken. `is_heat` selects whether the
/// submission comes from the Heat API or the CLI.
struct Caller {
    is_heat: bool,
}

const HEAT: Caller = Caller { is_heat: true };
const CLI: Caller = Caller { is_heat: false };

impl DeployedGroups for Caller {
    fn health(&self, _: &str) -> BTreeMap<String, MemberHealth> {
        [("2".to_owned(), MemberHealth::Broken)].into()
    }

    fn references(&self, _: &str, _: &[String]) -> MemberReferences {
        MemberReferences::default()
    }

    fn uses_heat_form(&self) -> bool {
        self.is_heat
    }
}

impl Caller {
    /// Submits a group of three members of type `T`, with the properties in `changes` overridden.
    fn submit(&self, changes: &Json, before: Option<&Members>) -> Members {
        let properties = json!({
            "resource": { "type": "T" }, "min_size": 0, "max_size": 9, "desired_capacity": 3,
        });
        let maps = [&properties, changes].map(|it| it.as_object().unwrap());
        let entries = maps.into_iter().flatten();
        let properties = entries.map(|(name, value)| (name.clone(), Value::from_json(value)));
        let before = PreviousGroup {
            state: before.map(|it| &it.state),
            path: "g",
            deployed: Some(self),
            max_members: 20,
            group_context: &GroupContext::default(),
        };
        let found = Group::AutoScaling.members(&properties.collect(), &Json::Null, &before);
        found.unwrap()
    }

    /// Creates the group, and then submits `changes`.
    fn change(&self, changes: &Json) -> Members {
        self.submit(changes, Some(&self.submit(&json!({}), None)))
    }
}

#[test]
fn only_heat_groups_select_by_position_and_cool_down_after_an_update() {
    let changes = json!({ "desired_capacity": 1, "cooldown": 60 });
    let (heat, cli) = (HEAT.change(&changes), CLI.change(&changes));
    assert_eq!((&*names(&heat), &*names(&cli)), ("1", "1"));
    assert_eq!((&*heat.selectors["0"], cli.selectors.len()), ("1", 0));
    assert_eq!(
        (&heat.state[COOLDOWN], &cli.state[COOLDOWN]),
        (&json!(60), &Json::Null)
    );
}

#[test]
fn only_heat_groups_update_one_member_at_a_time_by_default() {
    let changes = json!({ "resource": { "type": "U" } });
    let waits_for = |caller: &Caller| caller.change(&changes).batches.dependency_of(2);
    assert_eq!(waits_for(&HEAT), Some(BatchDependency::Member(1)));
    assert_eq!(waits_for(&CLI), None);
}

#[test]
fn desired_capacity_of_zero_empties_a_group() {
    let zero = json!({ "desired_capacity": 0 });
    for (creator, updater) in [(&CLI, &CLI), (&HEAT, &HEAT), (&HEAT, &CLI), (&CLI, &HEAT)] {
        let emptied = updater.submit(&zero, Some(&creator.submit(&json!({}), None)));
        assert_eq!(names(&emptied), "");
        assert_eq!(names(&updater.submit(&zero, Some(&emptied))), "");
    }
}

#[test]
fn rolling_update_exchanges_the_least_healthy_members_of_a_heat_group_once() {
    let policy = json!({ "min_in_service": 3, "max_batch_size": 2 });
    let changes = json!({ "resource": { "type": "U" }, "rolling_updates": policy });
    let heat = HEAT.change(&changes);
    assert_eq!((&*names(&heat), heat.batches.falls_short), ("1 3 4", false));
    assert!(heat.added.iter().eq(["3", "4"]));
    assert_eq!(HEAT.submit(&changes, Some(&heat)), heat);

    let cli = CLI.change(&changes);
    assert_eq!((&*names(&cli), cli.batches.falls_short), ("0 1 2", true));
    assert_eq!(
        cli.batches.dependency_of(1),
        Some(BatchDependency::Member(0))
    );
}
