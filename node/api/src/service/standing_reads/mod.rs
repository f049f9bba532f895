//! Standing reads: the permission to plan a stack with the outputs of another namespace without a
//! request, as `--when-out-of-date review` does.
//!
//! An apply grants the read, and the cluster records the credential that had the role. A read ends
//! when that credential is revoked or loses the role, or when the source's administrator ends it.
//! Once the credential has expired, the read gets no new sensitive value: the cluster does not learn
//! when an identity provider removes a user. Public outputs go on, because CI tokens last minutes.
//! Reads within a namespace need no permission, because its operators can read all of its outputs.
//!
//! A stack without a record was last applied below feature level 5, and keeps the reads that it had.
//! The record is therefore created before an apply is committed, and completed afterwards. A crash in
//! between leaves a new read without a permission, and never with an anonymous one.

mod record;
mod source;

use std::collections::BTreeMap;

use anneal_changes::submitter::SubmitOutcome;
use anneal_definition::source_stack::{SourceOutput, SourceOutputs, SourceStack};
use anneal_proto::v1::{self, stored_standing_reads::Read};
use anneal_statemachine::{StateMachine, access::Role, id::StackId, record::RecordWrite};
use anneal_telemetry::clock::now_ms;
use tonic::Status;

use self::record::ReaderRecord;
pub(super) use self::record::{Expiry, Lapse, reader_of};
use super::{
    Api, links,
    reads::begin_read,
    record_writes::{MAX_WRITE_ATTEMPTS, conflict},
};
use crate::{
    access::stored_credential::{current_grants, includes_role, is_revoked},
    status::to_status,
};

/// How long the record of a stack that was never created is kept. Longer than any apply plans.
const UNUSED_RECORD_MS: u64 = 24 * 60 * 60 * 1000;

/// Returns the role that reading `source` again needs in its namespace.
pub(super) fn needed_role(source: &SourceStack) -> Role {
    let mut outputs = source.outputs().values();
    if outputs.any(|it| matches!(it, SourceOutput::Known(it) if it.is_sensitive)) {
        Role::Operator
    } else {
        Role::Viewer
    }
}

/// Returns the role that a stack of `namespace` needs in each other namespace to read `sources`.
fn needed_roles<'a>(namespace: &str, sources: &'a [SourceStack]) -> BTreeMap<&'a str, Role> {
    let mut roles = BTreeMap::new();
    for source in sources.iter().filter(|it| it.namespace != namespace) {
        let role = roles.entry(&*source.namespace).or_insert(Role::Viewer);
        *role = needed_role(source).max(*role);
    }
    roles
}

impl Api {
    /// Creates the record of a stack that the cluster plans on its own, or is about to. Call this on
    /// the leader, before a submission is committed.
    pub(super) async fn prepare_standing_reads(
        &self,
        header: &v1::SubmitHeader,
    ) -> Result<(), Status> {
        let opts_in = (header.options).is_some_and(|it| it.review_when_out_of_date());
        if opts_in {
            // A new leader may still see the record of a stack that has since been deleted.
            begin_read(&self.replica, false).await?;
        }
        let found = self.replica.read(|state| {
            let stack = state.stack_named(&header.namespace, &header.name);
            let stack = stack.and_then(|id| state.stack(id));
            let has_opted_in = (stack.iter()).any(|it| it.row.options.reviews_when_out_of_date);
            if !(opts_in || has_opted_in) {
                return None;
            }
            let record = ReaderRecord::find(state, &header.namespace, &header.name);
            let id = stack.map_or_else(StackId::default, |it| it.id);
            Some((record, id, has_opted_in))
        });
        let Some((record, id, has_opted_in)) = found else {
            return Ok(());
        };
        if record.stored.iter().any(|it| it.stack_id == id.0) {
            return Ok(());
        }
        let mut reads = Vec::new();
        if has_opted_in {
            let sources = self.recorded_sources(id)?;
            let roles = needed_roles(&header.namespace, &sources);
            reads.extend(roles.keys().filter_map(|source| record.read(id, source)));
        }
        // A conflict means that a concurrent apply has written the record.
        let write = record.replace(id, reads);
        self.try_write_records(vec![write], None).await.map(drop)
    }

