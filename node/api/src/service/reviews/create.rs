//! Plans a submission on the leader, and stores the result for review.

use std::{io::Read as _, sync::Arc};

use anneal_changes::configuration::last_apply::AppliedRoot;
use anneal_changes::submission::{ReceivedSubmission, StackReader as _, SubmitError, request_id};
use anneal_plan_summary::history;
use anneal_proto::conflict::{Conflict, ConflictCode};
use anneal_proto::v1::{self, ReviewState, plan_document, text_part::Kind};
use anneal_statemachine::access::Role;
use anneal_telemetry::clock::now_ms;
use bytes::Bytes;
use flate2::{Compression, read::GzEncoder};
use prost::Message as _;
use tonic::Status;

use super::{
    invalid_argument,
    large_requests::Turn,
    plan,
    store::{Entry, credentials_version},
};
use crate::{
    access::identity::Identity,
    service::{Api, downstream::hide_readers, reads::begin_read, source_stacks::has_role},
    status::to_status,
};

const DEFAULT_LIFETIME_MS: u64 = 24 * 60 * 60 * 1000;
/// Maximum lifetime of a review. An approved plan is applied with the data source results from
/// planning, so this also limits how old those results can be.
const MAX_LIFETIME_MS: u64 = 7 * DEFAULT_LIFETIME_MS;
/// Length of a review's id, in hexadecimal digits.
const ID_DIGITS: usize = 16;
/// Maximum size of a review's key, in bytes. The name of a Git branch fits.
const MAX_KEY_BYTES: usize = 255;

/// A computed plan, with the data needed to apply exactly that plan later.
struct Planned {
    /// The redacted plan.
    plan: v1::ReviewedPlan,
    /// For a Terraform configuration, the encoded list of planned changes. At apply time, the plan
    /// is recomputed and checked against this record.
    record: Vec<u8>,
    /// For a Terraform configuration, the compressed JSON plan, which is not redacted.
    terraform_json_gzip: Vec<u8>,
    inputs: v1::PlanInputs,
    /// The message of the submission's note, with its secrets masked.
    message: String,
    stack_id: u64,
    is_destructive: bool,
}

/// A review that has been planned.
pub(super) struct Draft {
    pub(super) entry: Entry,
    /// `None` if an earlier attempt of the request has already stored the review.
    pub(super) content: Option<v1::StoredReviewContent>,
}

impl Api {
    /// Creates a review, or returns the review that an earlier attempt of the request has created.
    /// The reply has no review if `only_with_changes` is set, and the plan has no changes.
    pub(super) async fn create_review(
        &self,
        planner: &Identity,
        message: v1::CreateReviewRequest,
        turn: Turn,
    ) -> Result<v1::ReviewDetails, Status> {
        if !message.renews.is_empty() {
            return Box::pin(self.renew_review(planner, message, turn)).await;
        }
        let only_with_changes = message.only_with_changes;
        let draft = self.draft_review(planner, message, turn).await?;
        self.store_review(draft, planner, only_with_changes, None)
            .await
    }

    /// Stores `draft`, and returns the reply for `caller`.
    pub(super) async fn store_review(
        &self,
        Draft { mut entry, content }: Draft,
        caller: &Identity,
        only_with_changes: bool,
        renews: Option<&str>,
    ) -> Result<v1::ReviewDetails, Status> {
        if let Some(content) = content {
            if only_with_changes && !content.plan.iter().any(plan::has_changes) {
                // A renewal that has read other outputs than the author planned with does not show
                // that the author has given the change up.
                let by = if entry.stored.approver.is_empty() {
                    &entry.review.planned_by
                } else {
                    &caller.name
                };
                self.withdraw_replaced(&entry, by, renews).await?;
                return Ok(v1::ReviewDetails {
                    plan: content.plan,
                    ..Default::default()
                });
            }
            self.insert_review(&mut entry, content, None, renews)
                .await?;
        }
        let entry = self.check_review_reads(entry).await?;
        self.review_details(entry, caller, false).await
    }

