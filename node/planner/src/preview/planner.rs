//! Plans the resources that a difference touches, then their transitive dependents. All unaffected
//! resources are reported as unchanged.

mod lookup;

use std::{
    cell::Cell,
    collections::{BTreeMap, BTreeSet, HashMap, HashSet, VecDeque},
    sync::Arc,
};

use anneal_definition::{Evaluator, Lookup, ParameterValues};
use anneal_proto::v1;
use anneal_provider::{ObjectState, Provider, Registry, is_hosted};
use anneal_statemachine::{
    command::{Definition, DeletionPolicy, Policy, Reference},
    digest::Digest,
    id::{StackId, Text},
    view::Phase,
};
use anneal_store::replica::Replica;

use super::{
    change::MAX_VALUES_BYTES,
    filter_protected,
    imported::{self, ImportedObjects},
    indirect,
    planned_values::PlannedValues,
    refresh::RefreshCache,
    resource::{PlannedChange, evaluate},
};
use crate::submit::{
    Compiler, CurrentStack, PAGE, PreparedChange, StackReader as _, SubmitError, read_parameters,
    values::{SecretScope, StackValues},
};

/// Maximum number of times that a resource is planned. A resource is planned again when the plan of
/// a dependency changes.
const MAX_PLAN_PASSES: u32 = 3;

const ON_HOLD_MESSAGE: &str = "on hold until an operator runs `anneal resource resolve`";

/// The planned changes to all resources of a stack.
pub(super) struct StackPlan {
    /// Planned resources, sorted by name.
    pub(super) resources: Vec<v1::PreviewResource>,
    /// Digests of the current values that the change would overwrite in Terraform objects.
    pub(super) value_digests: Vec<Digest>,
    /// Set if a provider failed to produce a plan. The plan cannot be applied in that case.
    pub(super) plan_error: Option<SubmitError>,
}

pub(super) struct Planner<'a> {
    pub(super) evaluator: &'a dyn Evaluator,
    registry: &'a Registry,
    replica: &'a Replica,
    base: Option<CurrentStack>,
    /// Definitions that the difference sets. `None` means that a condition excludes the resource.
    set: HashMap<Text, Option<Definition>>,
    order: Vec<Text>,
    remove: Vec<Text>,
    /// Maps the new name of each renamed resource to its old name.
    old_names: HashMap<Text, Text>,
    /// The stored names of the resources that are marked unhealthy. Set only for a full preview.
    marked: BTreeSet<Text>,
    planned: BTreeMap<Text, (PlannedChange, Text)>,
    passes: HashMap<Text, u32>,
    /// Parameter values, including provider secrets.
    parameters: ParameterValues,
    /// Objects that the change imports together with their provider state.
    imported: ImportedObjects,
    /// Refreshed state of Terraform objects, or `None` if refreshing is disabled.
    pub(super) refreshed: Option<RefreshCache>,
    /// Remaining byte budget for old and new property values.
    pub(super) value_budget: Cell<usize>,
}

impl<'a> Planner<'a> {
    /// Creates a planner for `prepared`, and reads the objects to import.
    ///
    /// # Errors
    /// Returns an error if storage cannot be read.
    pub(super) fn new(
        compiler: &'a Compiler,
        replica: &'a Replica,
        prepared: PreparedChange,
    ) -> Result<Self, SubmitError> {
        let difference = prepared.difference;
        let evaluator = &*compiler.frontend;
        let (registry, base) = (&compiler.registry, prepared.base);
        let stored = match &difference.parameters {
            Some(changed) => Self::with_parameters(
                evaluator,
                registry,
                replica,
                base,
                read_parameters(&changed.bytes)?,
            ),
            None => Self::for_stored_stack(evaluator, registry, replica, base)?,
        };
        let order = difference.set.iter().map(|set| set.name.clone()).collect();
        let old_names = difference.set.iter().filter_map(|set| {
            let before = set.definition.as_ref()?.policy.moved_from.clone()?;
            let is_removed = difference.remove.contains(&before);
            is_removed.then(|| (set.name.clone(), before))
        });
        let old_names = old_names.collect();
        let set = difference.set.into_iter();
        let with_state = imported::imports_with_state(difference.imports);
        let mut planner = Self {
            set: set.map(|set| (set.name, set.definition)).collect(),
            order,
            remove: difference.remove,
            old_names,
            ..stored
        };
        planner.imported = planner.read_imports(with_state);
        Ok(planner)
    }

