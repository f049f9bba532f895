//! Plans one reader with the planned outputs of its sources.

use std::collections::BTreeMap;

use anneal_changes::configuration::{RunRecord, source};
use anneal_changes::submission::{CurrentStack, Language};
use anneal_plan_summary::history;
use anneal_proto::v1::{self, preview_item::Item};
use anneal_provider_core::activity::{self, Activity};
use anneal_statemachine::access::Role;
use prost::Message as _;
use tonic::Status;

use super::take_outputs;
use crate::access::permit::permission_denied;
use crate::service::{Api, source_stacks::has_role};
use crate::status::{explanation, to_status};

/// A reader whose sources have been planned.
pub(super) struct Job<'a> {
    /// The header of the plan that the caller asked for.
    pub(super) root: &'a v1::SubmitHeader,
    /// The authenticated caller.
    pub(super) requested_by: &'a str,
    pub(super) stack: CurrentStack,
    /// Has the reader's name and changed sources.
    pub(super) reader: v1::Reader,
    pub(super) planned_sources: Vec<v1::PlannedSource>,
    /// The outputs of the same stacks, as the reader last read them.
    pub(super) recorded_sources: Vec<v1::PlannedSource>,
    pub(super) last_run: Option<RunRecord>,
    /// Set if the caller has named the reader.
    pub(super) credentials: Option<&'a v1::PassedCredentials>,
    /// Maximum size of each of the reader's two plans, in bytes.
    pub(super) plan_bytes: usize,
}

#[derive(Default)]
struct Preview {
    summary: v1::PreviewSummary,
    resources: Vec<v1::PreviewResource>,
    outputs: Option<v1::PlannedSource>,
}

impl Api {
    /// Returns the reader's entry, and its planned outputs unless it could not be planned.
    pub(super) async fn plan_reader(
        &self,
        job: Job<'_>,
    ) -> (v1::Reader, Option<v1::PlannedSource>) {
        let mut reader = job.reader.clone();
        let _operation = activity::begin(format!("planning stack {}", reader.name));
        let preview = match self.preview_reader(&job, &job.planned_sources).await {
            Ok(preview) => preview,
            Err(error) => {
                let detail = v1::ErrorDetail::decode(error.details()).unwrap_or_default();
                let first = detail.problems.iter().find(|it| it.severity == "error");
                let mut problem = error.message().to_owned();
                problem.extend(first.and_then(explanation).map(|it| format!(": {it}")));
                reader.warnings = detail.problems;
                return (failed(reader, problem), None);
            }
        };
        let Preview {
            summary,
            mut resources,
            outputs,
        } = preview;
        // A group gets a resource of its own only as long as its members are unknown.
        resources.retain(|it| it.action != "create" || !summary.unknown_groups.contains(&it.name));
        let options = &job.stack.options;
        reader.needs_checkout =
            options.source.is_some() && source::find(&reader.name, options, true).is_err();
        reader.warnings = summary.warnings;
        reader.deferred = [summary.deferred, summary.unknown_groups].concat();
        let mut baseline = Vec::new();
        if resources.iter().any(history::is_affected) {
            match self.preview_reader(&job, &job.recorded_sources).await {
                Ok(preview) => baseline = preview.resources,
                Err(error) => reader.warnings.push(v1::Problem {
                    severity: "warning".to_owned(),
                    message: format!(
                        "some of these changes may be unrelated, because the stack cannot be \
                         planned with the outputs that it last read: {}",
                        error.message()
                    ),
                    ..Default::default()
                }),
            }
        }
        let (caused, unrelated) = split(resources, &baseline);
        let [plan, unrelated] =
            [caused, unrelated].map(|it| history::record(&it, &[], job.plan_bytes));
        let is_empty = |plan: &v1::RecordedPlan| plan.resources.is_empty() && plan.omitted == 0;
        let is_unchanged = is_empty(&plan) && reader.deferred.is_empty();
        reader.status = if is_unchanged { "unchanged" } else { "changed" }.to_owned();
        (reader.plan, reader.unrelated) = (Some(plan), Some(unrelated).filter(|it| !is_empty(it)));
        (reader, outputs)
    }

