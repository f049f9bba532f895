//! Plans the submission of a stale or provisional review again, with the current outputs of its
//! sources.
//!
//! The new review is still its author's change, and no approval carries over. The caller who renews
//! it chooses nothing that the plan stores, and the plan gets only the roles that both of them have.

use anneal_changes::submission::request_id;
use anneal_plan_summary::has_only_idled;
use anneal_proto::v1::{self, ReviewState, text_part, variable_source};
use anneal_statemachine::{StateMachine, access::Role};
use anneal_telemetry::clock::now_ms;
use prost::Message as _;
use tonic::{Code, Status};

use super::{
    bundle::Parts,
    invalid_argument,
    large_requests::Turn,
    store::{Entry, credentials_version},
    wrong_state,
};
use crate::{
    access::{
        identity::Identity,
        permit::permission_denied,
        stored_credential::{current_grants, includes_role, is_revoked},
    },
    service::Api,
    status::{status, to_status},
};

impl Entry {
    /// Returns when the author's own review was created, which a renewal does not change.
    pub(super) fn first_created_ms(&self) -> u64 {
        match self.stored.first_created_ms {
            0 => self.review.created_ms,
            first => first,
        }
    }

    fn author(&self) -> Identity {
        Identity {
            key: self.stored.planner.clone(),
            name: self.review.planned_by.clone(),
            credential: self.stored.requester.clone().map(Box::new),
            ..Identity::default()
        }
    }

    /// Returns whether the author still wants this review's change, which was never applied.
    fn is_outstanding(&self) -> bool {
        let review = &self.review;
        let is_given_up = self.is_withdrawn() && review.rejected_by == review.planned_by;
        review.state() != ReviewState::Applied && review.replaced_by.is_empty() && !is_given_up
    }

    /// Returns whether `source` is as the author has found it and wanted to leave it, or as the
    /// author's own review with the same key has left it. A review that `renewer` could not approve
    /// does not count, because its outputs may pass on that renewer's change.
    fn is_authors_revision(
        &self,
        state: &StateMachine,
        source: &v1::SourceName,
        renewer: &Identity,
    ) -> bool {
        let id = state.stack_named(&source.namespace, &source.name);
        let Some(stack) = id.and_then(|id| state.stack(id)) else {
            return false;
        };
        let reviews = Self::select(state, Some(&source.namespace), |_, outline| {
            outline.stack() == source.name
        });
        let mut own = reviews.iter().filter(|other| {
            other.review.key == self.review.key && other.stored.planner == self.stored.planner
        });
        if stack.row.revised_wall_ms < self.stored.requested_ms {
            // The author has planned with the outputs that such a review would give the source, and
            // not with those that it still has. A source is deleted only after its readers' applies.
            return !own.any(|it| it.is_outstanding() && !it.review.deletes_stack);
        }
        let unshaped = own.filter(|it| it.stored.approver != renewer.key);
        let mut applied = unshaped.filter_map(|it| it.stored.applied.as_ref());
        applied.any(|it| {
            it.stack_id == stack.id.0
                && has_only_idled(it.revision, stack.row.revision.0, stack.row.idle_revisions)
        })
    }
}

pub(super) fn require_renewable(entry: &Entry) -> Result<(), Status> {
    if entry.review.is_renewable {
        return Ok(());
    }
    if entry.review.state() != ReviewState::Pending {
        return Err(wrong_state(entry));
    }
    let id = &entry.review.id;
    Err(refusal(id, "it is neither stale nor provisional"))
}

fn refusal(id: &str, reason: &str) -> Status {
    let message = format!(
        "review {id} cannot be renewed, because {reason}: to request a new review, run `anneal plan \
         --request-review`"
    );
    status(Code::FailedPrecondition, "plan_stale", &message)
}

/// Returns the roles that both `first` and `second` include.
fn common_grants(first: &[v1::Grant], second: &[v1::Grant]) -> Vec<v1::Grant> {
    let common = |a: &v1::Grant, b: &v1::Grant| {
        let role = Role::from_name(&a.role)?.min(Role::from_name(&b.role)?);
        let namespace = match (&a.namespace, &b.namespace) {
            (Some(a), Some(b)) if a != b => return None,
            (a, b) => a.clone().or_else(|| b.clone()),
        };
        let role = role.as_str().to_owned();
        Some(v1::Grant { role, namespace })
    };
    let pairs = first
        .iter()
        .flat_map(|a| second.iter().map(move |b| (a, b)));
    pairs.filter_map(|(a, b)| common(a, b)).collect()
}