    /// Records which of the `credentials` behind a committed submission grants each of the stack's
    /// reads. The first one that has the role is preferred. A read that none can grant is unchanged.
    pub(super) async fn grant_standing_reads(
        &self,
        outcome: &SubmitOutcome,
        credentials: &[&v1::StoredCredential],
    ) -> Result<(), Status> {
        let id = outcome.stack;
        for _ in 0..MAX_WRITE_ATTEMPTS {
            let record = self.replica.read(|state| {
                let row = state.stack(id)?.row;
                let is_planned = row.options.reviews_when_out_of_date && !row.deleting;
                is_planned.then(|| ReaderRecord::find(state, &row.namespace, &row.name))
            });
            let Some(record) = record else {
                return Ok(());
            };
            let sources = self.recorded_sources(id)?;
            let roles = needed_roles(record.namespace(), &sources).into_iter();
            let reads = Vec::from_iter(roles.filter_map(|(source, role)| {
                let granted = self.grant(source, role, credentials, outcome.index);
                granted.or_else(|| record.read(id, source))
            }));
            if (record.stored.iter()).any(|it| it.stack_id == id.0 && it.reads == reads) {
                return Ok(());
            }
            let write = record.replace(id, reads);
            if self.try_write_records(vec![write], None).await?.is_some() {
                return Ok(());
            }
        }
        Err(conflict())
    }

    fn grant(
        &self,
        source: &str,
        role: Role,
        credentials: &[&v1::StoredCredential],
        index: u64,
    ) -> Option<Read> {
        let mut credentials = credentials.iter().copied();
        let credential = credentials.find(|it| includes_role(&it.grants, role, source))?;
        Some(Read {
            namespace: source.to_owned(),
            credential: Some(credential.clone()),
            index,
            is_revoked: (self.replica).read(|state| is_revoked(state, credential, now_ms())),
        })
    }

    /// Returns the outputs that the last apply of stack `id` has read.
    pub(super) fn recorded_sources(&self, id: StackId) -> Result<Vec<SourceStack>, Status> {
        let parameters = links::parameters(&self.replica, id).map_err(to_status)?;
        let values = parameters.map(|(_, values)| values).unwrap_or_default();
        Ok(SourceStack::load_all(&values).collect())
    }

    /// Returns the first namespace among the `sources` of stack `id` whose outputs the cluster may no
    /// longer read for that stack, with the reason.
    pub(super) fn lapsed_read(
        &self,
        id: StackId,
        sources: &[SourceStack],
    ) -> Option<(String, Lapse)> {
        self.replica.read(|state| {
            let row = state.stack(id)?.row;
            let record = ReaderRecord::find(state, &row.namespace, &row.name);
            let mut roles = needed_roles(&row.namespace, sources).into_iter();
            roles.find_map(|(source, role)| {
                let lapse = self.check_read(state, &record, id, (source, role)).err()?;
                Some((source.to_owned(), lapse))
            })
        })
    }

    /// Returns when the standing reads of stack `id` stop getting new secrets, for each namespace
    /// among `sources` from which the stack has a secret.
    pub(super) fn read_expiries(&self, id: StackId, sources: &[SourceStack]) -> Vec<Expiry> {
        self.replica.read(|state| {
            let Some(stack) = state.stack(id) else {
                return Vec::new();
            };
            let record = ReaderRecord::find(state, &stack.row.namespace, &stack.row.name);
            let roles = needed_roles(&stack.row.namespace, sources).into_iter();
            let secret = roles.filter(|(_, role)| *role == Role::Operator);
            (secret.filter_map(|(source, _)| Expiry::of(record.read(id, source)?))).collect()
        })
    }

