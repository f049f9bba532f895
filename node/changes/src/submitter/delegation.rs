//! Applies a Terraform configuration that another host than the leader's plans.
//!
//! A member on that host verifies the plan and returns the change as an encoded command,
//! which the leader commits. The leader can decode the command because both members support the
//! cluster's feature level.

use std::sync::Arc;

use crate::submission::{
    CurrentStack, ReceivedSubmission, StackReader as _, SubmitError, stored_head,
};
use anneal_plan_summary::document_parts;
use anneal_policy::Policy;
use anneal_proto::v1::{self, plan_document::Kind, preview_item::Item};
use anneal_statemachine::{
    command::{Change, Command, CommandKind, Stamp},
    id::StackId,
};
use anneal_store::codec::{decode_command, encode_command};
use bytes::{Buf as _, Bytes};

use super::{ChangeContext, SubmitOutcome, Submitter};
use crate::configuration::{
    ConfigurationChange, PlanningHost, Tie, awaited_home, last_apply::PlanBasis,
    source::SourceChange, spread,
};

impl Submitter {
    /// Returns the host that plans a Terraform configuration, or `None` if this member plans the
    /// submission. A stack without a working directory avoids the `unreachable` hosts.
    ///
    /// # Errors
    ///
    /// Returns an error if the stack cannot be read.
    pub fn planning_host(
        &self,
        header: &v1::SubmitHeader,
        unreachable: &[String],
    ) -> Result<Option<PlanningHost>, SubmitError> {
        let (Some(settings), Some(planner), Some(monitor)) =
            (&header.configuration, &self.configurations, &self.monitor)
        else {
            return Ok(None);
        };
        let stack = self.replica.stack(&header.namespace, &header.name);
        let policy = self.replica.read(|it| Policy::of(it, &header.namespace));
        let mut preferred = stack
            .as_ref()
            .and_then(|it| awaited_home(&self.replica, it.id));
        let is_homeless =
            |it: &CurrentStack| self.replica.read(|state| state.home(it.id).is_none());
        if let Some(head) = stack.filter(is_homeless).and_then(|it| it.head) {
            let pinned = planner.pinned_host(&stored_head(&self.replica, head)?.template);
            preferred = pinned.map(|host| (host, Tie::Host));
        }
        if preferred.is_none() && settings.local_directory.is_empty() {
            let host = spread(&self.replica, &policy, header, unreachable);
            preferred = host.map(|host| (host, Tie::None));
        }
        let (id, tie) = preferred.unzip();
        let host = PlanningHost::select(&self.replica, &policy, id.as_deref(), monitor.host());
        let tie = tie.unwrap_or(Tie::Host);
        Ok((host.map_err(SubmitError::Policy)?).map(|host| PlanningHost { tie, ..host }))
    }

    /// Plans a Terraform configuration on behalf of the leader, and checks the result against the
    /// reviewed plan. Returns the encoded change, which the leader passes to
    /// [`Self::commit_delegated`].
    ///
    /// # Errors
    ///
    /// Returns an error if the configuration is invalid, or if the reviewed plan is stale.
    pub async fn verify_delegated(
        &self,
        received: Arc<ReceivedSubmission>,
    ) -> Result<Vec<v1::PreviewItem>, SubmitError> {
        let change = self.verify_configuration(&received).await?;
        let verified = change.verified_ms.map(|observed_ms| {
            Item::Summary(v1::PreviewSummary {
                observed_ms,
                ..v1::PreviewSummary::default()
            })
        });
        let encoded = encode(&ChangeContext::of(&received)?, change);
        let parts = document_parts(Kind::Record, &encoded).chain(verified);
        Ok(parts.map(v1::PreviewItem::from).collect())
    }

    /// Commits a Terraform change that was planned on another member. `items` is the output of that
    /// member's `verify_delegated`. Must be called on the leader.
    ///
    /// # Errors
    ///
    /// Returns an error if the change is rejected or cannot be committed.
    pub async fn commit_delegated(
        &self,
        received: &ReceivedSubmission,
        items: Vec<v1::PreviewItem>,
    ) -> Result<SubmitOutcome, SubmitError> {
        let context = ChangeContext::of(received)?;
        let (mut encoded, mut verified_ms) = (Vec::new(), None);
        for item in items {
            match item.item {
                Some(Item::Document(part)) => encoded.extend_from_slice(&part.data),
                Some(Item::Summary(summary)) => verified_ms = Some(summary.observed_ms),
                _ => {}
            }
        }
        let change = decode(encoded.into(), verified_ms).ok_or_else(|| {
            SubmitError::Internal(
                "cannot decode the plan received from another cluster member".to_owned(),
            )
        })?;
        self.deduplicated(&context, async {
            // Check that the stack was not deleted and recreated since planning. The state machine
            // compares only revision numbers, and a recreated stack can reach the same number.
            let current = self.replica.stack(&context.namespace, &context.name);
            if current.map(|it| it.id) != change.base.map(|(id, _)| id) {
                return Err(SubmitError::stack_changed());
            }
            self.commit_configuration(&context, received, change).await
        })
        .await
    }

    /// Returns the stored response if an earlier attempt has committed the submission.
    ///
    /// # Errors
    ///
    /// Returns an error if leadership cannot be confirmed, or if the submission was rejected.
    pub async fn committed_outcome(
        &self,
        received: &ReceivedSubmission,
    ) -> Result<Option<SubmitOutcome>, SubmitError> {
        self.linearize().await?;
        self.replayed_result(&ChangeContext::of(received)?)
            .transpose()
    }
}

/// Encodes a verified change for the leader. The layout is one byte each for `deletes_stack` and
/// `is_destructive`, the big-endian stack id (0 for a new stack), and the encoded command. Members
/// of all releases share this layout, so `verified_ms` travels in a summary.
fn encode(context: &ChangeContext, change: ConfigurationChange) -> Vec<u8> {
    let difference = change.difference;
    let (id, command) = match change.base {
        None => (0, Change::Create { difference }),
        Some((id, base)) => (id.0, Change::Update { base, difference }),
    };
    let command = encode_command(&Command {
        stamp: Stamp::default(),
        kind: CommandKind::ChangeStack(context.to_command(command)),
    });
    let flags = [change.deletes_stack, change.is_destructive].map(u8::from);
    [&flags[..], &id.to_be_bytes(), &command].concat()
}

fn decode(mut bytes: Bytes, verified_ms: Option<u64>) -> Option<ConfigurationChange> {
    let deletes_stack = bytes.try_get_u8().ok()? != 0;
    let is_destructive = bytes.try_get_u8().ok()? != 0;
    let id = StackId(bytes.try_get_u64().ok()?);
    let CommandKind::ChangeStack(command) = decode_command(bytes).ok()?.kind else {
        return None;
    };
    let (base, difference) = match command.change {
        Change::Create { difference } => (None, difference),
        Change::Update { base, difference } => (Some((id, base)), difference),
        _ => return None,
    };
    Some(ConfigurationChange {
        base,
        difference,
        deletes_stack,
        is_destructive,
        verified_ms,
        // The member that planned has shared the credentials, stored the source, and recorded the
        // apply.
        run: None,
        source: SourceChange::Keep,
        basis: PlanBasis::default(),
        conflicts: Vec::new(),
    })
}
