//! Determines which resources and outputs stay declared after a destroy with `--target` or
//! `--exclude`. They keep their stored definitions and are not recompiled.

use std::cell::RefCell;
use std::collections::BTreeSet;

use anneal_definition::{Compiled, CompiledOutput, Evaluator as _, KnownValue, Lookup, Reference};
use anneal_tf_compile::HclEvaluator;
use anneal_tf_modules::Config;
use anneal_tf_plan::{Action, PlannedChanges};

use crate::stored::{Stored, managed_address};

/// Returns the names of the resources that a targeted destroy leaves unchanged. Sets
/// `compiled.outputs` to the outputs that reference only those resources.
pub(crate) fn keep_remainder(
    compiled: &mut Compiled,
    config: &Config,
    plan: &PlannedChanges,
    stored: &Stored<'_>,
) -> BTreeSet<String> {
    let retained = retained(plan, stored);
    let outputs = stored.stack.outputs.iter().filter_map(|(name, body)| {
        let references = references(|it| drop(HclEvaluator.evaluate_output(body, it)));
        let survives = references.iter().all(|it| retained.contains(&it.resource));
        let declared = config.root().module.outputs.get(name.as_str());
        survives.then(|| CompiledOutput {
            name: name.clone(),
            description: declared.and_then(|output| output.description.clone()),
            body: body.to_vec(),
            references: references.into_iter().collect(),
        })
    });
    compiled.outputs = outputs.collect();
    retained
}

/// Returns the names of the resources that stay declared after a targeted destroy.
///
/// A resource is dropped if the plan deletes or forgets it, or if it has no instance. Data sources
/// and conditions that reference a dropped resource are dropped too.
fn retained(plan: &PlannedChanges, stored: &Stored<'_>) -> BTreeSet<String> {
    let mut retained = stored.stack.declared.clone();
    retained.retain(|name| stored.current.contains_key(&**name));
    // An object that was deleted externally appears only in the plan's drift, so check that list
    // too.
    let vanished = plan
        .drift
        .iter()
        .filter(|it| plan.covers_instance(&it.address));
    let changes = plan.resources.iter().chain(vanished);
    for change in changes.filter(|change| matches!(change.action, Action::Delete | Action::Forget))
    {
        retained.remove(&plan.stored_address(change).to_resource_name());
    }
    let others = stored.current.values();
    let others = others.filter(|instance| managed_address(&instance.name).is_none());
    let others = others.map(|instance| {
        let needed = references(|it| drop(HclEvaluator.evaluate_partial(&instance.body, it)));
        (&instance.name, needed)
    });
    let others: Vec<_> = others.collect();
    loop {
        let count = retained.len();
        for (name, needed) in &others {
            if needed.iter().any(|it| !retained.contains(&it.resource)) {
                retained.remove(*name);
            }
        }
        if retained.len() == count {
            return retained;
        }
    }
}

/// Runs `evaluate` with a recording `Lookup`, and returns the resource attributes that were
/// referenced.
fn references(evaluate: impl FnOnce(&dyn Lookup)) -> BTreeSet<Reference> {
    let collector = Collector(RefCell::default());
    evaluate(&collector);
    collector.0.into_inner()
}

struct Collector(RefCell<BTreeSet<Reference>>);

impl Lookup for Collector {
    fn stack_id(&self) -> Option<String> {
        None
    }

    fn reference_id(&self, _resource: &str) -> Option<KnownValue> {
        None
    }

    fn attribute(&self, resource: &str, attribute: &str) -> Option<KnownValue> {
        self.0.borrow_mut().insert(Reference {
            resource: resource.to_owned(),
            attribute: Some(attribute.to_owned()),
        });
        None
    }
}
