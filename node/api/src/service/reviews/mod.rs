//! The `Reviews` service: plans that a second identity approves before they are applied.
//!
//! The leader computes the plan and stores the submission together with the plan's id. Applying a
//! review submits those stored bytes, so a client cannot substitute another change.

mod apply;
pub(super) mod background;
mod capacity;
mod checks;
mod create;
mod gate;
mod insert;
mod large_requests;
mod out_of_date;
mod outline;
mod plan;
mod planner_role;
mod renew;
mod request_record;
mod secret_outputs;
mod source_reads;
mod stack_fields;
mod store;
mod sweeper;
mod terraform_json;
mod unstored_inputs;

use std::collections::HashMap;

use anneal_changes::submission::bundle::{self, Parts};
use anneal_changes::submission::{SubmitError, namespace, request_id};
use anneal_proto::v1::{
    self, ReviewState,
    reviews_client::ReviewsClient,
    reviews_server::{Reviews, ReviewsServer},
};
use anneal_statemachine::access::Role;
use prost::Message as _;
use tonic::{Code, Request, Response, Status};

pub(super) use self::gate::Unplanned;
pub(crate) use self::insert::Insertions;
use self::{
    large_requests::{LargeRequestLimit, Turn},
    store::Entry,
};
use super::{
    Api,
    forward::{CallRoute, on_leader, route_call},
    reads::begin_read,
};
use crate::{
    access::{
        identity::Identity,
        permit::{self, Permit, authorize, permission_denied},
        stored_credential::{grant_to_proto, includes_role},
    },
    status::{status, to_status},
};

const MAX_COMMENT_CHARS: usize = 500;

pub(super) fn server(api: Api) -> LargeRequestLimit<ReviewsServer<Api>> {
    let server = ReviewsServer::new(api).max_decoding_message_size(capacity::MAX_REQUEST_BYTES);
    LargeRequestLimit::new(server)
}

#[tonic::async_trait]
impl Reviews for Api {
    async fn create(
        &self,
        mut request: Request<v1::CreateReviewRequest>,
    ) -> Result<Response<v1::ReviewDetails>, Status> {
        let permit = Permit::from_request(&request)?;
        let planner = Identity::attach(&self.replica, &mut request)?;
        let submission = request.get_mut().submission.get_or_insert_default();
        self.authorize_header(&permit, submission.header.get_or_insert_default())
            .await?;
        self.check_review_key(request.get_ref())?;
        let turn = request
            .extensions_mut()
            .remove::<Turn>()
            .unwrap_or_default();
        if let CallRoute::Forward(leader) = route_call(&self.replica, request.metadata()).await? {
            // This member keeps the message until the leader has planned.
            let memory = self.submitter.memory.claim();
            if turn.is_held() {
                let bytes = request.get_ref().encoded_len();
                memory.reserve_additional(bytes).await.map_err(to_status)?;
                turn.end();
            }
            let send = |channel, request| async move {
                let mut client = ReviewsClient::new(channel).max_decoding_message_size(usize::MAX);
                client.create(request).await
            };
            return leader
                .forward_without_timeout(request.into_inner(), send)
                .await;
        }
        let details = self.create_review(&planner, request.into_inner(), turn);
        details.await.map(Response::new)
    }

    async fn list(
        &self,
        mut request: Request<v1::ListReviewsRequest>,
    ) -> Result<Response<v1::ListReviewsReply>, Status> {
        let permit = Permit::from_request(&request)?;
        let caller = Identity::attach(&self.replica, &mut request)?;
        let message = authorize(request)?;
        let namespace = namespace(&message.namespace).map_err(to_status)?;
        let namespace = (!message.all_namespaces).then_some(namespace);
        begin_read(&self.replica, false).await?;
        let entries = self
            .replica
            .read(|state| Entry::select(state, namespace, |key, _| permit.covers(&key.namespace)));
        let mut entries = self.check_reads(entries).await?;
        self.mask_older_messages(&mut entries);
        let reviews = entries.into_iter().map(|it| it.shown_to(&caller)).collect();
        Ok(Response::new(v1::ListReviewsReply { reviews }))
    }

