//! The names of the stacks that a backup has. They stand at its beginning, so that nobody has to restore it to know them; encrypted,
//! if the rest is.

use std::{io, path::Path};

use anneal_proto::backup::v1::{Head, StackNames};
use anneal_statemachine::StateMachine;
use prost::Message;

use crate::{
    member::{KeyError, KeySource, MemberError},
    replica::Replica,
};

/// So many at most.
const NAMED: usize = 10_000;
/// What they are sealed for.
const PLACE: &[u8] = b"names of stacks in a backup";

pub(super) fn of(state: &StateMachine) -> Vec<String> {
    let stacks = state.stacks().filter(|stack| stack.row.named);
    let names = stacks.map(|stack| format!("{}/{}", stack.row.namespace, stack.row.name));
    names.take(NAMED).collect()
}

pub(super) fn seal(replica: &Replica) -> Vec<u8> {
    let names = replica.read(of);
    let seals = replica.checkpoints().seals();
    seals.seal(PLACE, &StackNames { names }.encode_to_vec())
}

/// The names in a backup, as NAMESPACE/NAME; `None`: they are encrypted, and no key is given.
///
/// # Errors
/// If the key can't be read, or is another one than the cluster had.
pub async fn stack_names(
    backup: &Path,
    head: &Head,
    key: Option<&KeySource>,
) -> Result<Option<Vec<String>>, MemberError> {
    if head.keys.is_empty() {
        return Ok(Some(head.stack_names.clone()));
    }
    let Some(key) = key else {
        return Ok(None);
    };
    let seals = super::open_keys(backup, head, Some(key)).await?;
    let names = seals.unseal(PLACE, head.sealed_names.to_vec());
    let names = StackNames::decode(names.map_err(KeyError::from)?.as_slice());
    Ok(Some(names.map_err(io::Error::other)?.names))
}
