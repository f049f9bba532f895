//! Previews the effect of a submission on each resource. A preview compiles the submission as
//! usual, requests a plan from each provider, and propagates the planned changes to dependents.
//!
//! Previews have no side effects. This module does not depend on proposals or gRPC.

mod accepted;
mod accounts;
mod actual;
mod cascade;
mod change;
mod computed;
mod edited_delete;
mod effects;
mod full;
mod groups;
mod guards;
mod ignored;
mod import;
mod import_by_id;
mod imported;
mod leftover;
mod new_dependents;
mod object_by_id;
mod observe;
mod options;
mod pending;
mod permits;
mod planned_change;
mod planned_outputs;
mod planned_values;
mod planner;
mod protection;
mod read_call;
mod read_only;
mod refresh;
mod rehearsal;
mod replace;
mod resource;
mod running;
mod stack_plan;
mod uncertain;

use std::collections::{HashMap, HashSet};
use std::sync::Arc;

use crate::submission::{
    Compiler, ConstraintChecks, PreparedChange, ReceivedSubmission, SubmitError, UnknownValues,
    plan_base, plan_id,
    values::{SecretScope, StackValues},
    with_absent, with_consent, with_effects, with_removals,
};
use anneal_definition::{Lookup, nested::RESOLVER_SUFFIX};
use anneal_plan_summary::history::{self, REVISION_BYTES};
use anneal_plan_summary::{Record, Reviewed};
use anneal_proto::{stored::v1 as stored, v1};
use anneal_statemachine::{
    StateMachine,
    command::Difference,
    id::{StackId, Text},
    view::Status,
};
use anneal_store::replica::Replica;

pub use self::cascade::plan_cascade;
pub use self::full::given_properties;
pub use self::import::preview_import;
pub use self::observe::{DriftMonitor, ObjectDrift, StackDrift};
pub(crate) use self::{
    effects::PlanEffects,
    leftover::{LeftoverResults, LeftoverSearch},
    object_by_id::{ObjectById, ReadResult},
    protection::{affects_protected_stack, check_protected, check_removals},
};
use self::{
    full::PreviewDetails,
    planner::Planner,
    stack_plan::{PlanOptions, Refresh, StackPlan},
};
use crate::kept::{ITEM_BYTES, KeptPreviews, Snapshot};

/// The type of the internal resource that represents a nested stack or group, so that other
/// resources can refer to it.
const NESTED_TYPE: &str = "Anneal::Nested";

/// Estimated memory per resource in a preview, changed or not, in bytes.
const RESOURCE_BYTES: usize = 600;

/// Returns the number of resources in `stack`, or 0 if the stack does not exist.
fn resource_count(replica: &Replica, stack: StackId) -> usize {
    let total = replica.read(|state| Some(state.stack(stack)?.counts.total()));
    total
        .and_then(|total| usize::try_from(total).ok())
        .unwrap_or_default()
}

/// Reserves the memory needed to preview the submission.
fn reserve_memory(
    received: &ReceivedSubmission,
    replica: &Replica,
    prepared: &PreparedChange,
) -> Result<(), SubmitError> {
    let base = prepared.base.as_ref();
    let present = base.map_or(0, |current| resource_count(replica, current.id));
    let resources = present + prepared.difference.set.len();
    received.memory.allocate(resources * RESOURCE_BYTES)
}

/// Builds a change that applies `difference` to the same stack revision as `prepared`. The result
/// is used only for planning.
fn with_difference(prepared: &PreparedChange, difference: Difference) -> PreparedChange {
    PreparedChange {
        base: prepared.base.clone(),
        difference,
        constraint_checks: ConstraintChecks::default(),
        warnings: Vec::new(),
    }
}

/// Maps the new name of each resource that `difference` renames to its old name.
fn renames(difference: &Difference) -> HashMap<Text, Text> {
    let removed: HashSet<&Text> = difference.remove.iter().collect();
    let renames = difference.set.iter().filter_map(|set| {
        let before = set.definition.as_ref()?.policy.moved_from.as_ref()?;
        (removed.contains(before)).then(|| (set.name.clone(), before.clone()))
    });
    renames.collect()
}

