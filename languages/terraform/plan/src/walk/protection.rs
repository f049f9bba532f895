//! Evaluates `prevent_destroy`, and refuses the changes that the setting forbids.

use anneal_tf_eval::evaluate;
use anneal_tf_modules::Resource;
use anneal_tf_modules::address::AbsResource;
use anneal_tf_syntax::{Diagnostic, Expr};
use anneal_tf_value::{Type, convert};

use super::Walk;
use super::task::Task;
use crate::scope::{InstanceScope, Site};

impl<'a> Walk<'a> {
    /// Records the value of the block's `prevent_destroy` in a module instance. The value also
    /// applies to the objects that `count` or `for_each` no longer declares.
    pub(super) fn evaluate_protection(&mut self, block: &Resource, site: Site) {
        let Some(expr) = &block.lifecycle.prevent_destroy else {
            return;
        };
        let scope = self.scope(site);
        let value = protection(expr, &scope).map_err(|error| error.for_address(&block.address));
        let value = self.accept(&scope, value).flatten();
        let resource = AbsResource {
            module: scope.module().clone(),
            resource: block.address.clone(),
        };
        self.plan.prevent_destroy.insert(resource, value);
    }

    /// Fails unless `prevent_destroy` lets the plan destroy the task's object. `verb` names the
    /// action in the error.
    pub(super) fn check_protection<D>(
        &self,
        task: &Task<'a, D>,
        verb: &str,
    ) -> Result<(), Diagnostic> {
        let (Some(resource), Some(prior)) = (task.resource, &task.prior) else {
            return Ok(());
        };
        let lifecycle = &resource.block.lifecycle;
        let evaluated = self.plan.prevent_destroy.get(&task.address.abs_resource());
        let detail = match evaluated
            .copied()
            .or(lifecycle.constant_prevent_destroy().map(Some))
        {
            Some(Some(false)) => return Ok(()),
            Some(Some(true)) if prior.tainted && verb == "replaces" => {
                "The object is tainted. To keep it, run `anneal resource mark --healthy`. To \
                 replace it, remove `prevent_destroy` from the `lifecycle` block."
            }
            Some(Some(true)) => {
                "Undo the change, or remove `prevent_destroy` from the `lifecycle` block."
            }
            Some(None) => {
                "The value of `prevent_destroy` is null, or is not known until apply. Only false \
                 allows the change."
            }
            // The expression has no value, for example because its module instance was removed.
            None if prior.prevent_destroy => {
                "This plan cannot evaluate `prevent_destroy`, so the last applied value counts. \
                 Apply the resource with the value false first."
            }
            None => return Ok(()),
        };
        let summary = format!("the plan {verb} an object that has `prevent_destroy`");
        Err(Diagnostic::error(summary).with_detail(detail))
    }
}

/// Returns `None` for a null or unknown value, which is an error only if an object is destroyed.
fn protection(expr: &Expr, scope: &InstanceScope<'_>) -> Result<Option<bool>, Diagnostic> {
    let value = evaluate(expr, scope)?;
    let problem = match convert(&value, &Type::Bool) {
        _ if value.contains_marks() => "must not be sensitive or ephemeral",
        Ok(value) => return Ok(value.as_bool()),
        Err(_) => "must be a bool",
    };
    Err(Diagnostic::error(format!("`prevent_destroy` {problem}")).at(expr.span()))
}
