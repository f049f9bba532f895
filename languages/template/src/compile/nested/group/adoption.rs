//! Rebuilds the stored state of a group from the member names in an exported stack.

use std::collections::BTreeSet;

use anneal_definition::nested::GROUP_STATE_PREFIX;
use anneal_definition::{ParameterValue, ParameterValues};
use serde_json::{Value as Json, json};

use super::{Group, auto_scaling};
use crate::compile::nested::batches::ROLLOUT;

/// Exclusive upper bound on the member numbers of an adopted `ResourceGroup`. Every gap in the
/// numbering is stored as a removed member, so this also bounds the size of the removed list.
const MAX_MEMBER_NUMBER: u64 = 100_000;

/// Records in `values` that the exported resource `group` contains `members`. Returns the names
/// that the members have after adoption, in the same order.
///
/// An export does not always reveal a group's type, for example inside a nested template. Any
/// resource with numbered members therefore gets the state of both kinds of group. The compiler
/// reads only the keys of the actual type.
pub fn adopt_group(
    values: &mut ParameterValues,
    group: &str,
    type_name: &str,
    members: &[String],
) -> Vec<String> {
    let numbers: BTreeSet<u64> = members.iter().filter_map(|name| number(name)).collect();
    let is_numbered = numbers.len() == members.len();
    let mut names = members.to_vec();
    let mut state = json!({ ROLLOUT: null });
    match Group::named(type_name) {
        Some(Group::Resource) => adopt_resource_group(&numbers, members.len(), &mut state),
        Some(Group::AutoScaling) if is_numbered => {
            auto_scaling::adopt(numbers.into_iter().collect(), &mut state);
        }
        // Heat gives the members random names.
        Some(Group::AutoScaling) => {
            let numbers = 0..members.len() as u64;
            names = numbers.clone().map(|number| number.to_string()).collect();
            auto_scaling::adopt(numbers.collect(), &mut state);
        }
        None if is_numbered && !members.is_empty() => {
            adopt_resource_group(&numbers, members.len(), &mut state);
            auto_scaling::adopt(numbers.into_iter().collect(), &mut state);
        }
        Some(Group::Chain) | None => return names,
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
