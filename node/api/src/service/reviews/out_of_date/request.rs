//! Plans an out-of-date reader, and stores the review or the reason why there is none.

use std::time::Duration;

use anneal_proto::v1;
use anneal_statemachine::id::StackId;
use anneal_telemetry::clock::now_ms;
use prost::Message as _;
use tokio::time::timeout;
use tonic::{Code, Status};

use super::observe::{Observation, OutOfDate};
use crate::{
    access::identity::Identity,
    service::{
        Api,
        reviews::{create::Draft, large_requests::Turn, request_record::RequestRecord},
    },
    status::explanation,
};

/// A plan is abandoned after this time, because nobody else would interrupt it.
const PLAN_TIMEOUT: Duration = Duration::from_secs(60 * 60);
/// A failure that may pass by itself, such as a member's restart, is reported from this attempt.
const FIRST_REPORTED_ATTEMPT: u32 = 3;
/// Maximum size of a problem or a review's message, which every member keeps in memory.
const MAX_TEXT_BYTES: usize = 1000;

/// The planner of the reviews that the cluster requests. Every caller's key has a colon.
fn cluster_identity() -> Identity {
    Identity {
        key: "cluster".to_owned(),
        name: "the cluster".to_owned(),
        ..Identity::default()
    }
}

fn qualified_name(source: &v1::ChangedSource) -> String {
    format!("{}/{}", source.namespace, source.name)
}

/// Shortens `text` to a single line of at most `MAX_TEXT_BYTES`.
pub(in crate::service::reviews) fn one_line(text: &str) -> String {
    let words = text.split(|it: char| it.is_whitespace() || it.is_control());
    let mut line = Vec::from_iter(words.filter(|it| !it.is_empty())).join(" ");
    line.truncate(line.floor_char_boundary(MAX_TEXT_BYTES));
    line
}

/// Returns the error's message, with the problems that the message leaves out.
pub(in crate::service::reviews) fn describe(error: &Status) -> String {
    let detail = v1::ErrorDetail::decode(error.details()).unwrap_or_default();
    let mut text = error.message().to_owned();
    for problem in detail.problems.iter().filter(|it| it.severity == "error") {
        if !text.contains(&problem.message) {
            text = format!("{text}; {}", problem.message);
        }
        text.extend(explanation(problem).map(|cause| format!(": {cause}")));
    }
    text
}

impl Api {
    /// Requests a review, and replaces the stack's `record`. `attempt` counts from 1.
    pub(super) async fn request_review(
        &self,
        id: StackId,
        reader: &OutOfDate,
        record: &RequestRecord,
        attempt: u32,
    ) -> Result<(), Status> {
        let draft = self.draft_reader_review(reader).await;
        // Neither a plan nor its failure says anything about inputs that have changed meanwhile.
        let now = self.observe_in_background(id).await?;
        if !matches!(now, Observation::OutOfDate(it) if it.inputs == reader.inputs) {
            return Ok(());
        }
        let request = v1::StoredReviewRequest {
            stack: reader.header.name.clone(),
            revision: reader.inputs.reader_revision(),
            cause: reader.inputs.cause.salted(rand::random()),
            ..Default::default()
        };
        let result = match draft {
            Ok(draft) => self.store_draft(draft, reader, record, &request).await,
            Err(error) => Err(error),
        };
        let Err(error) = result else {
            return Ok(());
        };
        let may_pass = matches!(error.code(), Code::Unavailable | Code::Aborted);
        if may_pass && attempt < FIRST_REPORTED_ATTEMPT {
            return Ok(());
        }
        self.store_problem(&error, reader, record, request).await
    }

    async fn draft_reader_review(&self, reader: &OutOfDate) -> Result<Draft, Status> {
        if let Some(refusal) = &reader.refusal {
            return Err(Status::permission_denied(refusal));
        }
        // A plan could fall back to the deleted stack's Terraform backend, and read an old state.
        if let Some(deleted) = reader.sources.iter().find(|it| it.change == "deleted") {
            return Err(Status::failed_precondition(format!(
                "stack {} was deleted, or is being deleted: create it again, or apply a version of \
                 {} that does not read its outputs",
                qualified_name(deleted),
                reader.header.name
            )));
        }
        let sources = Vec::from_iter(reader.sources.iter().map(qualified_name)).join(", ");
        let mut text = format!("Use the changed outputs of {sources}");
        if !reader.withheld.is_empty() {
            text = format!(
                "{text}, but keep the old sensitive outputs of namespace {}: only an operator of \
                 both namespaces can apply the new ones",
                reader.withheld.join(", ")
            );
        }
        let header = v1::SubmitHeader {
            request_id: uuid::Uuid::now_v7().to_string(),
            note: Some(v1::ChangeNote {
                message: one_line(&text),
                ..Default::default()
            }),
            ..reader.header.clone()
        };
        let message = v1::CreateReviewRequest {
            submission: Some(v1::SubmitWhole {
                header: Some(header),
                ..Default::default()
            }),
            ..Default::default()
        };
        let planner = cluster_identity();
        // A plan may wait in a queue, and must not read a secret after its role has expired. The
        // reader's inputs then differ, so the failure is not reported, and another plan follows.
        let limit = reader.expires_ms.map_or(PLAN_TIMEOUT, |expires_ms| {
            Duration::from_millis(expires_ms.saturating_sub(now_ms())).min(PLAN_TIMEOUT)
        });
        let draft = timeout(
            limit,
            Box::pin(self.draft_review(&planner, message, Turn::default())),
        )
        .await;
        draft.unwrap_or_else(|_| {
            let limit = humantime::format_duration(PLAN_TIMEOUT);
            let message = format!("the plan did not finish within {limit}");
            Err(Status::deadline_exceeded(message))
        })
    }

    async fn store_draft(
        &self,
        draft: Draft,
        reader: &OutOfDate,
        record: &RequestRecord,
        request: &v1::StoredReviewRequest,
    ) -> Result<(), Status> {
        let Draft { mut entry, content } = draft;
        let Some(content) = content else {
            return Ok(());
        };
        entry.stored.cause = request.cause.clone();
        entry.stored.changed_sources = reader.sources.iter().map(qualified_name).collect();
        let write = record.replace(Some(&v1::StoredReviewRequest {
            id: entry.review.id.clone(),
            ..request.clone()
        }));
        self.insert_review(&mut entry, content, Some(write), None)
            .await
    }

    async fn store_problem(
        &self,
        error: &Status,
        reader: &OutOfDate,
        record: &RequestRecord,
        mut request: v1::StoredReviewRequest,
    ) -> Result<(), Status> {
        let redactor = self.plan_redactor(&reader.header).await?;
        request.problem = one_line(&describe(&redactor.plan_error(error)));
        let earlier = record.request.as_ref();
        let earlier = earlier.filter(|it| !it.problem.is_empty());
        request.id = match earlier.filter(|it| reader.inputs.cause.matches(&it.cause)) {
            Some(earlier) if earlier.problem == request.problem => return Ok(()),
            // Webhooks report each id once.
            Some(earlier) => earlier.id.clone(),
            None => uuid::Uuid::now_v7().to_string(),
        };
        let write = record.replace(Some(&request));
        self.write_reviews(vec![write], None).await.map(drop)
    }
}