    async fn show(
        &self,
        mut request: Request<v1::ShowReviewRequest>,
    ) -> Result<Response<v1::ReviewDetails>, Status> {
        let caller = Permit::from_request(&request)?.caller;
        let identity = Identity::attach(&self.replica, &mut request)?;
        permit::check(&mut request)?;
        let message = request.get_ref().clone();
        let entry = self.find_review(&message.namespace, &message.id).await?;
        if message.terraform_json && entry.is_open() {
            let grants = Vec::from_iter(caller.grants.iter().map(grant_to_proto));
            self.require_secret_roles(&entry, &grants, "reading its JSON plan")?;
        }
        if message.terraform_json
            && entry.stored.is_json_partial
            && let CallRoute::Forward(leader) =
                route_call(&self.replica, request.metadata()).await?
        {
            let send = |channel, request| async move {
                let mut client = ReviewsClient::new(channel).max_decoding_message_size(usize::MAX);
                client.show(request).await
            };
            return leader.forward_without_timeout(message, send).await;
        }
        let is_operator = caller.has_role(Role::Operator, Some(&entry.review.namespace));
        let terraform_json = if message.terraform_json {
            Box::pin(self.terraform_json(&entry)).await?
        } else {
            Vec::new()
        };
        let mut details = self
            .review_details(entry, &identity, message.show_secrets)
            .await?;
        details.terraform_json = terraform_json.into();
        if let Some(summary) = details.plan.as_mut().and_then(|it| it.summary.as_mut()) {
            // Only the author's own command plans the readers.
            summary.sealed_outputs.clear();
        }
        if !is_operator {
            "approving a plan requires the operator role".clone_into(&mut details.cannot_approve);
        }
        Ok(Response::new(details))
    }

    async fn approve(
        &self,
        mut request: Request<v1::DecideReviewRequest>,
    ) -> Result<Response<v1::Review>, Status> {
        let approver = Identity::attach(&self.replica, &mut request)?;
        let message = on_leader!(self, request, ReviewsClient, approve);
        self.decide(message, &approver, "approve_review", |entry| {
            if entry.review.state() != ReviewState::Pending {
                return Err(wrong_state(entry));
            }
            if let Some(reason) = conflict_of_interest(entry, &approver) {
                return Err(status(Code::PermissionDenied, "self_approval", &reason));
            }
            if entry.is_from_cluster() {
                entry.stored.approver.clone_from(&approver.key);
            }
            entry.review.approved_by.clone_from(&approver.name);
            Ok(ReviewState::Approved)
        })
        .await
    }

    async fn reject(
        &self,
        mut request: Request<v1::DecideReviewRequest>,
    ) -> Result<Response<v1::Review>, Status> {
        permit::check(&mut request)?;
        let caller = Permit::from_request(&request)?.caller;
        let identity = Identity::attach(&self.replica, &mut request)?;
        // Check the caller's role before forwarding, because the leader does not know the roles of
        // the original caller.
        let entry = self
            .find_review(&request.get_ref().namespace, &request.get_ref().id)
            .await?;
        if entry.stored.planner != identity.key
            && !caller.has_role(Role::Operator, Some(&entry.review.namespace))
        {
            return Err(permission_denied(
                "rejecting another user's plan requires the operator role",
            ));
        }
        let message = on_leader!(self, request, ReviewsClient, reject);
        self.decide(message, &identity, "reject_review", |entry| {
            let has_key = !entry.review.key.is_empty();
            if !(entry.is_waiting() || entry.is_unfinished_with_key()) {
                return Err(wrong_state(entry));
            }
            // A reviewer's rejection leaves the change of the key incomplete. A withdrawal does not.
            if has_key && (entry.stored.planner == identity.key || !entry.is_waiting()) {
                entry.review.stale_reason = format!("{} has withdrawn it", identity.name);
            }
            entry.mark_rejected(&identity.name);
            Ok(ReviewState::Rejected)
        })
        .await
    }

