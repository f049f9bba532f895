//! Imports groups from a stack export. An export lists only the names of a group's members, so this
//! module derives the group's stored state from those names.

use std::collections::BTreeSet;

use anneal_definition::nested::GROUP_STATE_PREFIX;
use anneal_definition::{ParameterValue, ParameterValues};
use serde_json::{Value as Json, json};

use super::{Group, auto_scaling, deployment};
use crate::compile::nested::batches::ROLLOUT;
use crate::environment::is_template_file;

/// Exclusive upper bound on the member numbers of an adopted `ResourceGroup`. Every gap in the
/// numbering is stored as a removed member, so this also bounds the size of the removed list.
const MAX_MEMBER_NUMBER: u64 = 100_000;

/// Initializes the stored state of `group` in `values` when the group is imported from a stack
/// export. `members` lists the member names, oldest first. Returns the same names.
///
/// An export may omit the group's type, for example inside a nested template. The state then
/// includes the fields for every group type, and the compiler later reads only those that apply.
pub fn adopt_group(
    values: &mut ParameterValues,
    group: &str,
    type_name: &str,
    members: &[String],
) -> Vec<String> {
    let names = members.to_vec();
    let kind = Group::named(type_name);
    if kind == Some(Group::Chain)
        || (kind.is_none() && (members.is_empty() || is_template_file(type_name)))
    {
        return names;
    }
    let numbers: BTreeSet<u64> = members.iter().filter_map(|name| number(name)).collect();
    let is_numbered = numbers.len() == members.len();
    let mut state = json!({ ROLLOUT: null });
    if kind == Some(Group::Resource) || (kind.is_none() && is_numbered) {
        adopt_resource_group(&numbers, members.len(), &mut state);
    }
    if kind.is_none_or(|kind| kind == Group::AutoScaling || kind.has_launch_config()) {
        if is_numbered {
            auto_scaling::adopt(numbers.into_iter().collect(), &mut state)
        } else {
            auto_scaling::adopt_named(members, &mut state)
        }
    }
    if kind.is_none_or(Group::is_deployment) {
        state[deployment::ADOPTED] = json!(members);
    }
    let state = ParameterValue {
        value: state,
        hidden: true,
        given: false,
    };
    values.insert(format!("{GROUP_STATE_PREFIX}{group}"), state);
    names
}

/// Parses a member name as a number. Rejects spellings that a group never generates, such as `01`.
fn number(name: &str) -> Option<u64> {
    let number: u32 = name.parse().ok()?;
    (number.to_string() == name).then_some(number.into())
}

fn adopt_resource_group(numbers: &BTreeSet<u64>, count: usize, state: &mut Json) {
    let highest = numbers.range(..MAX_MEMBER_NUMBER).next_back();
    let unused = (0..highest.copied().unwrap_or(0)).filter(|number| !numbers.contains(number));
    let removed: BTreeSet<String> = unused.map(|number| number.to_string()).collect();
    state["count"] = count.into();
    state["removed"] = json!(removed);
}
