//! The list of stack names in a backup header.
//!
//! The list lets an operator see which stacks a backup contains without restoring it. In an
//! encrypted backup, the list is encrypted too.

use anneal_proto::backup::v1::{Head, StackNames};
use anneal_seal::{KeyError, Seals};
use anneal_statemachine::StateMachine;
use prost::Message;

use crate::replica::Replica;

/// Maximum number of stack names recorded in a backup header.
const MAX_NAMES: usize = 10_000;
/// Associated data for encrypting the name list, so that the ciphertext is not valid in any other
/// context.
const ASSOCIATED_DATA: &[u8] = b"names of stacks in a backup";

pub(super) fn qualified_names(state: &StateMachine) -> Vec<String> {
    let stacks = state.stacks().filter(|stack| stack.row.owns_name);
    let names = stacks.map(|stack| format!("{}/{}", stack.row.namespace, stack.row.name));
    names.take(MAX_NAMES).collect()
}

pub(super) fn seal(replica: &Replica) -> Vec<u8> {
    let names = replica.read(qualified_names);
    let seals = replica.checkpoints().seals();
    seals.seal(ASSOCIATED_DATA, &StackNames { names }.encode_to_vec())
}

/// Decrypts the stack names of an encrypted backup, and returns an encoded [`StackNames`].
///
/// # Errors
///
/// Returns an error if `seals` lacks the key or the data is corrupt.
pub fn unseal_names(head: &Head, seals: &Seals) -> Result<Vec<u8>, KeyError> {
    seals.unseal(ASSOCIATED_DATA, head.sealed_names.to_vec())
}
