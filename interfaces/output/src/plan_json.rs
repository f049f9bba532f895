//! The JSON schema of plans, which scripts rely on. The fields about readers are present only if
//! they say something, and every other field is always present.

use anneal_client::{StackName, v1};
use serde::Serialize;
use serde_json::Value;

use super::json::{ChangedSource, Problem, value};
use super::text;
use super::text::non_empty;

/// JSON output of a plan.
#[derive(Debug, Serialize)]
pub struct PlanJson {
    plan_id: String,
    base_revision: u64,
    create: u64,
    update: u64,
    replace: u64,
    delete: u64,
    reuse: u64,
    unchanged: u64,
    warnings: Vec<Problem>,
    resources: Vec<PlannedResource>,
    stack: String,
    namespace: String,
    has_changes: bool,
    may_replace: u64,
    may_delete: u64,
    drifted: u64,
    unknown_groups: Vec<String>,
    /// The blocks of a Terraform configuration that only a later plan can cover.
    deferred: Vec<String>,
    refreshed: bool,
    /// Time at which Anneal last read the objects that this plan does not change. Null if the time
    /// is unknown, or if the plan itself read every object (`refreshed`).
    observed_at: Option<String>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    readers: Vec<Reader>,
    #[serde(skip_serializing_if = "Option::is_none")]
    hidden_readers: Option<u64>,
    /// Whether the readers were planned.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    downstream: bool,
}

impl PlanJson {
    /// Combines a plan's summary and resources.
    pub fn new(
        stack: &StackName,
        summary: v1::PreviewSummary,
        resources: Vec<v1::PreviewResource>,
    ) -> Self {
        let has_time = !summary.refreshed && summary.observed_ms > 0;
        Self {
            has_changes: summary.has_changes,
            plan_id: summary.plan_id,
            base_revision: summary.base_revision,
            create: summary.create,
            update: summary.update,
            replace: summary.replace,
            delete: summary.delete,
            reuse: summary.take_back,
            unchanged: summary.unchanged,
            warnings: summary.warnings.into_iter().map(Problem::from).collect(),
            resources: resources.into_iter().map(Into::into).collect(),
            stack: stack.name.clone(),
            namespace: stack.namespace.clone(),
            may_replace: summary.may_replace,
            may_delete: summary.may_delete,
            drifted: summary.drifted,
            unknown_groups: summary.unknown_groups,
            deferred: summary.deferred,
            refreshed: summary.refreshed,
            observed_at: has_time.then(|| text::time(summary.observed_ms)),
            readers: summary.readers.into_iter().map(Into::into).collect(),
            hidden_readers: Some(summary.hidden_readers).filter(|count| *count > 0),
            downstream: summary.is_downstream,
        }
    }
}

/// A stack that reads a changed output. Only a downstream plan fills the fields from `status` on.
#[derive(Debug, Serialize)]
struct Reader {
    namespace: String,
    name: String,
    sources: Vec<ChangedSource>,
    status: Option<String>,
    problem: Option<String>,
    plan: Option<RecordedPlan>,
    unrelated: Option<RecordedPlan>,
    deferred: Vec<String>,
    warnings: Vec<Problem>,
    needs_checkout: bool,
}

impl From<v1::Reader> for Reader {
    fn from(reader: v1::Reader) -> Self {
        Self {
            namespace: reader.namespace,
            name: reader.name,
            sources: reader.sources.into_iter().map(Into::into).collect(),
            status: non_empty(reader.status),
            problem: non_empty(reader.problem),
            plan: reader.plan.map(Into::into),
            unrelated: reader.unrelated.map(Into::into),
            deferred: reader.deferred,
            warnings: reader.warnings.into_iter().map(Into::into).collect(),
            needs_checkout: reader.needs_checkout,
        }
    }
}

/// JSON representation of the plan that a revision or a closed review keeps.
#[derive(Debug, Serialize)]
pub(crate) struct RecordedPlan {
    changes: String,
    resources: Vec<PlannedResource>,
    omitted: u64,
}

impl From<v1::RecordedPlan> for RecordedPlan {
    fn from(plan: v1::RecordedPlan) -> Self {
        Self {
            changes: plan.changes,
            resources: plan.resources.into_iter().map(Into::into).collect(),
            omitted: plan.omitted,
        }
    }
}

/// The planned action for a resource.
#[derive(Debug, Serialize)]
pub(crate) struct PlannedResource {
    name: String,
    #[serde(rename = "type")]
    kind: String,
    action: String,
    properties: Vec<String>,
    because: Option<String>,
    depends_on_unknown: bool,
    changes: Vec<PropertyChange>,
    may_be_replaced: bool,
    may_be_deleted: bool,
    stateful: bool,
    drifted: bool,
    delete_replaced: u64,
}

impl From<v1::PreviewResource> for PlannedResource {
    fn from(resource: v1::PreviewResource) -> Self {
        Self {
            name: resource.name,
            kind: resource.r#type,
            action: resource.action,
            properties: resource.properties,
            because: non_empty(resource.because),
            depends_on_unknown: resource.depends_on_unknown,
            changes: resource.changes.into_iter().map(Into::into).collect(),
            may_be_replaced: resource.may_be_replaced,
            may_be_deleted: resource.may_be_deleted,
            stateful: resource.stateful,
            drifted: resource.drifted,
            delete_replaced: resource.delete_replaced,
        }
    }
}

/// The old and new value of a property. A value is null if unset or not yet known, and
/// `unknown_paths` distinguishes the two cases.
#[derive(Debug, Serialize)]
struct PropertyChange {
    property: String,
    before: Value,
    after: Value,
    unknown: bool,
    hidden: bool,
    unknown_paths: Vec<String>,
    forces_replacement: bool,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    hidden_change_paths: Vec<String>,
}

impl From<v1::PropertyChange> for PropertyChange {
    fn from(change: v1::PropertyChange) -> Self {
        Self {
            property: change.property,
            before: value(&change.before, false),
            after: value(&change.after, false),
            unknown: change.unknown,
            hidden: change.hidden,
            unknown_paths: change.unknown_paths,
            forces_replacement: change.forces_replacement,
            hidden_change_paths: change.hidden_change_paths,
        }
    }
}
