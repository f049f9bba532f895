//! Evaluates `import` blocks during planning, and reads the objects to import from their providers.

use std::collections::BTreeMap;

use anneal_budget as budget;
use anneal_tf_eval::evaluate;
use anneal_tf_modules::address::{InstanceAddress, InstanceKey, ModuleStep};
use anneal_tf_modules::{Import, Repetition};
use anneal_tf_syntax::{Diagnostic, Expr, Span};
use anneal_tf_value::{Type, Value, convert, json};

use super::prior::{refresh_request, update};
use super::task::InstanceTask;
use super::{Mode, Walk};
use crate::expansion::{Item, expand, instance_key, unknown_error};
use crate::graph::ModuleId;
use crate::providers::{ImportRequest, Providers};
use crate::scope::{InstanceScope, Site};
use crate::state::StateObject;

/// An `import` block's target that has not been matched with a resource instance yet.
pub(super) struct PendingImport {
    /// The id, or the identity as JSON.
    pub(super) id: String,
    pub(super) identity: Option<Value>,
    pub(super) span: Span,
    /// The module that declares the block.
    pub(super) module: ModuleId,
}

impl<'a> Walk<'a> {
    pub(super) fn import_block(&mut self, module: ModuleId, import: &Import) {
        for site in self.values.sites(module) {
            self.import_in(site, import);
        }
    }

    fn import_in(&mut self, site: Site, import: &Import) {
        let scope = self.scope(site);
        if self.mode == Mode::Validate {
            let id = self.accept(
                &scope,
                evaluate(&import.id, &scope.with_item(&Item::default())),
            );
            self.report
                .extend(id.filter(Value::contains_marks).map(|_| invalid_id(import)));
        }
        if self.mode != Mode::Plan || self.options.refresh_only {
            return;
        }
        let items = self
            .accept(&scope, items(import, &scope))
            .unwrap_or_default();
        let targets = items.iter().filter_map(|item| {
            budget::credit_resource();
            let scope = scope.with_item(item);
            let address = self.accept(&scope, target(import, &scope))?;
            // The block of a calling module wins, so this block's id need not be valid.
            if self
                .imports
                .get(&address)
                .is_some_and(|outer| outer.module != site.module)
            {
                return None;
            }
            Some((address, self.accept(&scope, pending(import, &scope))?))
        });
        for (address, pending) in targets.collect::<Vec<_>>() {
            if self.imports.insert(address.clone(), pending).is_some() {
                let summary = format!("`{address}` is imported more than once");
                (self.report).push(Diagnostic::error(summary).at(&import.to.span));
            }
        }
    }

    /// Imports and refreshes the objects that are not yet in the state, and clears the taint of each
    /// lost create whose object a block names.
    pub(super) fn import(&self, tasks: &mut [InstanceTask<'a>]) {
        let mut lost = BTreeMap::new();
        for task in tasks.iter_mut().filter(|task| task.prior.is_some()) {
            // OpenTofu would have no record of this object, and would import it.
            if task.detail.import_id.is_some() && self.is_lost_create(task) {
                lost.extend(task.prior.take().map(|it| (task.address.clone(), it)));
                continue;
            }
            let has_block = task.detail.import_id.take().is_some();
            // The block may be older than a requested taint or a failed create, which therefore win.
            if has_block && task.prior.as_ref().is_some_and(|prior| prior.tainted) {
                let warning = Diagnostic::warning(
                    "the `import` block has no effect, because the state has a tainted object",
                );
                let advice = "To keep that object, run `anneal tofu untaint` first.";
                self.report_for(task, [warning.with_detail(advice)]);
            }
            task.detail.import_identity = None;
        }
        let request = |task: &InstanceTask<'a>| {
            Some(ImportRequest {
                id: task.detail.import_id.clone()?,
                identity: task.detail.import_identity.clone(),
                provider: task.provider.clone(),
                address: task.address.clone(),
            })
        };
        self.call(tasks, request, Providers::import, |task, object| {
            task.prior = Some(StateObject {
                identity: object.identity,
                ..task.state_object(object.value, object.private)
            });
        });
        let request = |task: &InstanceTask<'a>| {
            task.detail.import_id.as_ref()?;
            refresh_request(task)
        };
        self.call(tasks, request, Providers::refresh, |task, object| {
            update(task, object);
            if let (None, Some(id)) = (&task.prior, &task.detail.import_id) {
                let error =
                    Diagnostic::error(format!("cannot import {id:?}: no such object exists"))
                        .with_detail("Check the id, and the provider's region or endpoint.");
                self.report_for(task, [error]);
            }
        });
        for task in tasks.iter_mut().filter(|task| !task.failed) {
            if let Some(object) = lost.remove(&task.address) {
                self.keep_lost_create(task, object);
            }
        }
    }

    /// Returns whether only a lost create, and no request, asks to replace the task's object.
    fn is_lost_create(&self, task: &InstanceTask<'a>) -> bool {
        let stored = task.previous_address.as_ref().unwrap_or(&task.address);
        self.options.lost_creates.contains(stored) && !self.options.replace.contains(&task.address)
    }

    /// Puts the `object` of a lost create back in place of the object that the task has imported.
    /// Unlike an import, the stored object has the arguments that only a deletion reads.
    fn keep_lost_create(&self, task: &mut InstanceTask<'a>, object: StateObject) {
        if is_other_object(task.prior_value(), &object.value) {
            let summary =
                "the `import` block names another object than the interrupted create has made";
            let advice = "To keep the object of that create, correct the block's id. To replace \
                          the object, remove the block.";
            return self.report_for(task, [Diagnostic::error(summary).with_detail(advice)]);
        }
        task.prior = Some(StateObject {
            tainted: false,
            ..object
        });
    }

    pub(super) fn check_imports(&self) {
        if !self.options.targets.is_empty() {
            return;
        }
        let imports = self.imports.iter();
        for (address, import) in imports.filter(|(it, _)| self.plan.covers_instance(it)) {
            let summary = format!("cannot import to `{address}`: no such instance is declared");
            (self.report).push(Diagnostic::error(summary).at(&import.span));
        }
    }
}