    /// Creates a planner for the stack as currently declared, with an empty difference.
    ///
    /// # Errors
    /// Returns an error if storage cannot be read.
    pub(super) fn for_stored_stack(
        evaluator: &'a dyn Evaluator,
        registry: &'a Registry,
        replica: &'a Replica,
        base: Option<CurrentStack>,
    ) -> Result<Self, SubmitError> {
        let parameters = match base
            .as_ref()
            .and_then(|current_stack| current_stack.parameters)
        {
            Some(digest) => read_parameters(&replica.blob(digest)?)?,
            None => ParameterValues::new(),
        };
        Ok(Self::with_parameters(
            evaluator, registry, replica, base, parameters,
        ))
    }

    fn with_parameters(
        evaluator: &'a dyn Evaluator,
        registry: &'a Registry,
        replica: &'a Replica,
        base: Option<CurrentStack>,
        parameters: ParameterValues,
    ) -> Self {
        Self {
            evaluator,
            registry,
            replica,
            base,
            set: HashMap::new(),
            order: Vec::new(),
            remove: Vec::new(),
            old_names: HashMap::new(),
            marked: BTreeSet::new(),
            planned: BTreeMap::new(),
            passes: HashMap::new(),
            parameters,
            imported: ImportedObjects::new(),
            refreshed: Some(RefreshCache::default()),
            value_budget: Cell::new(MAX_VALUES_BYTES),
        }
    }

    /// Returns the planned change and type of the resource `name`, if already planned.
    pub(super) fn planned(&self, name: &str) -> Option<&(PlannedChange, Text)> {
        self.planned.get(name)
    }

    /// Plans one resource of a converging stack, based on the resources planned so far. Pass
    /// `is_replaced` if the replacement is already certain.
    pub(super) fn plan_converging(
        &mut self,
        name: &Text,
        is_replaced: bool,
    ) -> Result<(), SubmitError> {
        let Some(definition) = self.desired_definition(name)? else {
            return Ok(());
        };
        let lookup = PlannedValues::new(self);
        let mut change = match is_replaced {
            true => PlannedChange::new("replace"),
            false => self.plan_resource(name, &definition, &self.instances(name), &lookup)?,
        };
        if !is_hosted(&definition.type_name) {
            // Only Terraform providers report which values will change. For other types, assume
            // that none do, so that no dependent is deleted on a guess.
            change.attributes = None;
        } else if is_replaced || matches!(change.action, "create" | "take_back") {
            // A create may be the second half of a replacement whose old object is already deleted.
            let after = evaluate(self.evaluator, &definition.body, &lookup)?;
            self.plan_replacement_attributes(&definition, &after, &mut change);
            self.mark_secret_attributes(&definition, &after, &mut change);
        }
        self.planned
            .insert(name.clone(), (change, definition.type_name));
        Ok(())
    }

    /// Returns the definition that the difference sets for `name`.
    pub(super) fn declared(&self, name: &Text) -> Option<&Definition> {
        self.set.get(name)?.as_ref()
    }

    pub(super) fn imported(&self, name: &Text) -> Option<&Result<ObjectState, String>> {
        self.imported.get(name)
    }

    /// Returns the stack's id, or `None` for a new stack.
    pub(super) fn stack(&self) -> Option<StackId> {
        self.base.as_ref().map(|current_stack| current_stack.id)
    }

    pub(super) fn replica(&self) -> &Replica {
        self.replica
    }

    pub(super) fn provider(&self, type_name: &str) -> Option<&Arc<dyn Provider>> {
        self.registry.provider(type_name)
    }

    /// Plans the resources that the difference sets, and every dependent that their changes affect.
    fn propagate(&mut self) -> Result<(), SubmitError> {
        self.refresh_all(&self.order);
        let mut queue: VecDeque<Text> = self.order.clone().into();
        while let Some(name) = queue.pop_front() {
            let passes = self.passes.entry(name.clone()).or_default();
            *passes += 1;
            if *passes > MAX_PLAN_PASSES {
                continue;
            }
            let Some((change, type_name)) = self.plan_by_name(&name)? else {
                continue;
            };
            let affects_dependents = change.attributes.is_some();
            let before = self
                .planned
                .insert(name.clone(), (change.clone(), type_name));
            let has_changed = before.is_none_or(|(before, _)| before != change);
            if let (true, true, Some(current_stack)) = (affects_dependents, has_changed, &self.base)
            {
                queue.extend(self.replica.dependents(current_stack.id, &name));
            }
        }
        Ok(())
    }

