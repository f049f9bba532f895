//! The names of the stacks that a backup has. They stand at its beginning, so that nobody has to restore it to know them; encrypted,
//! if the rest is.

use anneal_proto::backup::v1::{Head, StackNames};
use anneal_seal::{KeyError, Seals};
use anneal_statemachine::StateMachine;
use prost::Message;

use crate::replica::Replica;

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

/// Decrypts the stack names of an encrypted backup, and returns an encoded [`StackNames`].
///
/// # Errors
/// Fails if `seals` lacks the key, or if the bytes are damaged.
pub fn unseal_names(head: &Head, seals: &Seals) -> Result<Vec<u8>, KeyError> {
    seals.unseal(PLACE, head.sealed_names.to_vec())
}