    async fn apply(
        &self,
        mut request: Request<v1::ApplyReviewRequest>,
    ) -> Result<Response<v1::SubmitReply>, Status> {
        let caller = Identity::attach(&self.replica, &mut request)?;
        if request.get_ref().credentials.is_some() {
            self.require_private_network()?;
        }
        let message = on_leader!(self, request, ReviewsClient, apply, forward_without_timeout);
        self.apply_review(message, &caller).await.map(Response::new)
    }
}

impl Entry {
    /// Returns whether the review has a key, and was closed without an apply or a successor.
    fn is_unfinished_with_key(&self) -> bool {
        let is_unapplied = !self.is_open() && self.review.state() != ReviewState::Applied;
        is_unapplied
            && !self.review.key.is_empty()
            && self.review.replaced_by.is_empty()
            && !self.is_withdrawn()
    }

    /// Returns the review without the sources that `caller` may not view.
    fn shown_to(self, caller: &Identity) -> v1::Review {
        let mut review = self.review;
        review.is_own = self.stored.planner == caller.key;
        let grants = caller.grants();
        review.sources.retain(|source| {
            source.namespace == review.namespace
                || includes_role(grants, Role::Viewer, &source.namespace)
        });
        review
    }
}

impl Api {
    /// Masks the messages that release 0.4.0 or earlier has stored as they were given.
    fn mask_older_messages(&self, entries: &mut [Entry]) {
        let mut redactors = HashMap::new();
        for Entry { review, stored, .. } in entries {
            if stored.inputs.is_none() && !review.message.is_empty() {
                let redactor = redactors
                    .entry((review.namespace.clone(), review.stack.clone()))
                    .or_insert_with(|| self.note_redactor(&review.namespace, &review.stack));
                redactor.text(&mut review.message);
            }
        }
    }

    async fn review_details(
        &self,
        mut entry: Entry,
        caller: &Identity,
        show_secrets: bool,
    ) -> Result<v1::ReviewDetails, Status> {
        let parts = if show_secrets {
            Parts::All
        } else {
            Parts::Plan
        };
        let content = self.review_content(&entry, parts).await?;
        let content = content.unwrap_or_default();
        self.mask_older_messages(std::slice::from_mut(&mut entry));
        let submission = content.submission.filter(|_| show_secrets);
        let header = submission.as_ref().and_then(|whole| whole.header.as_ref());
        let header = header.filter(|header| plan::has_backend_precondition(header));
        let mut configuration = header.and_then(|header| header.configuration.clone());
        if let Some(settings) = &mut configuration {
            // The digest can confirm a guess of values that the review does not store.
            settings.inputs = None;
        }
        let recorded = Some(&entry.stored.recorded_plan[..]);
        let recorded = recorded.filter(|bytes| !bytes.is_empty() && !entry.is_open());
        let recorded_plan = recorded.and_then(|bytes| prost::Message::decode(bytes).ok());
        let cannot_approve = conflict_of_interest(&entry, caller).unwrap_or_default();
        let renewal_variables = self.renewal_variables(&entry).await?;
        let review = entry.shown_to(caller);
        let mut reviewed = content.plan;
        if let Some(summary) = reviewed.as_mut().and_then(|it| it.summary.as_mut()) {
            summary.sources.retain(|it| review.sources.contains(it));
        }
        Ok(v1::ReviewDetails {
            recorded_plan,
            renewal_variables,
            configuration,
            cannot_approve,
            review: Some(review),
            plan: reviewed,
            sources: submission.map(plan::sources).unwrap_or_default(),
            ..Default::default()
        })
    }

    /// Records a decision on a review, such as an approval. The `decision` callback returns the
    /// review's new state. Retrying the same request has no further effect.
    async fn decide(
        &self,
        message: v1::DecideReviewRequest,
        caller: &Identity,
        action: &str,
        decision: impl FnOnce(&mut Entry) -> Result<ReviewState, Status>,
    ) -> Result<Response<v1::Review>, Status> {
        request_id(&message.request_id).map_err(to_status)?;
        let comment = message.comment.trim();
        if comment.chars().count() > MAX_COMMENT_CHARS || comment.contains(char::is_control) {
            return Err(invalid_argument(format!(
                "the comment must be a single line of at most {MAX_COMMENT_CHARS} characters"
            )));
        }
        let mut entry = self.find_review(&message.namespace, &message.id).await?;
        if entry.stored.last_request_id != message.request_id {
            let state = decision(&mut entry)?;
            entry.review.set_state(state);
            let review = &mut entry.review;
            comment.clone_into(&mut review.comment);
            if !comment.is_empty() {
                (self.note_redactor(&review.namespace, &review.stack)).text(&mut review.comment);
            }
            entry.stored.last_request_id = message.request_id;
            self.update_review(&mut entry, Some(action)).await?;
        }
        self.mask_older_messages(std::slice::from_mut(&mut entry));
        Ok(Response::new(entry.shown_to(caller)))
    }
}