    /// Plans every resource of the stack.
    pub(super) fn plan_all(mut self) -> Result<StackPlan, SubmitError> {
        if let Some(stack) = self.stack() {
            self.marked = indirect::marked_unhealthy(self.replica, stack);
            let removed: HashSet<&Text> = self.remove.iter().collect();
            let is_untouched = |it: &&Text| !removed.contains(it) && !self.set.contains_key(*it);
            let untouched = self.marked.iter().filter(is_untouched).cloned();
            self.order.extend(untouched);
        }
        self.propagate()?;
        self.plan_removals()?;
        self.plan_remaining()?;
        self.annotate_protected();
        let unplanned = self.planned.iter().find_map(|(name, (change, _))| {
            let (name, reason) = (name.to_string(), change.plan_error.clone()?);
            Some(SubmitError::PlanUnavailable { name, why: reason })
        });
        let hosted = self
            .planned
            .values()
            .filter(|(_, type_name)| is_hosted(type_name));
        let found = hosted
            .filter_map(|(change, _)| change.value_digest)
            .collect();
        let to_proto =
            |(name, (change, type_name)): (Text, (PlannedChange, Text))| v1::PreviewResource {
                name: name.to_string(),
                r#type: type_name.to_string(),
                action: change.action.to_owned(),
                properties: change.properties,
                because: change.reason,
                depends_on_unknown: change.has_unknown_values,
                changes: change.changes,
                ..Default::default()
            };
        Ok(StackPlan {
            resources: self.planned.into_iter().map(to_proto).collect(),
            value_digests: found,
            plan_error: unplanned,
        })
    }

    /// Returns the first resource in the difference that would be replaced, with the reason.
    pub(super) fn first_replaced(mut self) -> Result<Option<(String, String)>, SubmitError> {
        // Skip the refresh so that submissions never wait for a cloud API. A replacement caused by
        // drift is rejected later, during convergence.
        self.refreshed = None;
        for name in &self.order {
            match self.plan_by_name(name)? {
                Some((change, _)) if change.action == "replace" => {
                    return Ok(Some((name.to_string(), change.reason)));
                }
                _ => {}
            }
        }
        Ok(None)
    }

    /// Returns the first resource matching `is_selected` that would be replaced, with the reason.
    /// Includes replacements caused by dependencies.
    pub(super) fn first_replaced_among(
        mut self,
        is_selected: impl Fn(&Text) -> bool,
    ) -> Result<Option<(String, String)>, SubmitError> {
        self.refreshed = None;
        self.propagate()?;
        let mut entry = self.planned.into_iter();
        let first = entry.find(|(name, (it, _))| it.action == "replace" && is_selected(name));
        Ok(first.map(|(name, (entry, _))| (name.to_string(), entry.reason)))
    }

    /// Annotates the replacements and deletions that would be rejected because the resource is
    /// protected.
    fn annotate_protected(&mut self) {
        let Some(current_stack) = &self.base else {
            return;
        };
        let destroyed = self.planned.iter();
        let destroyed =
            destroyed.filter(|(_, (change, _))| matches!(change.action, "replace" | "delete"));
        let protected = filter_protected(
            self.replica,
            current_stack.id,
            destroyed.map(|(name, _)| name),
        );
        for (name, (change, _)) in &mut self.planned {
            let declared = self.set.get(name).and_then(Option::as_ref);
            let becomes_protected = declared.is_some_and(|it| it.policy.protect);
            let refused = match change.action {
                "replace" => {
                    current_stack.options.protect || becomes_protected || protected.contains(name)
                }
                "delete" => protected.contains(name),
                _ => false,
            };
            if refused {
                let because = match change.reason.as_str() {
                    "" => String::new(),
                    because => format!("{because}; "),
                };
                change.reason =
                    format!("{because}the resource is protected, so this change would be rejected");
            }
        }
    }