    /// Checks the key of a request, and the fields that depend on one.
    pub(super) fn check_review_key(&self, message: &v1::CreateReviewRequest) -> Result<(), Status> {
        let key = &message.key;
        if message.credentials.is_some() {
            if message.renews.is_empty() {
                return Err(invalid_argument(
                    "`credentials` requires `renews`: pass credentials in the submission",
                ));
            }
            self.require_private_network()?;
        }
        if key.is_empty() && message.renews.is_empty() {
            let mut header = message.submission.iter().flat_map(|it| &it.header);
            if message.only_with_changes || header.any(plan::has_planned_sources) {
                return Err(invalid_argument(
                    "a review with `only_with_changes` or `sealed_sources` requires a key",
                ));
            }
            return Ok(());
        }
        if key.len() > MAX_KEY_BYTES || key.contains(char::is_control) {
            return Err(invalid_argument(format!(
                "the key of a review must be a single line of at most {MAX_KEY_BYTES} bytes"
            )));
        }
        Ok(())
    }

    pub(super) async fn draft_review(
        &self,
        planner: &Identity,
        message: v1::CreateReviewRequest,
        turn: Turn,
    ) -> Result<Draft, Status> {
        let requested_ms = now_ms();
        let lifetime_ms = check_lifetime(message.lifetime_ms)?;
        begin_read(&self.replica, false).await?;
        let mut submission = normalize(message.submission.unwrap_or_default());
        let mut received = self
            .receive_whole(submission.clone(), planner.requested_by())
            .await?;
        turn.end();
        restore_omitted_files(&mut submission, &received);
        omit_credentials(&mut submission, &received);
        let header = received.header.clone();
        request_id(&header.request_id).map_err(to_status)?;
        let note = header.note.clone().unwrap_or_default();
        anneal_changes::submission::note::check(&note).map_err(to_status)?;
        let entries = self.replica.read(|state| {
            Entry::select(state, Some(&header.namespace), |_, it| {
                it.stack() == header.name
            })
        });
        let is_same = |it: &Entry| {
            it.stored.last_request_id == header.request_id
                && it.stored.planner == planner.key
                && !it.is_withdrawn()
        };
        if let Some(entry) = entries.into_iter().find(is_same) {
            let content = None;
            return Ok(Draft { entry, content });
        }
        let uses_stored_source = submission.header.iter().any(|it| it.stored_source);
        if uses_stored_source && !message.unstored_variables.is_empty() {
            Self::check_stored_inputs(&header, "further variables")?;
        }
        let mut ephemeral = message.ephemeral_variables;
        ephemeral
            .extend((self.omit_ephemeral_variables(&header.namespace, &mut submission)).await?);
        add_variables(&mut received.header, message.unstored_variables);
        // Computing the JSON plan later needs every input.
        if let Some(settings) = &mut received.header.configuration {
            settings.allows_partial_json = ephemeral.is_empty() && received.credentials.is_none();
        }
        let credentials_version = self
            .replica
            .read(|state| credentials_version(state, &header.namespace));
        let Planned {
            mut plan,
            record,
            mut terraform_json_gzip,
            inputs,
            message: masked_message,
            stack_id,
            is_destructive,
        } = self.plan_for_review(received).await?;
        let summary = plan.summary.clone().unwrap_or_default();
        // An approval accepts a plan, and its apply asks nobody.
        let conflicts = Conflict::among(&summary.warnings);
        if !conflicts.is_empty() {
            return Err(to_status(SubmitError::Unaccepted(conflicts)));
        }
        // A plan that has read none of the planned outputs has an id, like any other.
        let is_provisional = plan::has_planned_sources(&header) && summary.plan_id.is_empty();
        omit_planned_outputs(&mut submission);
        if is_provisional {
            // The JSON may hold secrets that no stack has yet, and so no role is checked for them.
            terraform_json_gzip.clear();
        } else {
            bind(&mut submission, &summary, record)?;
        }
        let recorded = v1::RecordedPlan {
            changes: summary.changes.clone(),
            ..history::record(&plan.resources, &[], history::REVIEW_BYTES)
        };
        let root = header.configuration.as_ref().map(AppliedRoot::of_request);
        let root = root.unwrap_or_default();
        let created_ms = now_ms();
        let entry = Entry {
            review: v1::Review {
                // Use a random id. If clients could choose the id, they could store another plan
                // under the id of a plan that a reviewer has already read.
                id: format!("{:0ID_DIGITS$x}", rand::random::<u64>()),
                state: ReviewState::Pending.into(),
                planned_by: planner.name.clone(),
                created_ms,
                expires_ms: created_ms + lifetime_ms,
                destructive: is_destructive,
                deletes_stack: plan::deletes_stack(&header),
                changes: summary.changes.clone(),
                namespace: header.namespace,
                stack: header.name,
                key: message.key,
                message: masked_message,
                commit: note.commit,
                branch: note.branch,
                directory: root.directory,
                workspace: root.workspace,
                sources: plan::source_names(&summary, &inputs),
                is_provisional,
                is_renewable: is_provisional,
                ..Default::default()
            },
            stored: v1::StoredReview {
                planner: planner.key.clone(),
                stack_id,
                is_json_partial: summary.is_json_partial && !is_provisional,
                base_revision: summary.base_revision,
                credentials_version,
                recorded_plan: recorded.encode_to_vec().into(),
                last_request_id: header.request_id,
                inputs: Some(inputs),
                requester: planner.credential.as_deref().cloned(),
                requested_ms,
                ..Default::default()
            },
            version: 0,
        };
        if header.configuration.is_some() {
            plan.ephemeral_variables = ephemeral;
            let stored = submission.header.iter().flat_map(|it| &it.configuration);
            plan.caller_inputs = stored.flat_map(|it| it.caller_inputs.clone()).collect();
        }
        let content = v1::StoredReviewContent {
            submission: Some(submission),
            plan: Some(plan),
            terraform_json_gzip: terraform_json_gzip.into(),
        };
        let content = Some(content);
        Ok(Draft { entry, content })
    }

