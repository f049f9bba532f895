//! Classifies and describes a computed plan. Performs no I/O.

use std::time::Duration;

use anneal_changes::submission::CurrentStack;
use anneal_proto::v1::{self, plan_document::Kind, preview_item::Item};
use anneal_template::ProblemCode;
use prost::Message as _;
use tonic::Status;

/// Reassembles the document of the given `kind` from the chunks in a preview stream.
pub(super) fn document(items: &[v1::PreviewItem], kind: Kind) -> Vec<u8> {
    let parts = items.iter().filter_map(|item| match &item.item {
        Some(Item::Document(part)) if part.kind() == kind => Some(&part.data[..]),
        _ => None,
    });
    parts.collect::<Vec<_>>().concat()
}

/// Converts a preview to a plan that lists only the affected resources.
pub(super) fn collect(items: Vec<v1::PreviewItem>) -> v1::ReviewedPlan {
    let mut plan = v1::ReviewedPlan {
        text: String::from_utf8_lossy(&document(&items, Kind::Text)).into_owned(),
        ..Default::default()
    };
    for item in items {
        match item.item {
            Some(Item::Summary(summary)) => plan.summary = Some(summary),
            Some(Item::Resource(it)) if is_affected(&it) => plan.resources.push(it),
            _ => {}
        }
    }
    plan
}

fn is_affected(resource: &v1::PreviewResource) -> bool {
    resource.action != "unchanged"
        || resource.drifted
        || !resource.because.is_empty()
        || may_lose_object(resource)
}

fn may_lose_object(resource: &v1::PreviewResource) -> bool {
    !matches!(
        &*resource.action,
        "create" | "update" | "import" | "refuse" | "unchanged"
    ) || resource.may_be_replaced
        || resource.may_be_deleted
        || resource.delete_replaced > 0
}

pub(super) fn has_changes(plan: &v1::ReviewedPlan) -> bool {
    (plan.summary.iter()).any(|it| it.has_changes || !it.deferred.is_empty())
}

/// Returns whether the plan may use outputs that other stacks have only planned.
pub(super) fn has_planned_sources(header: &v1::SubmitHeader) -> bool {
    !header.sealed_sources.is_empty() || !header.planned_sources.is_empty()
}

/// Returns the stacks whose outputs a plan has read, sorted by name.
pub(super) fn source_names(
    summary: &v1::PreviewSummary,
    inputs: &v1::PlanInputs,
) -> Vec<v1::SourceName> {
    let mut names = summary.sources.clone();
    names.extend(inputs.reads.iter().map(|read| v1::SourceName {
        namespace: read.namespace.clone(),
        name: read.name.clone(),
    }));
    names.sort_by(|a, b| (&a.namespace, &a.name).cmp(&(&b.namespace, &b.name)));
    names.dedup();
    names
}

pub(super) fn deletes_stack(header: &v1::SubmitHeader) -> bool {
    let configuration = header.configuration.as_ref();
    header.verb() == v1::Verb::Delete
        || configuration.is_some_and(v1::Configuration::destroys_stack)
}

/// Returns whether the plan holds only while Terraform's state is unchanged. Only a client can
/// check that, because the member has neither the backend's settings nor its credentials.
pub(super) fn has_backend_precondition(header: &v1::SubmitHeader) -> bool {
    (header.configuration.as_ref())
        .is_some_and(|settings| !settings.backend_precondition.is_empty())
}

/// Returns whether the plan may destroy an object or stop managing an object. Removing an object's
/// deletion protection counts too, because a later action could then destroy the object.
pub(super) fn is_destructive(header: &v1::SubmitHeader, plan: &v1::ReviewedPlan) -> bool {
    let mut warnings = plan.summary.iter().flat_map(|it| &it.warnings);
    deletes_stack(header)
        || plan.resources.iter().any(may_lose_object)
        || warnings.any(|it| it.code == ProblemCode::GuardRemoved.as_str())
}

/// Returns whether the submission changes the stack's options in a way that permits later,
/// unreviewed deletions, for example by turning off `protect`.
pub(super) fn weakens_stack(header: &v1::SubmitHeader, stack: Option<&CurrentStack>) -> bool {
    let new = header.options.unwrap_or_default();
    let old = stack.map(|it| it.options.clone()).unwrap_or_default();
    // Enabling rollback can delete objects if the current revision has not converged. A rollback
    // returns to the last converged revision, and deletes the objects created since then.
    let is_unsettled = stack.is_some_and(|it| it.settled_revision != it.revision);
    let rolled_back = old.on_failure == anneal_statemachine::command::OnFailure::Rollback;
    (old.protect && new.protect == Some(false))
        || (!old.allow_destructive_repair && new.allow_destructive_repair())
        || (!old.replaces_lost_creates && new.replace_lost_creates())
        // A single operator can approve the reviews that the cluster requests.
        || (!old.reviews_when_out_of_date && new.review_when_out_of_date())
        || (is_unsettled && !rolled_back && new.on_failure() == v1::OnFailure::Rollback)
}