    fn plan_by_name(&self, name: &Text) -> Result<Option<(PlannedChange, Text)>, SubmitError> {
        let instances = self.instances(name);
        let stored_definition;
        let definition = match self.set.get(name) {
            Some(Some(definition)) => definition,
            // A condition excludes the resource.
            Some(None) => {
                return Ok(instances
                    .current
                    .map(|(_, _, it)| (PlannedChange::new("delete"), it)));
            }
            None => match self.desired_definition(name)? {
                Some(definition) => {
                    stored_definition = definition;
                    &stored_definition
                }
                None => return Ok(None),
            },
        };
        let lookup = PlannedValues::new(self);
        let mut change = self.plan_resource(name, definition, &instances, &lookup)?;
        let is_marked = self.marked.contains(self.stored_name(name));
        if is_marked && matches!(change.action, "unchanged" | "update") {
            change = self.plan_replace(definition);
            change.reason = "marked unhealthy".to_owned();
        }
        if change.has_unknown_values && change.reason.is_empty() {
            change.reason = self.describe_unknown(&definition.references);
        }
        if let Some(before) = self.old_names.get(name)
            && instances.current.is_some()
        {
            change.note_rename(before);
        }
        Ok(Some((change, definition.type_name.clone())))
    }

    /// Returns a message that lists the references whose values are unknown.
    fn describe_unknown(&self, references: &[Reference]) -> String {
        let lookup = PlannedValues::new(self);
        let unknown = references.iter().filter(|reference| {
            let found = match &reference.attribute {
                Some(attribute) => lookup.attribute(&reference.resource, attribute),
                None => lookup.reference_id(&reference.resource),
            };
            found.is_none()
        });
        let names: Vec<String> = unknown
            .map(|reference| match &reference.attribute {
                Some(attribute) => format!("{attribute} of {}", reference.resource),
                None => format!("the id of {}", reference.resource),
            })
            .collect();
        format!(
            "it uses values known only after apply: {}",
            names.join(", ")
        )
    }

    fn plan_removals(&mut self) -> Result<(), SubmitError> {
        let renamed: HashSet<Text> = self.old_names.values().cloned().collect();
        for name in std::mem::take(&mut self.remove) {
            let Some(current_stack) = &self.base else {
                break;
            };
            if renamed.contains(&name) {
                continue;
            }
            let desired = self.replica.desired(current_stack.id, &name);
            let Some(desired) = desired else { continue };
            let policy = desired
                .policy
                .as_deref()
                .unwrap_or(&Policy::default())
                .deletion;
            let type_name = match desired.definition {
                Some(digest) => self.replica.definition(digest)?.type_name,
                None => continue,
            };
            let because = match policy {
                DeletionPolicy::Retain => {
                    "the object is retained and will no longer be managed".to_owned()
                }
                DeletionPolicy::Delete => String::new(),
            };
            let change = PlannedChange {
                reason: because,
                ..PlannedChange::new("delete")
            };
            self.planned.insert(name, (change, type_name));
        }
        Ok(())
    }

    /// Adds the resources that have not been planned yet, one page at a time. Unsettled resources
    /// get a plan too, because they will change whether or not this update is applied.
    fn plan_remaining(&mut self) -> Result<(), SubmitError> {
        let Some(current_stack) = &self.base else {
            return Ok(());
        };
        // Renamed resources are reported under their new names.
        let renamed: HashSet<Text> = self.old_names.values().cloned().collect();
        let (stack, mut after) = (current_stack.id, None::<Text>);
        loop {
            let page: Vec<(Text, Option<Text>, Option<Phase>)> = self.replica.read(|state| {
                state
                    .resources_after(stack, after.as_ref())
                    .take(PAGE)
                    .filter_map(|id| {
                        let view = state.resource(id)?;
                        let desired = view.desired.is_some_and(|it| it.definition.is_some());
                        let type_name = view.type_name.filter(|_| desired);
                        Some((view.name.clone(), type_name.cloned(), view.phase))
                    })
                    .collect()
            });
            let Some((last, ..)) = page.last() else {
                return Ok(());
            };
            after = Some(last.clone());
            for (name, type_name, phase) in page {
                let Some(type_name) = type_name else { continue };
                if self.planned.contains_key(&name) || renamed.contains(&name) {
                    continue;
                }
                let change = match phase {
                    Some(Phase::Settled) => None,
                    _ => self.plan_by_name(&name)?,
                };
                let unchanged = || (PlannedChange::new("unchanged"), type_name);
                let mut change = change.unwrap_or_else(unchanged);
                if phase == Some(Phase::OnHold) && change.0.reason.is_empty() {
                    change.0.reason = ON_HOLD_MESSAGE.to_owned();
                }
                self.planned.insert(name, change);
            }
        }
    }

    pub(super) fn values(&self) -> StackValues<'_> {
        StackValues {
            replica: self.replica,
            registry: self.registry,
            stack: self.stack().unwrap_or_default(),
            secret: SecretScope::Any,
        }
    }
}
