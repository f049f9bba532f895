//! Expands `module` blocks into their instances, and collects the outputs of those instances.

use std::sync::Arc;

use anneal_budget as budget;
use anneal_tf_modules::Repetition;
use anneal_tf_syntax::{Diagnostic, Span};

use super::{Mode, Walk};
use crate::expansion::{Expansion, Item, MAX_INSTANCES, expand, too_many_instances, unknown_error};
use crate::graph::{ModuleId, NodeId};
use crate::interior::Part;
use crate::scope::{ExpandedModule, InstanceScope};

impl Walk<'_> {
    /// Evaluates a block's `count`, `for_each` or `enabled` argument to a list of instances. `span`
    /// locates the block in errors.
    ///
    /// If the argument is unknown, `Mode::Plan` fails and the other modes return `None`.
    /// `Mode::Validate` returns `None` even for a known argument.
    pub(super) fn instances(
        &self,
        repetition: &Repetition,
        span: &Span,
        scope: &InstanceScope<'_>,
    ) -> Result<Expansion, Diagnostic> {
        budget::credit_resource();
        match expand(repetition, scope)? {
            _ if self.mode == Mode::Validate => Ok(None),
            None if self.mode == Mode::Plan => Err(unknown_error(repetition)),
            None => Ok(None),
            Some(items) => {
                self.instance_count.update(|count| count + items.len());
                if self.instance_count.get() > MAX_INSTANCES {
                    let summary = format!("the configuration {}", too_many_instances());
                    return Err(Diagnostic::error(summary).at(span));
                }
                budget::admit(items.len(), false).map_err(|e| Diagnostic::error(e.to_string()))?;
                Ok(Some(items))
            }
        }
    }

    pub(super) fn expand_module(&mut self, module: ModuleId) {
        let Some((parent_module, call)) = self.graph.modules[module].caller else {
            return;
        };
        let omitted = Arc::clone(&self.plan.omitted);
        let split = omitted.split_modules();
        for parent in self.values.sites(parent_module) {
            let scope = self.scope(parent);
            let caller = scope.module().clone();
            let expansion = self.instances(&call.repetition, &call.span, &scope);
            let expansion = self.accept(&scope, expansion).flatten();
            let instances = &mut self.values.instances[module];
            let start = instances.len();
            let range = expansion.as_ref().map(|items| start..start + items.len());
            self.values.calls[module].push(range);
            if let Some(items) = &expansion {
                let keys = items.iter().map(|item| item.key.clone()).collect();
                (self.plan.module_keys).insert((caller.clone(), call.name.clone()), keys);
            }
            let placeholder = (self.mode == Mode::Validate).then(Item::default);
            let items = expansion.into_iter().flatten().chain(placeholder);
            instances.extend(items.map(|item| {
                let address = caller.child(call.name.clone(), item.key.clone());
                ExpandedModule {
                    is_omitted: split.contains(&address)
                        || omitted.parts.contains_key(&Part::Module(address.clone())),
                    address,
                    parent,
                    item,
                }
            }));
            if self.instance_count.get() > MAX_INSTANCES {
                break;
            }
        }
    }

    /// Computes and stores the value of `module.NAME` for each instance of the calling module, so
    /// that references do not have to rebuild the value.
    pub(super) fn close_module(&mut self, id: NodeId, module: ModuleId) {
        let callers = 0..self.values.calls[module].len();
        let values = callers.map(|caller| self.values.call_value(self.graph, module, caller));
        self.values.nodes[id] = values.collect();
    }
}