    /// Puts the values that the stack of `header` already has in place of the withheld `outputs` of
    /// the stack `source`, if the header asks for that. Its operators can read those values anyway.
    pub(super) fn keep_secrets(
        &self,
        header: &v1::SubmitHeader,
        source: &v1::SourceName,
        outputs: &mut SourceOutputs,
    ) -> Result<(), Status> {
        if !header.keeps_secrets_of.contains(&source.namespace)
            || !includes_role(&header.grants, Role::Operator, &header.namespace)
        {
            return Ok(());
        }
        let reader =
            (self.replica).read(|state| state.stack_named(&header.namespace, &header.name));
        let Some(reader) = reader else {
            return Ok(());
        };
        // After a targeted apply, a later record holds the newer values.
        for record in self.recorded_sources(reader)?.iter().rev() {
            if record.namespace != source.namespace || record.name != source.name {
                continue;
            }
            for (name, kept) in record.outputs() {
                if matches!(kept, SourceOutput::Known(it) if it.is_sensitive)
                    && let Some(output @ SourceOutput::Withheld) = outputs.get_mut(name)
                {
                    output.clone_from(kept);
                }
            }
        }
        Ok(())
    }

    /// Returns the standing read of stack `id` that gives `role` in the namespace `source`.
    fn check_read(
        &self,
        state: &StateMachine,
        record: &ReaderRecord,
        id: StackId,
        (source, role): (&str, Role),
    ) -> Result<Read, Lapse> {
        let read = record.read(id, source).ok_or(Lapse::NotGranted)?;
        if record::ended_at(state, source, record.namespace()) > read.index {
            return Err(Lapse::Ended);
        }
        if let Some(credential) = &read.credential {
            if read.is_revoked || is_revoked(state, credential, now_ms()) {
                return Err(Lapse::Revoked(credential.name.clone()));
            }
            let grants = current_grants(credential, self.oidc.as_deref());
            if !includes_role(&grants, role, source) {
                return Err(Lapse::LacksRole(credential.name.clone(), role));
            }
        }
        Ok(read)
    }

    /// Marks the reads whose credentials are revoked, because the cluster forgets a revocation after
    /// the credential has expired. `token` is the id of a token that has just been revoked.
    pub(super) async fn mark_revoked_reads(&self, token: Option<&str>) -> Result<(), Status> {
        for _ in 0..MAX_WRITE_ATTEMPTS {
            let writes = self.replica.read(|state| revocations(state, token));
            if writes.is_empty() || self.try_write_records(writes, None).await?.is_some() {
                return Ok(());
            }
        }
        Err(conflict())
    }

    /// Deletes the records of stacks that do not exist, and marks revoked reads.
    pub(super) async fn sweep_standing_reads(&self) -> Result<(), Status> {
        let deletions = self.replica.read(|state| {
            let unused = ReaderRecord::all(state).filter(|record| {
                let was_created = record.stored.iter().any(|it| it.stack_id != 0);
                let is_old = now_ms().saturating_sub(record.updated_ms) > UNUSED_RECORD_MS;
                record.stack(state).is_none() && (was_created || is_old)
            });
            Vec::from_iter(unused.map(|record| record.delete()))
        });
        if !deletions.is_empty() {
            self.try_write_records(deletions, None).await?;
        }
        self.mark_revoked_reads(None).await
    }
}

fn revocations(state: &StateMachine, token: Option<&str>) -> Vec<RecordWrite> {
    let has_lapsed = |credential: &v1::StoredCredential| {
        token == Some(&credential.token_id) || is_revoked(state, credential, now_ms())
    };
    let mut writes = Vec::new();
    for record in ReaderRecord::all(state) {
        let Some(stored) = &record.stored else {
            continue;
        };
        let mut reads = stored.reads.clone();
        for read in &mut reads {
            read.is_revoked |= read.credential.as_ref().is_some_and(has_lapsed);
        }
        if reads != stored.reads {
            writes.push(record.replace(StackId(stored.stack_id), reads));
        }
    }
    writes
}