    async fn plan_for_review(&self, mut received: ReceivedSubmission) -> Result<Planned, Status> {
        self.check_planner(&received)?;
        if received.header.downstream.is_some() {
            return Err(invalid_argument(
                "a review holds the plan of one stack: run `anneal plan --downstream` separately",
            ));
        }
        received.header.is_for_viewers = true;
        received.header.returns_inputs = true;
        if let Some(configuration) = &mut received.header.configuration {
            configuration.push_extra_documents(plan_document::Kind::ShowJson);
        }
        let header = received.header.clone();
        let stack = self.replica.stack(&header.namespace, &header.name);
        let items = self.preview_as_leader(received).await;
        let redactor = self.plan_redactor(&header).await?;
        let items = items.map_err(|error| redactor.plan_error(&error))?;
        let record = plan::document(&items, plan_document::Kind::Record);
        let json = plan::document(&items, plan_document::Kind::ShowJson);
        let terraform_json_gzip = compress(json).await?;
        let inputs = plan::document(&items, plan_document::Kind::Inputs);
        let mut inputs = v1::PlanInputs::decode(&*inputs)
            .map_err(|error| Status::internal(format!("cannot read the plan's inputs: {error}")))?;
        for read in &mut inputs.reads {
            read.reads_secrets = has_role(&header, Role::Operator, &read.namespace);
            // The plan has the stack's own copies of these secrets, whatever the source has by now.
            if !read.reads_secrets && header.keeps_secrets_of.contains(&read.namespace) {
                for output in read.outputs.iter_mut().filter(|it| it.sensitive) {
                    output.is_unneeded = true;
                }
            }
        }
        let mut plan = plan::collect(redactor.plan(items));
        // Whoever may view this namespace can read the review.
        (plan.summary.iter_mut())
            .for_each(|summary| hide_readers(summary, |it| it == header.namespace));
        plan.has_backend_precondition = plan::has_backend_precondition(&header);
        plan.settings = plan::settings(&header);
        plan.settings.iter_mut().for_each(|it| redactor.text(it));
        // The plan masks its own secrets, but the author may have copied one into the message.
        redactor.load_planned_parameters(&std::mem::take(&mut inputs.parameters));
        let mut message = header.note.clone().unwrap_or_default().message;
        redactor.text(&mut message);
        Ok(Planned {
            inputs,
            message,
            is_destructive: plan::is_destructive(&header, &plan)
                || plan::weakens_stack(&header, stack.as_ref()),
            plan,
            record,
            terraform_json_gzip,
            stack_id: stack.map_or(0, |it| it.id.0),
        })
    }
}

/// Validates the requested lifetime of a review and returns the lifetime to use. 0 selects the
/// default.
fn check_lifetime(lifetime_ms: u64) -> Result<u64, Status> {
    match lifetime_ms {
        0 => Ok(DEFAULT_LIFETIME_MS),
        1..=MAX_LIFETIME_MS => Ok(lifetime_ms),
        _ => Err(invalid_argument(
            "the lifetime of a review cannot exceed 7 days",
        )),
    }
}