/// Returns whether a provider has reported different ids or ARNs for two objects of one type.
fn is_other_object(one: &Value, other: &Value) -> bool {
    let text = |object: &Value, name: &str| {
        let (value, _) = object.get(name)?.unmark();
        let text = value.as_str().filter(|text| !text.is_empty());
        text.map(str::to_owned)
    };
    ["id", "arn"].into_iter().any(|name| {
        let both = text(one, name).zip(text(other, name));
        both.is_some_and(|(ours, theirs)| ours != theirs)
    })
}

/// Marks the sensitive attributes of a newly imported object. The object is not in the state yet,
/// so sensitivity is derived from the schema and the resource's configuration.
pub(super) fn mark_imported(task: &mut InstanceTask<'_>) {
    if let (Some(prior), Some(_)) = (&mut task.prior, &task.detail.import_id) {
        prior.value = task.resource_type.mark(&prior.value, &task.config);
    }
}

/// Expands the `for_each` of an `import` block into an item for each import. Unlike in other
/// blocks, `for_each` may also be a list or a tuple.
fn items(import: &Import, scope: &InstanceScope<'_>) -> Result<Vec<Item>, Diagnostic> {
    let Some(expr) = &import.for_each else {
        return Ok(vec![Item::default()]);
    };
    let value = evaluate(expr, scope)?;
    let is_list = matches!(value.ty(), Type::List(_) | Type::Tuple(_));
    if let Some(elements) = value
        .as_slice()
        .filter(|_| is_list && value.marks().is_empty())
    {
        let items = (0..).zip(elements).map(|(index, element)| Item {
            key: InstanceKey::Int(index),
            value: Some(element.clone()),
        });
        return Ok(items.collect());
    }
    let repetition = Repetition::ForEach(expr.clone());
    let items = if is_list && value.is_unknown() {
        None
    } else {
        expand(&repetition, scope)?
    };
    items.ok_or_else(|| unknown_error(&repetition))
}

fn target(import: &Import, scope: &InstanceScope<'_>) -> Result<InstanceAddress, Diagnostic> {
    let key = |expr: &Option<Expr>| match expr {
        Some(expr) => instance_key(expr, scope),
        None => Ok(InstanceKey::None),
    };
    let steps = import.to.module.iter().map(|(name, expr)| {
        let name = name.clone();
        key(expr).map(|key| ModuleStep { name, key })
    });
    let module = scope.module().join(&steps.collect::<Result<_, _>>()?);
    Ok(import.to.resource.instance(&module, key(&import.to.key)?))
}

fn pending(import: &Import, scope: &InstanceScope<'_>) -> Result<PendingImport, Diagnostic> {
    let value = evaluate(&import.id, scope)?;
    let id = if value.contains_marks() {
        None
    } else if import.is_identity {
        value.as_entries().and_then(|_| json::encode(&value).ok())
    } else {
        let id = convert(&value, &Type::String).ok();
        id.and_then(|id| id.as_str().filter(|id| !id.is_empty()).map(str::to_owned))
    };
    Ok(PendingImport {
        id: id.ok_or_else(|| invalid_id(import))?,
        identity: import.is_identity.then_some(value),
        span: import.to.span.clone(),
        module: scope.site.module,
    })
}

fn invalid_id(import: &Import) -> Diagnostic {
    let (name, kind) = if import.is_identity {
        ("identity", "an object")
    } else {
        ("id", "a non-empty string")
    };
    Diagnostic::error(format!("invalid import {name}"))
        .with_detail(format!(
            "The import `{name}` must be {kind} that is known during the plan, and must not be \
             sensitive or ephemeral."
        ))
        .at(import.id.span())
}