/// Extends the plan id `id`, so that the plan never deletes a stateful object without a warning.
///
/// The form of the result depends on the stack's `status` during the preview. The status may differ
/// by the time of the apply, so the `reviewed` id is accepted in any form that still holds.
fn bind_removals(
    id: String,
    effects: &PlanEffects,
    status: Option<Status>,
    reviewed: Option<&str>,
) -> String {
    let of_objects = with_removals(id.clone(), &effects.removed);
    let of_absent = with_absent(id.clone(), &effects.absent);
    match (reviewed, status) {
        (Some(reviewed), _)
            if reviewed == id || reviewed == of_objects || reviewed == of_absent =>
        {
            reviewed.to_owned()
        }
        (_, Some(Status::Converged)) => of_objects,
        // The plan warns about every stateful resource, because its object may appear at any time.
        (_, Some(Status::Converging)) => id,
        // The plan does not warn about the resources without an object, which a retry may create.
        _ => of_absent,
    }
}

/// Returns a warning that the update may change more in `resource` than the preview shows.
fn incomplete_warning(resource: &str, message: String) -> v1::Problem {
    v1::Problem {
        severity: "warning".to_owned(),
        field: format!("resources.{resource}"),
        code: anneal_definition::ProblemCode::PreviewIncomplete.to_string(),
        message,
        ..Default::default()
    }
}

/// The part of a preview that is computed on a blocking thread.
pub(crate) struct Draft {
    /// A partial summary, which the caller must complete. The action counts are not set, and
    /// `has_changes` covers only the template and the stack options.
    pub(crate) summary: v1::PreviewSummary,
    pub(crate) resources: Vec<v1::PreviewResource>,
    /// Custom constraint checks that providers still have to perform.
    pub(crate) questions: ConstraintChecks,
    /// The search for objects that a lost cluster left behind. The caller still has to run this
    /// search.
    pub(crate) leftovers: LeftoverSearch,
    pub(crate) documents: Vec<(v1::plan_document::Kind, Vec<u8>)>,
}

/// The providers, state and observations from which plans are computed. All methods block.
pub(crate) struct PlanSources<'a> {
    pub(crate) compiler: &'a Compiler,
    pub(crate) replica: &'a Replica,
    pub(crate) monitor: Option<&'a dyn DriftMonitor>,
    pub(crate) kept: &'a Arc<KeptPreviews>,
}

/// What the apply of a template needs from its preview.
struct KeptPlan {
    /// The id of the compiled change, which also depends on the outputs of other stacks.
    change_id: String,
    effects: PlanEffects,
}