/// Fails unless `variables` set only `ephemeral` ones, which no object or output can keep.
fn check_variables(variables: &[v1::VariableSource], ephemeral: &[String]) -> Result<(), Status> {
    use variable_source::Kind::{Environment, Flag};
    let is_allowed = |it: &v1::VariableSource| {
        matches!(it.kind(), Environment | Flag) && ephemeral.contains(&it.name)
    };
    match variables.iter().find(|it| !is_allowed(it)) {
        None => Ok(()),
        Some(other) => Err(invalid_argument(format!(
            "a renewal cannot take {:?}: pass only the plan's ephemeral variables, with --var or as \
             TF_VAR_NAME",
            other.name
        ))),
    }
}

/// Returns the header of a request to renew `old`. Fails if the request has inputs of its own.
fn renewal_header(
    message: &v1::CreateReviewRequest,
    old: &v1::Review,
) -> Result<v1::SubmitHeader, Status> {
    let submission = message.submission.clone().unwrap_or_default();
    let header = submission.header.unwrap_or_default();
    let expected = v1::SubmitHeader {
        request_id: header.request_id.clone(),
        namespace: header.namespace.clone(),
        // Clients and members add these fields to every header.
        by: header.by.clone(),
        note: header.note.clone(),
        grants: header.grants.clone(),
        has_limited_author: header.has_limited_author,
        delegated: header.delegated.clone(),
        ..Default::default()
    };
    if header != expected
        || !submission.texts.is_empty()
        || !message.ephemeral_variables.is_empty()
        || message.lifetime_ms != 0
        || !(message.key.is_empty() || message.key == old.key)
    {
        return Err(invalid_argument(
            "a renewal keeps the submission, the key and the expiry of its review: send only a \
             namespace and a request id with `renews`",
        ));
    }
    request_id(&header.request_id).map_err(to_status)?;
    Ok(header)
}

impl Api {
    pub(super) async fn renew_review(
        &self,
        caller: &Identity,
        message: v1::CreateReviewRequest,
        turn: Turn,
    ) -> Result<v1::ReviewDetails, Status> {
        let header = message
            .submission
            .as_ref()
            .and_then(|it| it.header.as_ref());
        let namespace = header.map_or("", |it| &it.namespace);
        let old = self.find_review(namespace, &message.renews).await?;
        let header = renewal_header(&message, &old.review)?;
        let is_author = old.stored.planner == caller.key;
        if !is_author && !includes_role(&header.grants, Role::Operator, &old.review.namespace) {
            return Err(permission_denied(
                "renewing another user's plan requires the operator role",
            ));
        }
        if let Some(reply) = self.earlier_renewal(&old, &header, caller).await? {
            return Ok(reply);
        }
        require_renewable(&old)?;
        if !is_author {
            self.check_unapproved_code(&old, &message)?;
        }
        let only_with_changes = message.only_with_changes;
        let request = self.renewal_request(&old, header, message).await?;
        let mut draft = self.draft_review(&old.author(), request, turn).await?;
        let new = &mut draft.entry;
        new.review.expires_ms = old.review.expires_ms;
        new.stored.first_created_ms = old.first_created_ms();
        // A later request of the author must win, even if this plan finishes after that one.
        new.stored.requested_ms = old.stored.requested_ms;
        // The caller could otherwise change a source, and alone carry the new outputs into this stack.
        // Deleting a source is such a change, since the reader may then read the backend itself.
        let mut sources = old.review.sources.iter().chain(&new.review.sources);
        let has_other_changes = !sources
            .all(|source| (self.replica).read(|it| old.is_authors_revision(it, source, caller)));
        // After an earlier renewal, `old` no longer names such a source.
        if (has_other_changes || old.stored.approver == caller.key) && !is_author {
            new.stored.approver.clone_from(&caller.key);
        }
        self.store_review(draft, caller, only_with_changes, Some(&old.review.id))
            .await
    }

    /// Returns the ephemeral variables that renewing `entry` needs again.
    pub(super) async fn renewal_variables(&self, entry: &Entry) -> Result<Vec<String>, Status> {
        if !entry.review.is_renewable {
            return Ok(Vec::new());
        }
        let content = self.stored_content(entry, Parts::Plan).await?;
        let plan = content.and_then(|it| it.plan).unwrap_or_default();
        Ok(plan.ephemeral_variables)
    }