/// Returns whether a submission failed because its stack differs from the planned state.
pub(super) fn is_stale(error: &Status) -> bool {
    let detail = v1::ErrorDetail::decode(error.details()).unwrap_or_default();
    matches!(
        &*detail.reason,
        "plan_stale" | "base_moved" | "stack_exists"
    )
}

/// Formats the options of a submission, such as its timeout and failure policy, for reviewers.
/// These options do not appear in the list of planned actions.
pub(super) fn settings(header: &v1::SubmitHeader) -> Vec<String> {
    let options = header.options.unwrap_or_default();
    let duration = |ms| humantime::format_duration(Duration::from_millis(ms)).to_string();
    let variant = |name: &str| {
        let last = name.rsplit('_').next();
        last.filter(|it| *it != "UNSPECIFIED")
            .map(str::to_lowercase)
    };
    let rollback = (header.verb() == v1::Verb::Rollback).then(|| match header.to_revision {
        Some(revision) => format!("revision {revision}"),
        None => "the last settled revision".to_owned(),
    });
    let named = [
        ("roll back to", rollback),
        (
            "apply only in",
            has_backend_precondition(header).then(|| "the configuration's directory".to_owned()),
        ),
        ("on failure", variant(options.on_failure().as_str_name())),
        ("drift", variant(options.drift().as_str_name())),
        ("timeout", options.timeout_ms.map(duration)),
        (
            "drift check interval",
            options.observe_interval_ms.map(duration),
        ),
        ("parallelism", options.parallelism.map(|it| it.to_string())),
        ("protect", options.protect.map(|it| it.to_string())),
        (
            "allow destructive repair",
            options.allow_destructive_repair.map(|it| it.to_string()),
        ),
        (
            "replace lost creates",
            options.replace_lost_creates.map(|it| it.to_string()),
        ),
        (
            "when out of date",
            (options.review_when_out_of_date)
                .map(|reviews| if reviews { "review" } else { "report" }.to_owned()),
        ),
        ("tags", header.tags.as_ref().map(|it| it.tags.join(", "))),
        (
            "adopt leftover objects",
            header.adopt.then(|| true.to_string()),
        ),
        (
            "passed variables",
            (header.configuration.as_ref())
                .and_then(|it| Some(it.passed.as_ref()?.patterns.join(", ")))
                .filter(|patterns| !patterns.is_empty()),
        ),
        (
            "cluster credentials",
            (header.configuration.as_ref())
                .and_then(|it| variant(it.cluster_credentials().as_str_name())),
        ),
        (
            "refresh only",
            (header.configuration.as_ref())
                .and_then(|it| it.refresh_only.then(|| true.to_string())),
        ),
    ];
    let named = named
        .into_iter()
        .filter_map(|(name, value)| Some(format!("{name}: {}", value?)));
    let imports = header.imports.iter();
    let imports = imports.map(|it| format!("import: {}={}", it.resource, it.physical_id));
    let targets = header.configuration.iter().flat_map(|it| &it.targets);
    let excludes = header.configuration.iter().flat_map(|it| &it.excludes);
    named
        .chain(imports)
        .chain(targets.map(|it| format!("target: {it}")))
        .chain(excludes.map(|address| format!("exclude: {address}")))
        .collect()
}

/// Returns all inputs of a submission as text documents: the uploaded files, followed by the
/// parameters, the variables and any nested stack update.
pub(super) fn sources(submission: v1::SubmitWhole) -> Vec<v1::TextPart> {
    let (header, mut sources) = (submission.header.unwrap_or_default(), submission.texts);
    sources.retain(|text| {
        use v1::text_part::Kind::{PlanRecord, VersionGuard};
        !matches!(text.kind(), PlanRecord | VersionGuard)
    });
    let parameters = header.parameters.into_iter();
    let parameters = parameters.map(|it| (format!("parameter {}", it.name), it.value));
    let variables = header.configuration.into_iter().flat_map(|it| it.variables);
    let variables = variables.map(|it| (format!("variables {}", it.name), it.text));
    let nested = header
        .nested_update
        .map(|it| (format!("nested stack {}", it.path), it.json));
    sources.extend(
        parameters
            .chain(variables)
            .chain(nested)
            .map(|(name, text)| v1::TextPart {
                name,
                data: text.into(),
                ..Default::default()
            }),
    );
    sources
}
