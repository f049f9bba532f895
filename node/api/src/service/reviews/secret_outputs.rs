//! Keeps a review from handing another namespace's sensitive outputs to a caller who may not read
//! them. A value that the stack already has needs no role, because its operators can read it there.

use anneal_changes::inputs::{describe_output, describe_read};
use anneal_proto::v1::{self, source_read::Output};
use anneal_statemachine::{access::Role, id::StackId};
use tonic::Status;

use super::store::Entry;
use crate::{
    access::{permit::permission_denied, stored_credential::includes_role},
    service::{Api, standing_reads::needed_role},
};

impl Api {
    /// Fails if the review takes a new sensitive output that a caller with `grants` may not read.
    /// `action` says what the caller wants to do with the review.
    pub(super) fn require_secret_roles(
        &self,
        entry: &Entry,
        grants: &[v1::Grant],
        action: &str,
    ) -> Result<(), Status> {
        // The cluster plans what the last apply has read, so an older review of it needs no list.
        let is_unlisted = entry.stored.inputs.is_none() && entry.is_from_cluster();
        if entry.reads().is_empty() && !is_unlisted {
            return Ok(());
        }
        let sources = self.recorded_sources(StackId(entry.stored.stack_id))?;
        let applied = Vec::from_iter(sources.iter().map(|source| v1::SourceRead {
            reads_secrets: needed_role(source) == Role::Operator,
            ..describe_read(source, None)
        }));
        let reads = if is_unlisted { &applied } else { entry.reads() };
        for read in reads.iter().filter(|it| it.reads_secrets) {
            if includes_role(grants, Role::Operator, &read.namespace) {
                continue;
            }
            if self
                .taken_outputs(read)
                .any(|it| is_new_secret(&applied, read, &it))
            {
                let v1::SourceRead {
                    namespace, name, ..
                } = read;
                return Err(permission_denied(&format!(
                    "review {} takes a new sensitive output of stack {namespace}/{name}, so {action} \
                     requires the operator role in namespace {namespace} too: ask a user with \
                     that role",
                    entry.review.id
                )));
            }
        }
        Ok(())
    }

    /// Returns the planned outputs of `read`, and the current ones. The apply stores the current
    /// value of an output on which the plan does not depend.
    fn taken_outputs(&self, read: &v1::SourceRead) -> impl Iterator<Item = Output> {
        let current = self.current_outputs(StackId(read.stack_id)).into_iter();
        let is_taken = |name: &str| read.uses_all || read.outputs.iter().any(|it| it.name == name);
        let current = current.filter(move |(name, _)| is_taken(name));
        let current = current.filter_map(|(name, it)| describe_output(&name, Some(&it)));
        read.outputs.iter().cloned().chain(current)
    }
}

fn is_new_secret(applied: &[v1::SourceRead], read: &v1::SourceRead, output: &Output) -> bool {
    let earlier = applied.iter();
    let earlier = earlier.filter(|it| it.namespace == read.namespace && it.name == read.name);
    let mut known = earlier.flat_map(|it| &it.outputs);
    output.sensitive && !known.any(|it| it.name == output.name && it.digest == output.digest)
}
