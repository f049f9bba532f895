//! Rejects unreviewed changes if the `approval` setting of the namespace's policy requires a
//! review.
//!
//! Heat's API and the web UI call the same services, so these checks cover them too.

use anneal_changes::submission::{
    Operation, ReceivedSubmission, StackReader as _, SubmitError, require_operation,
};
use anneal_changes::submitter::{ChangeContext, SubmitOutcome};
use anneal_policy::{Approval, Policy};
use anneal_proto::v1::resolve_request::Verdict;
use anneal_proto::{snapshot_stack, v1};
use anneal_statemachine::access::Role;
use anneal_store::replica::LeadershipView;
use tonic::{Request, Status};

use super::plan::{collect, is_destructive, is_stale, weakens_stack};
use crate::{
    access::permit::Permit,
    service::{Api, reads::begin_read},
    status::to_status,
};

/// Maximum number of attempts to plan and apply an unreviewed submission. An attempt is repeated if
/// a concurrent change to the stack makes the plan stale.
const MAX_ATTEMPTS: u32 = 5;

/// A request that changes objects without a plan.
#[derive(Clone, Copy)]
pub(in crate::service) enum Unplanned<'a> {
    Delete,
    Abandon,
    Rollback(Option<u64>),
    Restore,
    DeleteSnapshot(&'a str),
    Suspend,
    Import(&'a str),
    MarkUnhealthy(&'a str),
    ApproveHeld(&'a [v1::HeldAction]),
}

impl Unplanned<'_> {
    /// Returns the operation that the stack's language must support, if any.
    fn operation(self) -> Option<Operation> {
        match self {
            Self::Delete => Some(Operation::Delete),
            Self::Rollback(_) => Some(Operation::Rollback),
            Self::Restore => Some(Operation::Snapshot),
            Self::Suspend => Some(Operation::Suspend),
            Self::Import(_) => Some(Operation::Import),
            Self::Abandon
            | Self::DeleteSnapshot(_)
            | Self::MarkUnhealthy(_)
            | Self::ApproveHeld(_) => None,
        }
    }

    fn may_destroy(self) -> bool {
        match self {
            Self::Suspend => false,
            Self::ApproveHeld(actions) => !actions
                .iter()
                .all(|it| matches!(&*it.action, "repair" | "recreate")),
            _ => true,
        }
    }

    /// Returns instructions for making the same change through a review, for use in an error
    /// message.
    fn alternative(self, namespace: &str, stack: &str) -> String {
        let plan = |stack: &str, flags: &str| {
            format!(
                "run `anneal plan --stack {stack} {flags}--request-review --namespace {namespace}`"
            )
        };
        let rollback = |flags: &str| {
            format!("run `anneal review rollback {stack} {flags}--namespace {namespace}`")
        };
        match self {
            Self::Delete => plan(stack, "--destroy "),
            Self::DeleteSnapshot(id) => format!(
                "to delete the snapshot's data first, {}",
                plan(&snapshot_stack(id), "--destroy ")
            ),
            Self::Import(resource) => plan(stack, &format!("--import {resource}=ID ")),
            Self::MarkUnhealthy(resource) => plan(stack, &format!("--replace {resource} ")),
            Self::ApproveHeld(_) => plan(stack, ""),
            Self::Rollback(None) => rollback(""),
            Self::Rollback(Some(revision)) => rollback(&format!("--to {revision} ")),
            Self::Restore => format!(
                "find the snapshot's revision with `anneal stack snapshot list`, and {}",
                rollback("--to REVISION ")
            ),
            Self::Abandon => "to stop managing objects without deleting them, give them \
                              `deletion_policy: retain` or a `removed` block, and run `anneal plan \
                              --request-review`"
                .to_owned(),
            Self::Suspend => format!(
                "suspending a stack produces no plan to approve. To allow suspending without \
                 approval, ask an administrator to run `anneal namespace set {namespace} \
                 --require-approval destructive`"
            ),
        }
    }
}

fn requirement(approval: Approval, namespace: &str, stack: &str, alternative: &str) -> String {
    let required = match approval {
        Approval::Destructive => {
            "an approved plan for changes that may destroy objects or remove a safeguard"
        }
        _ => "an approved plan for every change",
    };
    format!(
        "stack {stack} was not changed, because namespace {namespace} requires {required}: \
         {alternative}"
    )
}

fn submission_alternative(header: &v1::SubmitHeader) -> String {
    let (namespace, stack) = (&header.namespace, &header.name);
    let destroys = header.configuration.as_ref().is_some_and(|it| it.destroy);
    let edits = (header.configuration.as_ref()).is_some_and(|it| !it.state_edits.is_empty());
    match header.verb() {
        _ if edits => "repeat the command with -request-review. Once the review is approved, run \
                       `anneal review apply ID`"
            .to_owned(),
        v1::Verb::Delete => Unplanned::Delete.alternative(namespace, stack),
        v1::Verb::Rollback => Unplanned::Rollback(header.to_revision).alternative(namespace, stack),
        _ => format!(
            "run `anneal plan {} --stack {stack} {}--request-review --namespace {namespace}` \
             with the same inputs. Once the review is approved, run `anneal review apply ID`",
            if header.configuration.is_some() {
                "DIR"
            } else {
                "TEMPLATE"
            },
            if destroys { "--destroy " } else { "" },
        ),
    }
}

fn review_required(message: String) -> Status {
    to_status(SubmitError::ReviewRequired(message))
}

impl Api {
    pub(super) async fn required_approval(&self, namespace: &str) -> Result<Approval, Status> {
        // Use a linearizable read unless this member is the established leader. Any other member
        // may not have applied the latest policy yet.
        let is_current = matches!(
            *self.replica.leadership().borrow(),
            LeadershipView::Leading(_)
        );
        begin_read(&self.replica, is_current).await?;
        Ok(self
            .replica
            .read(|state| Policy::of(state, namespace).approval))
    }

    /// Rejects `request` if the stack's language does not support it, or if the namespace's policy
    /// requires a review for such a change.
    pub(in crate::service) async fn check_unplanned(
        &self,
        target: &ChangeContext,
        request: Unplanned<'_>,
    ) -> Result<(), Status> {
        let (namespace, stack) = (&target.namespace, &target.name);
        let approval = self.required_approval(namespace).await?;
        if let Some(operation) = request.operation() {
            require_operation(&self.replica, (namespace, stack), operation).map_err(to_status)?;
        }
        let is_allowed = match (approval, request) {
            (Approval::None, _) => true,
            (_, Unplanned::DeleteSnapshot(id)) => {
                self.replica.stack(namespace, &snapshot_stack(id)).is_none()
            }
            (Approval::Destructive, _) => !request.may_destroy(),
            (Approval::Always, _) => false,
        };
        if is_allowed {
            return Ok(());
        }
        let alternative = request.alternative(namespace, stack);
        Err(review_required(requirement(
            approval,
            namespace,
            stack,
            &alternative,
        )))
    }

    /// In a namespace that requires reviews, allows only administrators to pass a physical id in a
    /// `Resolve` request.
    ///
    /// Passing an id imports an object, which normally needs a review. But only plans can be
    /// reviewed, and a `Resolve` request cannot be expressed as a plan. The administrator role is
    /// required instead.
    pub(in crate::service) async fn check_resolution(
        &self,
        request: &Request<v1::ResolveRequest>,
    ) -> Result<(), Status> {
        let (permit, message) = (Permit::from_request(request)?, request.get_ref());
        let namespace =
            anneal_changes::submission::namespace(&message.namespace).map_err(to_status)?;
        let imports = matches!(&message.verdict, Some(Verdict::Present(id)) if !id.is_empty())
            || !message.tainted().is_empty();
        // Return `Ok` for a caller without access to the namespace. The request's ordinary
        // permission check rejects that caller separately.
        if !imports
            || !permit.covers(namespace)
            || permit.caller.has_role(Role::Admin, Some(namespace))
        {
            return Ok(());
        }
        let alternative = "ask an administrator of the namespace to run `anneal resource resolve`";
        match self.required_approval(namespace).await? {
            Approval::None => Ok(()),
            approval => Err(review_required(requirement(
                approval,
                namespace,
                &message.stack,
                alternative,
            ))),
        }
    }

    /// Commits a submission that has no review, if the namespace's policy allows that.
    pub(in crate::service) async fn submit_unreviewed(
        &self,
        received: ReceivedSubmission,
    ) -> Result<SubmitOutcome, Status> {
        let header = &received.header;
        let approval = self.required_approval(&header.namespace).await?;
        if approval == Approval::None {
            return self.submit_as_leader(received, None).await;
        }
        let committed = self.submitter.committed_outcome(&received).await;
        if let Some(outcome) = committed.map_err(to_status)? {
            return Ok(outcome);
        }
        let alternative = submission_alternative(header);
        let refusal = requirement(approval, &header.namespace, &header.name, &alternative);
        let stack = self.replica.stack(&header.namespace, &header.name);
        if approval == Approval::Always || weakens_stack(header, stack.as_ref()) {
            return Err(review_required(refusal));
        }
        if header.configuration.is_some() {
            // Pass `refusal` along, so that the member's own plan of a Terraform configuration is
            // checked for destructive changes. The plan that the client returns cannot be trusted.
            return self.submit_as_leader(received, Some(refusal)).await;
        }
        for _ in 0..MAX_ATTEMPTS {
            match self.submit_if_harmless(received.clone(), &refusal).await {
                Err(error) if is_stale(&error) && !is_pinned(header) => {}
                result => return result,
            }
        }
        Err(to_status(SubmitError::TooBusy(MAX_ATTEMPTS)))
    }

    /// Applies a template without a review, provided that its plan destroys nothing. Otherwise
    /// fails with the message `refusal`.
    ///
    /// The submission is bound to the checked plan. If an unexpected replacement comes up during
    /// the apply, that replacement waits for approval.
    async fn submit_if_harmless(
        &self,
        mut received: ReceivedSubmission,
        refusal: &str,
    ) -> Result<SubmitOutcome, Status> {
        // An `in_full` preview hides internal resources. Turn that option off, because internal
        // resources must be checked for destructive actions too.
        received.header.in_full = false;
        loop {
            let plan = collect(self.preview_as_leader(received.clone()).await?);
            let header = &mut received.header;
            if is_destructive(header, &plan) {
                return Err(review_required(refusal.to_owned()));
            }
            let now = plan.summary.unwrap_or_default().plan_id;
            let plan_id = header.plan_id.get_or_insert_with(|| now.clone()).clone();
            if plan_id == now {
                return self.submit_as_leader(received, None).await;
            }
            // The client's plan id does not match the plan just computed, possibly because the
            // client's preview refreshed every object. Retry once with a refresh before reporting
            // the plan as stale.
            if std::mem::replace(&mut header.refresh, true) {
                return Err(to_status(SubmitError::PlanStale { plan_id, now }));
            }
        }
    }
}

/// Returns whether the submission is conditional on the stack's state: it names a plan id or a base
/// revision, or requires that the stack does not exist yet.
fn is_pinned(header: &v1::SubmitHeader) -> bool {
    header.plan_id.is_some() || header.base_revision.is_some() || header.verb() == v1::Verb::Create
}
