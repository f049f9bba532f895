//! Selects the planned instances that become resources of the stack. A data source that is not
//! selected is inlined: references to it become the constant values that the plan read.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use anneal_tf_modules::Resource;
use anneal_tf_modules::address::{ConfigResource, InstanceAddress, ResourceMode};
use anneal_tf_plan::{
    Action, CheckStatus, Context, PlannedChanges, ProviderInstance, block_schema,
};
use anneal_tf_syntax::Diagnostic;
use anneal_tf_value::schema::Schema;
use anneal_tf_value::{Marks, Step, Type, Value};

use crate::symbolic::not_planned;
use crate::term::Term;

/// A planned Terraform resource instance that will be compiled into a resource of the stack.
pub(super) struct Instance<'a> {
    pub(super) address: &'a InstanceAddress,
    pub(super) name: Arc<str>,
    pub(super) block: &'a Resource,
    pub(super) provider: &'a ProviderInstance,
    pub(super) schema: Arc<Schema>,
    /// The object after the apply, as far as the plan knows.
    pub(super) planned: &'a Value,
    /// The value to which references to this instance resolve.
    pub(super) term: Term,
    /// Whether the instance is a data source that the plan has read, with `planned` as the result.
    pub(super) is_read: bool,
}

pub(super) type Terms<'a> = BTreeMap<&'a InstanceAddress, Term>;

/// Selects the planned instances to compile into resources of the stack. Also returns each
/// instance's symbolic value, which is substituted wherever an expression references the instance.
///
/// An instance that the plan leaves out of a planned block also gets a value, if the stack has
/// `declared` the instance.
pub(super) fn collect<'a>(
    context: Context<'a>,
    plan: &'a PlannedChanges,
    declared: &BTreeSet<String>,
) -> Result<(Vec<Instance<'a>>, Terms<'a>), Diagnostic> {
    let blocks = plan.dependencies.keys();
    let live = with_dependents(
        plan,
        blocks.filter(|it| it.resource.mode == ResourceMode::Managed),
    );
    let undecided = plan
        .checks
        .iter()
        .filter(|it| it.status() == CheckStatus::Unknown);
    let undecided = BTreeSet::from_iter(undecided.map(|it| it.address.as_str()));
    let stored = plan.prior_state.resources.iter();
    let mut planned: BTreeMap<_, _> = stored
        .filter(|(address, _)| address.resource.mode == ResourceMode::Data)
        .map(|(address, object)| (address, (&*object.provider, &object.value)))
        .collect();
    let changes = plan.resources.iter();
    let changes = changes.filter(|change| {
        !matches!(
            change.action,
            Action::Delete | Action::Forget | Action::Open
        )
    });
    planned.extend(changes.map(|change| (&change.address, (&*change.provider, &change.after))));
    let reads = plan.resources.iter().filter(|it| it.action == Action::Read);
    let deferred_reads: BTreeSet<_> = reads.map(|change| &change.address).collect();
    let (mut instances, mut terms) = (Vec::new(), Terms::new());
    for (resource, keys) in &plan.resource_keys {
        let declaration = resource.config_resource();
        let block = context.config.resource(&declaration);
        let block = block.ok_or_else(|| not_planned(resource))?;
        if block.check.is_some() || block.address.mode == ResourceMode::Ephemeral {
            continue;
        }
        // Only a resource of the stack has its conditions checked during the apply, and can hold
        // back its dependents until then.
        let is_inlined = !live.contains(&declaration)
            && (undecided.is_empty() || !undecided.contains(declaration.to_string().as_str()));
        let mut known_type: Option<(Arc<Schema>, Value)> = None;
        for key in keys {
            let wanted = resource.instance(key.clone());
            let found = planned.get_key_value(&wanted);
            let found = found.filter(|_| plan.covers_instance(&wanted));
            let Some((&address, &(provider, value))) = found else {
                if plan.covers_instance(&wanted) {
                    return Err(not_planned(&wanted));
                }
                let name = wanted.to_resource_name();
                let stored = plan.prior_state.resources.get_key_value(&wanted);
                if let Some((address, object)) = stored.filter(|_| declared.contains(&name)) {
                    let (_, unknown) = schema_and_estimate(context, &object.provider, block)?;
                    let estimate = with_marks_of(&unknown, &object.value);
                    terms.insert(address, Term::resource(name.into(), estimate));
                }
                continue;
            };
            if is_inlined && value.is_wholly_known() {
                terms.insert(address, value.clone().into());
                continue;
            }
            let (schema, unknown) = match &known_type {
                Some(known) => known,
                None => known_type.insert(schema_and_estimate(context, provider, block)?),
            };
            let name: Arc<str> = address.to_resource_name().into();
            let term = Term::resource(name.clone(), with_marks_of(unknown, value));
            terms.insert(address, term.clone());
            instances.push(Instance {
                address,
                name,
                block,
                provider,
                schema: schema.clone(),
                planned: value,
                term,
                is_read: address.resource.mode == ResourceMode::Data
                    && !deferred_reads.contains(address)
                    && value.is_wholly_known(),
            });
        }
    }
    Ok((instances, terms))
}

/// Returns `blocks` and their transitive dependents.
pub(super) fn with_dependents<'a>(
    plan: &'a PlannedChanges,
    blocks: impl Iterator<Item = &'a ConfigResource>,
) -> BTreeSet<&'a ConfigResource> {
    let mut dependents = BTreeMap::<_, Vec<_>>::new();
    for (block, needed) in &plan.dependencies {
        needed
            .iter()
            .for_each(|needed| dependents.entry(needed).or_default().push(block));
    }
    let mut open: Vec<_> = blocks.collect();
    let mut live = BTreeSet::new();
    while let Some(block) = open.pop() {
        if live.insert(block) {
            open.extend(dependents.remove(block).unwrap_or_default());
        }
    }
    live
}

/// Returns the schema of the block's resource type, and a placeholder object of that type in which
/// every attribute is unknown.
pub(super) fn schema_and_estimate(
    context: Context<'_>,
    provider: &ProviderInstance,
    block: &Resource,
) -> Result<(Arc<Schema>, Value), Diagnostic> {
    let (address, provider) = (&block.address, &provider.config.provider);
    let schema = block_schema(context.providers, provider, block)
        .map_err(Diagnostic::error)?
        .ok_or_else(|| not_planned(address))?;
    let estimate = unknown_object(&schema);
    Ok((schema, estimate))
}

/// Returns an object of the resource type in which every attribute is unknown.
pub(super) fn unknown_object(schema: &Schema) -> Value {
    let ty: Type = schema.block.implied_type();
    let attributes = ty.attributes().into_iter().flatten();
    let unknown = attributes.map(|(name, ty)| (name.clone(), Value::unknown(ty.clone())));
    Value::object(unknown)
}

/// Copies marks, such as sensitivity, from each top-level attribute of `planned` to the same
/// attribute of `unknown`, and returns the result. Marks on nested values are not copied.
pub(super) fn with_marks_of(unknown: &Value, planned: &Value) -> Value {
    if !planned.contains_marks() {
        return unknown.clone();
    }
    let marks = |step: &Step| planned.child(step).map_or(Marks::NONE, Value::marks);
    unknown.map_children(|step, attribute| attribute.clone().with_marks(marks(&step)))
}
