//! Applies a Terraform configuration whose working directory is not on the leader's host.
//!
//! A member on the directory's host verifies the plan and returns the change as an encoded command,
//! which the leader commits. The leader can decode the command because both members support the
//! cluster's feature level.

use std::sync::Arc;

use anneal_plan::document_parts;
use anneal_policy::Policy;
use anneal_proto::v1::{self, plan_document::Kind, preview_item::Item};
use anneal_statemachine::{
    command::{Change, Command, CommandKind, Stamp},
    id::StackId,
};
use anneal_store::codec::{decode_command, encode_command};
use anneal_submission::{ReceivedSubmission, StackReader as _, SubmitError, stored_head};
use bytes::{Buf as _, Bytes};

use super::{ChangeContext, SubmitOutcome, Submitter};
use crate::configuration::{ConfigurationChange, PlanningHost};

impl Submitter {
    /// Returns the host to which planning must be delegated, because the working directory of the
    /// Terraform configuration is on that host. Returns `None` if this member can plan the
    /// submission.
    ///
    /// # Errors
    ///
    /// Returns an error if the stack cannot be read.
    pub fn planning_host(
        &self,
        header: &v1::SubmitHeader,
    ) -> Result<Option<PlanningHost>, SubmitError> {
        let (Some(_), Some(planner), Some(monitor)) =
            (&header.configuration, &self.configurations, &self.monitor)
        else {
            return Ok(None);
        };
        let stack = self.replica.stack(&header.namespace, &header.name);
        let head = stack.and_then(|it| it.head);
        let head = head.map(|it| stored_head(&self.replica, it)).transpose()?;
        let pinned = head.and_then(|it| planner.pinned_host(&it.template));
        let own_host = monitor.host();
        let policy = self.replica.read(|it| Policy::of(it, &header.namespace));
        PlanningHost::select(&self.replica, &policy, pinned.as_deref(), own_host)
            .map_err(SubmitError::Policy)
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
        let encoded = encode(&ChangeContext::of(&received)?, change);
        let parts = document_parts(Kind::Record, &encoded);
        Ok(parts.map(|it| v1::PreviewItem { item: Some(it) }).collect())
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
        let mut encoded = Vec::new();
        for item in items {
            if let Some(Item::Document(part)) = item.item {
                encoded.extend_from_slice(&part.data);
            }
        }
        let change = decode(encoded.into()).ok_or_else(|| {
            SubmitError::Internal(
                "cannot decode the plan received from another cluster member".to_owned(),
            )
        })?;
        self.deduplicated(context.request, async {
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
        self.replayed_result(received.request_id()?).transpose()
    }
}

/// Encodes a verified change for the leader. The layout is one byte each for `deletes_stack` and
/// `is_destructive`, the big-endian stack id (0 for a new stack), and the encoded command. Members
/// of all releases share this layout, which has no room for `verified_ms`.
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

fn decode(mut bytes: Bytes) -> Option<ConfigurationChange> {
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
        verified_ms: None,
    })
}