/// Compresses a JSON plan. The plan lists unchanged objects too, and would otherwise use up the
/// space of a namespace's reviews.
async fn compress(json: Vec<u8>) -> Result<Vec<u8>, Status> {
    if json.is_empty() {
        return Ok(json);
    }
    let compressed = tokio::task::spawn_blocking(move || {
        let mut compressed = Vec::new();
        let read = GzEncoder::new(&*json, Compression::fast()).read_to_end(&mut compressed);
        read.map(|_| compressed)
    });
    let compressed = compressed.await.map_err(std::io::Error::other).flatten();
    compressed.map_err(|error| Status::internal(format!("cannot compress the plan: {error}")))
}

/// Removes any plan id and plan record that the client supplied, and resets the display options, so
/// that the client cannot influence how reviewers see the plan.
fn normalize(mut submission: v1::SubmitWhole) -> v1::SubmitWhole {
    submission.texts.retain(|it| it.kind() != Kind::PlanRecord);
    let header = submission.header.get_or_insert_default();
    (header.plan_id, header.in_full) = (None, false);
    header.reports_progress = false;
    header.returns_inputs = false;
    // Keeping the generated files is an option of the plan. Nobody has seen any other conflict yet.
    let is_option = |code: &String| code == ConflictCode::OrphanedFile.as_str();
    header.accepted_conflicts.retain(is_option);
    if let Some(configuration) = &mut header.configuration {
        (configuration.color, configuration.terraform_json) = (false, false);
        configuration.extra_documents.clear();
        // Nobody has approved the code yet, so every plan of a review runs as the plan user.
        configuration.is_part_of_apply = false;
        (
            configuration.allows_partial_json,
            configuration.repeats_plan,
        ) = (false, false);
    }
    submission
}

/// Removes the outputs of other plans, because an apply and a renewal read the real ones.
fn omit_planned_outputs(submission: &mut v1::SubmitWhole) {
    let header = submission.header.get_or_insert_default();
    header.seals_outputs = false;
    header.sealed_sources.clear();
    header.planned_sources.clear();
}

/// Keeps only the names of the passed credentials, which the apply must pass again.
fn omit_credentials(submission: &mut v1::SubmitWhole, received: &ReceivedSubmission) {
    if let Some(settings) = (submission.header.as_mut()).and_then(|it| it.configuration.as_mut()) {
        submission.texts.retain(|it| it.kind() != Kind::Environment);
        let choice = v1::ClusterCredentials::Unspecified;
        settings.choose_credentials(received.credentials.as_ref(), choice);
        settings.forget_caller_values();
    } else if received.header.verb() == v1::Verb::Delete {
        (submission.texts).retain(|it| it.name != anneal_proto::passed::DOCUMENT);
    }
}

/// Makes a review independent of the stack's stored files, which the next apply replaces.
fn restore_omitted_files(submission: &mut v1::SubmitWhole, received: &ReceivedSubmission) {
    for text in &mut submission.texts {
        if !std::mem::take(&mut text.stored_digest).is_empty() {
            text.data = Bytes::from_owner(Arc::clone(&received.files[&text.name]));
            text.size = 0;
        }
    }
}

/// Adds the plan id from `summary` and the plan `record` to `submission`, so that submitting it
/// later applies exactly that plan.
fn bind(
    submission: &mut v1::SubmitWhole,
    summary: &v1::PreviewSummary,
    record: Vec<u8>,
) -> Result<(), Status> {
    if summary.plan_id.is_empty() {
        let message = "the plan cannot be applied: run `anneal plan` to see the reasons";
        return Err(to_status(SubmitError::Argument(message.to_owned())));
    }
    submission.header.get_or_insert_default().plan_id = Some(summary.plan_id.clone());
    submission
        .texts
        .extend((!record.is_empty()).then(|| v1::TextPart {
            kind: Kind::PlanRecord.into(),
            name: "plan".to_owned(),
            data: record.into(),
            ..Default::default()
        }));
    Ok(())
}

/// Adds the variables that the caller supplies when applying an approved plan. Values stored with
/// the review take precedence.
///
/// The caller cannot alter a non-ephemeral variable this way, because the apply is checked against
/// the reviewed plan.
pub(super) fn add_variables(header: &mut v1::SubmitHeader, variables: Vec<v1::VariableSource>) {
    if let Some(configuration) = &mut header.configuration {
        configuration.variables.splice(..0, variables);
    }
}
