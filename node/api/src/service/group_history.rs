//! Reads the history of a resource group: whether a scaling policy has resized the group, and how
//! often the group has been replaced. Neither can be derived from the group's resources.

use anneal_changes::submission::{StackReader as _, SubmitError, read_parameters};
use anneal_definition::{
    ParameterValues,
    nested::{ADDED_BY_ROLLOUT, LastScaling, RESOLVED_PREFIX, ROLLOUT_SUFFIX, generation},
};
use anneal_statemachine::{StateMachine, digest::Digest, id::StackId, row::LastAction};
use anneal_store::replica::Replica;

/// The scaling and replacement history of a group.
#[derive(Default)]
pub(super) struct GroupHistory {
    /// Whether a scaling policy has resized the group since the last action on the whole stack.
    pub(super) is_scaled: bool,
    pub(super) generation: u32,
}

impl GroupHistory {
    /// Returns the digest of the stack's parameters blob, which stores the history of the group
    /// `name`.
    ///
    /// Returns `None` if the group has no scaling policy or rolling update, and thus no history.
    /// Most listings therefore avoid reading the blob.
    pub(super) fn source(state: &StateMachine, stack: StackId, name: &str) -> Option<Digest> {
        let has_policy = state.resource_named(stack, name).is_some_and(|group| {
            let key = RESOLVED_PREFIX.into();
            let mut policies = state.users_of_parameter(stack, &key);
            policies.any(|policy| state.requires(policy).contains(&group))
        });
        let marker = state.declared(stack, &format!("{name}{ROLLOUT_SUFFIX}"));
        let parameters = state.stack(stack)?.row.parameters;
        parameters.filter(|_| has_policy || marker.is_some())
    }

    /// Reads the scaling and replacement history of `group` from the stack's parameters blob.
    /// `source` is the blob's digest, as returned by [`Self::source`].
    pub(super) fn read(
        replica: &Replica,
        source: Option<Digest>,
        group: &str,
        action: Option<LastAction>,
    ) -> Result<Self, SubmitError> {
        let Some(source) = source else {
            return Ok(Self::default());
        };
        let values: ParameterValues = read_parameters(&replica.blob(source)?)?;
        let since = action.map_or(0, |action| action.since);
        Ok(Self {
            is_scaled: LastScaling::of(&values, group).is_some_and(|last| last.index > since),
            generation: u32::try_from(generation(&values, group)).unwrap_or(u32::MAX),
        })
    }
}

/// Returns whether the group member with the source `fragment` was added by a rolling update.
///
/// Heat reports such a member's nested stack as updated instead of created, because each later
/// batch of the rolling update touches that stack again.
pub(super) fn is_added_by_rollout(fragment: &str) -> bool {
    fragment.contains(ADDED_BY_ROLLOUT)
        && serde_json::from_str::<serde_json::Value>(fragment)
            .is_ok_and(|fields| fields[ADDED_BY_ROLLOUT] == true)
}