/// Prevents self-approval. Returns an error message if `approver` may be the same person who
/// created the plan.
fn conflict_of_interest(entry: &Entry, approver: &Identity) -> Option<String> {
    if entry.is_from_cluster() {
        return None;
    }
    let (review, name) = (&entry.review, &approver.name);
    let reason = if approver.key.is_empty() || entry.stored.planner.is_empty() {
        return Some(
            "a review needs two authenticated identities: the requester and the approver \
             must each set ANNEAL_TOKEN to their own token"
                .to_owned(),
        );
    } else if approver.key == entry.stored.planner && *name == review.planned_by {
        format!("{name} cannot approve its own plan")
    } else if approver.key == entry.stored.planner {
        format!(
            "{name} and {} count as one identity, because their credentials have the same name \
             or were issued by the same namespace administrator, who could use both",
            review.planned_by
        )
    } else if approver.key == entry.stored.approver {
        format!(
            "{name} has renewed the plan with outputs that its author has not planned, and so \
             cannot approve it"
        )
    } else if approver.token_created_ms > entry.first_created_ms() {
        format!(
            "the access token of {name} was created after the plan; an approver's token must be \
             older than the plan"
        )
    } else {
        return None;
    };
    Some(format!(
        "{reason}: ask another operator to run `anneal review approve {} --namespace {}`",
        review.id, review.namespace
    ))
}

/// Returns the error for a request that the review's state does not allow.
fn wrong_state(entry: &Entry) -> Status {
    let review = &entry.review;
    let run = |verb| {
        format!(
            "run `anneal review {verb} {} --namespace {}`",
            review.id, review.namespace
        )
    };
    let again = || "to request a new review, run `anneal plan --request-review`".to_owned();
    let renewal = || {
        if review.is_renewable {
            let key = &review.key;
            return format!("to renew it, run `anneal review apply --key {key:?}`");
        }
        if !entry.is_from_cluster() {
            return again();
        }
        format!(
            "run `anneal stack show {} --namespace {}` to see whether the stack is still out of \
             date, and whether the cluster can plan it again",
            review.stack, review.namespace
        )
    };
    let id = &review.id;
    let (code, state, advice) = match review.state() {
        ReviewState::Pending => (
            "review_required",
            format!("review {id} is not approved yet"),
            format!(
                "ask an operator other than the plan's author to {}",
                run("approve")
            ),
        ),
        ReviewState::Approved => (
            "review_decided",
            format!("review {id} is already approved"),
            run("apply"),
        ),
        ReviewState::Applying => (
            "review_decided",
            format!("review {id} is being applied"),
            format!("if the apply was interrupted, {}", run("apply")),
        ),
        ReviewState::Applied => (
            "review_decided",
            format!("review {id} was already applied"),
            again(),
        ),
        ReviewState::Rejected => (
            "review_decided",
            format!("review {id} was rejected"),
            again(),
        ),
        ReviewState::Expired => (
            "review_expired",
            format!("review {id} has expired"),
            renewal(),
        ),
        ReviewState::Stale | ReviewState::Unspecified => {
            // Release 0.4.0 stored no reason.
            let reason = match &*review.stale_reason {
                "" => "one of its inputs has changed",
                reason => reason,
            };
            let state = format!("review {id} is stale, because {reason}");
            ("plan_stale", state, renewal())
        }
    };
    let message = format!("{state}: {advice}");
    status(Code::FailedPrecondition, code, &message)
}

fn invalid_argument(message: impl Into<String>) -> Status {
    to_status(SubmitError::Argument(message.into()))
}