    /// Previews the reader as its caller could have done directly, but with other `sources`.
    async fn preview_reader(
        &self,
        job: &Job<'_>,
        sources: &[v1::PlannedSource],
    ) -> Result<Preview, Status> {
        let v1::Reader {
            namespace, name, ..
        } = &job.reader;
        if !has_role(job.root, Role::Planner, namespace) {
            let message = format!("planning it requires the planner role in namespace {namespace}");
            return Err(permission_denied(&message));
        }
        // The reader would be planned with the trust of the user who last updated it.
        if !job.root.delegated.is_empty() {
            return Err(permission_denied(
                "a Keystone login cannot plan other stacks: use a token issued by this cluster",
            ));
        }
        let needs_credentials = job.last_run.iter().any(|run| !run.passed.is_empty());
        if needs_credentials && job.credentials.is_none() {
            return Err(Status::failed_precondition(format!(
                "its runs pass their own credentials: to give it those of this run, add --pass-to \
                 {namespace}/{name}. A stack that is applied with --cluster-credentials needs none"
            )));
        }
        let language = Language::of_stack(&self.replica, &job.stack).map_err(to_status)?;
        let mut header = v1::SubmitHeader {
            request_id: uuid::Uuid::now_v7().to_string(),
            namespace: namespace.clone(),
            name: name.clone(),
            verb: v1::Verb::Update.into(),
            configuration: (language == Language::Configuration).then(Default::default),
            by: job.root.by.clone(),
            grants: job.root.grants.clone(),
            has_limited_author: job.root.has_limited_author,
            refresh: job.root.refresh,
            stored_source: true,
            returns_outputs: true,
            planned_sources: sources.to_vec(),
            ..Default::default()
        };
        if let Some(settings) = &mut header.configuration {
            settings.choose_credentials(job.credentials, v1::ClusterCredentials::Unspecified);
        }
        let whole = v1::SubmitWhole {
            header: Some(header),
            texts: Vec::new(),
        };
        let mut received = self.receive_whole(whole, job.requested_by).await?;
        received.credentials = job.credentials.cloned();
        self.restrict_to_caller(&mut received)?;
        let header = received.header.clone();
        // Progress names addresses, and only the first stack's secrets would be masked in them.
        let preview = Box::pin(self.preview_one_stack(received));
        let result = Activity::default().scope(preview).await;
        let redactor = self.caller_redactor(&header).await?;
        let mut items = result.map_err(|error| match &redactor {
            Some(redactor) => redactor.plan_error(&error),
            None => error,
        })?;
        let outputs = take_outputs(&mut items, job.stack.id)?;
        if let Some(redactor) = redactor {
            items = redactor.plan(items);
        }
        let mut preview = Preview {
            outputs,
            ..Preview::default()
        };
        for item in items.into_iter().filter_map(|it| it.item) {
            match item {
                Item::Summary(summary) => preview.summary = summary,
                Item::Resource(resource) => preview.resources.push(resource),
                Item::Document(_) => {}
            }
        }
        Ok(preview)
    }
}

pub(super) fn failed(reader: v1::Reader, problem: String) -> v1::Reader {
    v1::Reader {
        status: "failed".to_owned(),
        problem,
        ..reader
    }
}

/// Separates the actions that the changed outputs cause from those that `baseline` has too.
fn split(
    mut resources: Vec<v1::PreviewResource>,
    baseline: &[v1::PreviewResource],
) -> (Vec<v1::PreviewResource>, Vec<v1::PreviewResource>) {
    let baseline = BTreeMap::from_iter(baseline.iter().map(|it| (&it.name, it)));
    resources.retain(history::is_affected);
    (resources.into_iter()).partition(|it| baseline.get(&it.name) != Some(&it))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn action_is_unrelated_only_if_the_old_outputs_need_the_same_action() {
        let resource = |(name, action): (&str, &str)| v1::PreviewResource {
            name: name.to_owned(),
            action: action.to_owned(),
            ..Default::default()
        };
        let planned = [
            ("a", "replace"),
            ("b", "update"),
            ("c", "create"),
            ("d", "unchanged"),
        ];
        let baseline = [
            ("a", "update"),
            ("b", "unchanged"),
            ("c", "create"),
            ("d", "update"),
        ];
        let (caused, unrelated) = split(planned.map(resource).into(), &baseline.map(resource));
        assert_eq!(caused, [("a", "replace"), ("b", "update")].map(resource));
        assert_eq!(unrelated, [resource(("c", "create"))]);
    }
}