    /// Returns the result of an earlier attempt of the request with `header`.
    async fn earlier_renewal(
        &self,
        old: &Entry,
        header: &v1::SubmitHeader,
        caller: &Identity,
    ) -> Result<Option<v1::ReviewDetails>, Status> {
        let is_same = |entry: &Entry| entry.stored.last_request_id == header.request_id;
        if old.is_withdrawn() && is_same(old) {
            return Ok(Some(v1::ReviewDetails::default()));
        }
        let review = &old.review;
        let new = (self.replica).read(|it| Entry::find(it, &review.namespace, &review.replaced_by));
        match new.filter(is_same) {
            Some(new) => self.review_details(new, caller, false).await.map(Some),
            None => Ok(None),
        }
    }

    /// Code that nobody has approved may run again only with the secrets that its author could use.
    fn check_unapproved_code(
        &self,
        old: &Entry,
        message: &v1::CreateReviewRequest,
    ) -> Result<(), Status> {
        if !old.review.approved_by.is_empty() {
            return Ok(());
        }
        let v1::Review { id, namespace, .. } = &old.review;
        if message.credentials.is_some() || !message.unstored_variables.is_empty() {
            let reason =
                "nobody has approved it, so its code cannot run with your credentials or variables";
            return Err(refusal(id, reason));
        }
        let version = (self.replica).read(|state| credentials_version(state, namespace));
        if version != old.stored.credentials_version {
            let reason = format!(
                "nobody has approved it, and the secrets or credential rules of namespace \
                 {namespace} have changed"
            );
            return Err(refusal(id, &reason));
        }
        Ok(())
    }

    /// Returns the roles that both the author of `old` and the caller with `header` have now.
    fn renewal_grants(
        &self,
        old: &Entry,
        header: &v1::SubmitHeader,
    ) -> Result<Vec<v1::Grant>, Status> {
        let author = old.stored.requester.as_ref();
        let author =
            author.filter(|it| !self.replica.read(|state| is_revoked(state, it, now_ms())));
        let grants = author.map(|it| current_grants(it, self.oidc.as_deref()));
        let grants = common_grants(&grants.unwrap_or_default(), &header.grants);
        if !includes_role(&grants, Role::Planner, &old.review.namespace) {
            let reason = format!("the access of {} has ended", old.review.planned_by);
            return Err(refusal(&old.review.id, &reason));
        }
        Ok(grants)
    }

    /// Returns the request with which the author would have the submission of `old` planned again.
    async fn renewal_request(
        &self,
        old: &Entry,
        header: v1::SubmitHeader,
        message: v1::CreateReviewRequest,
    ) -> Result<v1::CreateReviewRequest, Status> {
        let grants = self.renewal_grants(old, &header)?;
        let content = self.stored_content(old, Parts::All).await?;
        let content = content.unwrap_or_default();
        let id = &old.review.id;
        let mut submission = (content.submission).ok_or_else(|| refusal(id, "it was closed"))?;
        let ephemeral_variables = content.plan.unwrap_or_default().ephemeral_variables;
        check_variables(&message.unstored_variables, &ephemeral_variables)?;
        let stored = submission.header.get_or_insert_default();
        if !(stored.delegated.is_empty() && header.delegated.is_empty()) {
            return Err(refusal(id, "a Keystone login plans only its own requests"));
        }
        stored.grants = grants;
        // Credentials and variables can decide what the author's code runs.
        let adds_inputs = message.credentials.is_some() || !message.unstored_variables.is_empty();
        stored.has_limited_author |= header.has_limited_author && adds_inputs;
        stored.request_id = header.request_id;
        let had_credentials = (stored.configuration.iter()).any(|it| it.passed.is_some());
        if had_credentials && let Some(credentials) = message.credentials {
            submission.texts.push(v1::TextPart {
                kind: text_part::Kind::Environment.into(),
                name: anneal_proto::passed::DOCUMENT.to_owned(),
                data: credentials.encode_to_vec().into(),
                ..Default::default()
            });
        }
        Ok(v1::CreateReviewRequest {
            submission: Some(submission),
            unstored_variables: message.unstored_variables,
            ephemeral_variables,
            key: old.review.key.clone(),
            ..Default::default()
        })
    }
}

#[cfg(test)]
mod tests;