impl PlanSources<'_> {
    /// Compiles a submission and plans the change to each resource.
    pub(crate) fn draft(&self, received: &ReceivedSubmission) -> Result<Draft, SubmitError> {
        let (compiler, replica, header) = (self.compiler, self.replica, &received.header);
        // A plan that assumes the outputs of other plans cannot be applied.
        let is_applicable = header.planned_sources.is_empty();
        let snapshot = (header.is_auto_approved && is_applicable)
            .then(|| Snapshot::take(replica, received, ""));
        let mut prepared = compiler.prepare(received, replica)?;
        // Whether an object may be imported also depends on other stacks.
        let reusable =
            (snapshot.filter(|_| prepared.difference.imports.is_empty())).map(|snapshot| {
                (
                    snapshot,
                    plan_id(&header.namespace, &header.name, &prepared),
                )
            });
        if let Some(current) = &prepared.base {
            check_removals(replica, current, &prepared.difference)?;
        }
        let questions = std::mem::take(&mut prepared.constraint_checks);
        let leftovers = self.leftover_search(&prepared)?;
        reserve_memory(received, replica, &prepared)?;
        let base = prepared.base.as_ref();
        let mut summary = v1::PreviewSummary {
            base_revision: base.map_or(0, |now| now.revision.0),
            warnings: prepared.warnings.clone(),
            changed_options: options::changed(&prepared),
            observed_ms: self.observed_ms(&prepared).unwrap_or_default(),
            has_changes: (prepared.difference != Difference::default()
                && !crate::submission::template_link::is_only_change(base, &prepared.difference))
                || header.verb() == v1::Verb::Delete
                || base.is_some_and(|now| now.deleting),
            ..Default::default()
        };
        summary
            .warnings
            .extend(guards::warnings(replica, &prepared));
        if header.in_full {
            full::describe(&mut summary, &prepared, replica)?;
        }
        let declared = header.in_full.then(|| PreviewDetails::of(&prepared));
        let imported = import_by_id::imported_ids(&prepared.difference);
        let refresh = self.default_refresh(header, &prepared);
        let stack = base.map(|base| base.id.0);
        let outputs = if header.returns_outputs {
            planned_outputs::declared(replica, header, &prepared)?
        } else {
            None
        };
        let mut documents = Vec::new();
        if header.returns_inputs {
            let reads = crate::inputs::template_reads(replica, header, &prepared)?;
            documents.push(crate::inputs::reads_document(reads));
            documents.push(crate::inputs::parameters_document(&prepared.difference));
        }
        let wanted = outputs.as_deref().unwrap_or_default();
        let (record, plan) = self.plan(received, prepared, refresh, wanted)?;
        if is_applicable {
            summary.plan_id = record.id();
        }
        let outputs = outputs.map(|_| plan.outputs);
        if header.returns_outputs {
            documents.push(crate::outputs::document(stack, outputs));
        }
        if let Some((snapshot, change_id)) = reusable.filter(|_| plan.plan_error.is_none()) {
            let (effects, bytes) = (plan.effects, plan.resources.len() * ITEM_BYTES);
            let kept = KeptPlan { change_id, effects };
            (self.kept).keep((header, &summary.plan_id), snapshot, kept, bytes);
        }
        summary.refreshed = plan.is_refreshed;
        summary.unknown_groups = plan.unknown_groups;
        summary.warnings.extend(plan.warnings);
        let mut resources = plan.resources;
        // Hide the resolvers: generated resources that evaluate properties such as a group's
        // `count`. `unknown_groups` already tells the user which groups wait for such values.
        resources.retain(|resource| !resource.name.ends_with(RESOLVER_SUFFIX));
        if let Some(declared) = declared {
            resources = declared.complete(compiler, replica, resources)?;
        }
        import_by_id::label_imports(&imported, &mut resources);
        Ok(Draft {
            summary,
            resources,
            questions,
            leftovers,
            documents,
        })
    }

    /// Returns the effects of a submission's plan. Unless the preview was kept, plans as a preview
    /// would, and checks the result against the header's plan id if there is one.
    ///
    /// # Errors
    /// Returns an error if the plan is stale, storage cannot be read, memory is exhausted, or a
    /// provider fails to produce a plan.
    pub(crate) fn verify(
        &self,
        received: &ReceivedSubmission,
        prepared: &PreparedChange,
    ) -> Result<PlanEffects, SubmitError> {
        let header = &received.header;
        if let Ok(kept) = self.kept.reuse::<KeptPlan>(self.replica, received, "")
            && kept.change_id == plan_id(&header.namespace, &header.name, prepared)
        {
            return Ok(kept.effects);
        }
        reserve_memory(received, self.replica, prepared)?;
        let check = |refresh| {
            let owned = with_difference(prepared, prepared.difference.clone());
            let (record, plan) = self.plan(received, owned, refresh, &[])?;
            plan.plan_error.map_or(Ok(()), Err)?;
            let reviewed = header.plan_id.as_deref().map(Reviewed::Id);
            let checked = reviewed.map_or(Ok(()), |reviewed| record.check(reviewed));
            Ok::<_, SubmitError>(checked.map(|()| plan.effects))
        };
        let refresh = self.default_refresh(header, prepared);
        let checked = check(refresh)?;
        // A mismatch does not yet prove that the client's plan is stale. This plan refreshed only
        // the changed objects, but the preview may have refreshed all of them (the default until
        // the first drift check). Compare again after a full refresh.
        if checked.is_err()
            && refresh == Refresh::Changed
            && let Ok(effects) = check(Refresh::All)?
        {
            return Ok(effects);
        }
        Ok(checked?)
    }

    /// Plans every resource and the given `outputs`, and returns the plan with its record.
    fn plan(
        &self,
        received: &ReceivedSubmission,
        prepared: PreparedChange,
        refresh: Refresh,
        outputs: &[stored::Output],
    ) -> Result<(Record, StackPlan), SubmitError> {
        let header = &received.header;
        let mut record = Record::new(plan_base(self.replica, header, &prepared));
        let stack = prepared.base.as_ref().map(|base| base.id);
        let status = self.replica.read(|state| Some(state.stack(stack?)?.status));
        let id = plan_id(&header.namespace, &header.name, &prepared);
        let imports = import_by_id::imported_ids(&prepared.difference);
        let nested = header.nested_update.as_ref();
        let converged = crate::submission::is_converge(header)
            .then(|| nested.map_or(String::new(), |nested| format!("{}/", nested.path)));
        let edits = edited_delete::compile(self.compiler, self.replica, received)?;
        let options = PlanOptions {
            refresh,
            edits: edits.as_ref(),
            converged: converged.as_deref(),
            is_converging: status == Some(Status::Converging),
            imports: &imports,
            replace: &header.replace,
            monitor: self.monitor,
            outputs,
        };
        let mut planner = Planner::new(self.compiler, self.replica, prepared)?;
        planner.is_for_viewers = header.is_for_viewers;
        let mut plan = planner.plan_all(&options)?;
        let mut recorded = history::record(&plan.resources, &plan.short_secrets, REVISION_BYTES);
        (recorded.resources).retain(|resource| !resource.name.ends_with(RESOLVER_SUFFIX));
        import_by_id::label_imports(&imports, &mut recorded.resources);
        plan.effects.recorded = Some(recorded);
        let id = with_effects(id, &plan.varying, &plan.value_digests);
        let effects = &plan.effects;
        let id = with_consent(id, header.verb(), &effects.approval, &effects.replace);
        record.inputs = bind_removals(id, effects, status, header.plan_id.as_deref()).into_bytes();
        Ok((record, plan))
    }

    /// Returns the time of the stack's last complete background drift check, in milliseconds since
    /// the Unix epoch. Returns `None` if drift checks are disabled or none has completed.
    fn observed_ms(&self, prepared: &PreparedChange) -> Option<u64> {
        let current = prepared.base.as_ref();
        let current = current.filter(|it| it.options.observe_interval_ms > 0)?;
        self.monitor?.observed_ms(current.id)
    }

    fn default_refresh(&self, header: &v1::SubmitHeader, prepared: &PreparedChange) -> Refresh {
        if header.refresh || self.observed_ms(prepared).is_none() {
            Refresh::All
        } else {
            Refresh::Changed
        }
    }

    fn leftover_search(&self, prepared: &PreparedChange) -> Result<LeftoverSearch, SubmitError> {
        let (frontend, replica) = (&*self.compiler.frontend, self.replica);
        let registry = &self.compiler.registry;
        let values = prepared.base.as_ref().map(|base| StackValues {
            replica,
            registry,
            stack: base.id,
            secret: SecretScope::Any,
        });
        let values = values.as_ref().map(|values| values as &dyn Lookup);
        let values = values.unwrap_or(&UnknownValues);
        let new_search =
            LeftoverSearch::for_change(frontend, registry, replica, &prepared.difference, values)?;
        // Also cover the resources of earlier submissions: those that this change lets adopt an
        // object without redefining them, and those whose adoption waits for a paused cluster.
        let (difference, is_paused) = (&prepared.difference, replica.read(StateMachine::is_paused));
        let needs_search = is_paused || !difference.imports.is_empty();
        let Some(base) = prepared.base.as_ref().filter(|_| needs_search) else {
            return Ok(new_search);
        };
        let imports = difference.imports.iter();
        let mut should_search: HashMap<_, _> = imports
            .map(|import| (&import.resource, import.object.is_leftover()))
            .collect();
        for set in difference.set.iter().filter(|set| set.definition.is_some()) {
            // `new_search` already has the new definition.
            should_search
                .entry(&set.name)
                .and_modify(|search| *search = false);
        }
        should_search.extend(difference.remove.iter().map(|name| (name, false)));
        let earlier = LeftoverSearch::for_stack(
            frontend,
            registry,
            replica,
            base.id,
            &|name, is_pending| {
                should_search
                    .get(name)
                    .copied()
                    .unwrap_or(is_pending && is_paused)
            },
        )?;
        Ok(new_search.merge(earlier))
    }
}
