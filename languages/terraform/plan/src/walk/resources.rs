//! The validation and planning steps that `resource`, `data` and `ephemeral` blocks have in common.

use std::mem;

use anneal_budget as budget;
use anneal_tf_modules::Resource;
use anneal_tf_modules::address::{AbsResource, InstanceAddress, InstanceKey, ResourceMode};
use anneal_tf_syntax::{Diagnostic, Diagnostics};
use anneal_tf_value::{Marks, Path, Step, Value};

use super::conditions::Subject;
use super::data::has_unknown_result;
use super::imports::mark_imported;
use super::placeholders::settle_placeholder;
use super::task::{DeclaredInstance, InstanceTask, Task};
use super::{Mode, Walk};
use crate::body::{Storage, Template};
use crate::builtin::store;
use crate::changes::{Action, CheckKind};
use crate::expansion::{Expansion, Item, MAX_INSTANCES, collect};
use crate::graph::{NodeId, ResourceNode};
use crate::providers::{Providers, ValidateRequest};
use crate::report::token_error;
use crate::scope::{InstanceScope, Site};

/// The instances of a resource in a module instance.
struct Group {
    id: NodeId,
    site: Site,
    /// The keys of the block's instances. `None` if the keys are unknown, or if an incremental plan
    /// skips the block.
    keys: Option<Vec<InstanceKey>>,
}

impl<'a> Walk<'a> {
    pub(super) fn validate_resources(&mut self, batch: &[NodeId]) {
        let mut tasks = Vec::new();
        for (id, node, site) in self.sites(batch) {
            self.resource_instances(node.block, site);
            self.evaluate_protection(node.block, site);
            if node.block.address.mode == ResourceMode::Ephemeral {
                self.values.nodes[id].push(Value::dynamic().with_marks(Marks::EPHEMERAL));
            }
            if !self.failed[node.provider] {
                tasks.extend(self.task(id, node, site, Item::default()));
            }
        }
        self.evaluate_configs(&mut tasks);
        for task in &mut tasks {
            task.is_settled = self.stored.contains_key(&task.address.config_resource());
        }
        self.validate_configs(&mut tasks);
        for task in &mut tasks {
            task.detail.value = Value::unknown(task.resource_type.ty().clone());
            self.check_postconditions(task);
            let DeclaredInstance { node, value, .. } = &task.detail;
            let scope = self.task_scope(&task.detail).with_self(value);
            let templates = node.provisioning.iter();
            let errors =
                templates.filter_map(|template| validate_provisioning(template, &scope).err());
            let errors: Vec<_> = errors.flatten().collect();
            self.report_for(task, errors);
        }
    }

    pub(super) fn plan_resources(&mut self, batch: &[NodeId]) {
        let (groups, mut tasks) = self.expand_resources(batch);
        self.evaluate_configs(&mut tasks);
        self.skip_unchanged(&mut tasks);
        self.load_prior(&mut tasks);
        self.import(&mut tasks);
        self.validate_configs(&mut tasks);
        tasks.iter_mut().for_each(mark_imported);
        tasks.iter_mut().for_each(settle_placeholder);
        self.plan_managed(&mut tasks);
        self.read_data(&mut tasks);
        let unknown = tasks.iter().filter(|task| has_unknown_result(task));
        (self.unknown_reads).extend(unknown.map(|task| task.detail.id));
        for task in &mut tasks {
            self.check_postconditions(task);
            let is_fatal = task.detail.node.block.check.is_none();
            self.failed[task.detail.id] |= task.failed && is_fatal;
        }
        self.publish(groups, &tasks);
        tasks.into_iter().for_each(|task| self.record_task(task));
        batch.iter().for_each(|id| self.note_deletions(*id));
    }

    fn sites(&self, batch: &[NodeId]) -> Vec<(NodeId, &'a ResourceNode<'a>, Site)> {
        let mut all = Vec::new();
        for &id in batch {
            let node = &self.graph.nodes[id];
            let sites = self.values.sites(node.module);
            all.extend(sites.filter_map(|site| Some((id, node.resource()?, site))));
        }
        all
    }

    fn resource_instances(&self, block: &Resource, site: Site) -> Expansion {
        let scope = self.scope(site);
        let expansion = self.instances(&block.repetition, &block.span, &scope);
        let expansion = expansion.and_then(|items| {
            let admitted = self.admit(block, items.as_ref().map_or(0, Vec::len));
            admitted.map_err(|error| Diagnostic::error(error.to_string()).at(&block.span))?;
            Ok(items)
        });
        let named = |error: Diagnostic| error.for_address(&block.address);
        self.accept(&scope, expansion.map_err(named)).flatten()
    }

    /// Checks that `count` more instances fit into the stack and into memory. Only a complete plan
    /// is certain to plan them all.
    fn admit(&self, block: &Resource, count: usize) -> budget::ChargeResult {
        if self.mode != Mode::Plan || self.options.is_limited() {
            return Ok(());
        }
        if block.address.mode == ResourceMode::Managed {
            self.managed_count.update(|total| total + count);
            budget::check_resources(self.managed_count.get())?;
        }
        budget::expect_resources(count)
    }

    fn expand_resources(&mut self, batch: &[NodeId]) -> (Vec<Group>, Vec<InstanceTask<'a>>) {
        let (mut groups, mut tasks) = (Vec::new(), Vec::new());
        for (id, node, site) in self.sites(batch) {
            if self.is_omitted(id, site) {
                let keys = None;
                groups.push(Group { id, site, keys });
                continue;
            }
            let errors = self.report.error_count();
            let items = self.resource_instances(node.block, site);
            self.evaluate_protection(node.block, site);
            let keys = (items.as_ref()).map(|all| all.iter().map(|it| it.key.clone()).collect());
            groups.push(Group { id, site, keys });
            let targets = &self.options.targets;
            let is_limited = self.mode == Mode::Plan
                && self.options.is_limited()
                && (targets.is_empty() || self.graph.is_targeted(id, targets));
            let is_needed = !self.is_beside_late_target(site);
            for item in items.into_iter().flatten().filter(|_| is_needed) {
                if !is_limited || self.is_selected(&self.address(node, site, &item.key)) {
                    tasks.extend(self.task(id, node, site, item));
                }
            }
            self.failed[id] |= self.report.error_count() > errors;
            if self.instance_count.get() > MAX_INSTANCES {
                batch.iter().for_each(|id| self.failed[*id] = true);
                return Default::default();
            }
        }
        (groups, tasks)
    }

    fn address(&self, node: &ResourceNode<'_>, site: Site, key: &InstanceKey) -> InstanceAddress {
        (node.block.address).instance(&self.values.module(site).address, key.clone())
    }

    fn task(
        &mut self,
        id: NodeId,
        node: &'a ResourceNode<'a>,
        site: Site,
        item: Item,
    ) -> Option<InstanceTask<'a>> {
        budget::credit_resource();
        let address = self.address(node, site, &item.key);
        let scope = self.scope(site).with_item(&item);
        let provider = self.select_provider(node, &scope);
        let provider = self.accept(&scope, provider.map_err(|it| it.for_address(&address)))?;
        let (prior, previous_address) = match self.unclaimed.remove(&address) {
            Some(moved) => (Some(moved.object), moved.previous_address),
            None => (None, None),
        };
        let unknown = Value::dynamic();
        let import = self.imports.remove(&address);
        let detail = DeclaredInstance {
            id,
            node,
            site,
            item,
            import_id: import.as_ref().map(|import| import.id.clone()),
            import_identity: import.and_then(|import| import.identity),
            change: None,
            value: unknown.clone(),
        };
        Some(Task {
            address,
            previous_address,
            provider,
            resource_type: node.resource_type.clone(),
            resource: Some(node),
            prior,
            config: unknown,
            failed: false,
            is_settled: false,
            detail,
        })
    }

    pub(super) fn task_scope<'s>(&'s self, detail: &'s DeclaredInstance<'_>) -> InstanceScope<'s> {
        self.scope(detail.site).with_item(&detail.item)
    }

    /// Checks each instance's preconditions, and evaluates its arguments and nested blocks.
    fn evaluate_configs(&self, tasks: &mut [InstanceTask<'a>]) {
        for task in tasks.iter_mut().filter(|task| !task.failed) {
            let (node, scope) = (task.detail.node, self.task_scope(&task.detail));
            if self.mode == Mode::Destroy && self.graph.nodes[task.detail.id].is_managed() {
                continue;
            }
            if node.block.is_placeholder {
                continue;
            }
            let subject = subject(node.block, "precondition failed");
            if !self.check(&node.block.lifecycle.preconditions, &scope, &subject) {
                task.failed = true;
                continue;
            }
            if self.options.refresh_only && self.graph.nodes[task.detail.id].is_managed() {
                continue;
            }
            match node.body.evaluate(&scope, node.storage()) {
                Ok(config) if node.resource_type.has_store => {
                    task.config = store::mark_input(&config)
                }
                Ok(config) => task.config = config,
                Err(errors) => self.report_for(task, errors),
            }
        }
    }

    fn validate_configs(&self, tasks: &mut [InstanceTask<'a>]) {
        let request = |task: &InstanceTask<'a>| {
            let is_complete = task.config.is_known() && task.detail.node.body.is_valid;
            is_complete.then(|| ValidateRequest {
                provider: task.provider.clone(),
                address: task.address.clone(),
                config: task.config.unmark_deep().0,
            })
        };
        self.call(tasks, request, Providers::validate, |_, ()| {});
    }

    fn check_postconditions(&self, task: &mut InstanceTask<'a>) {
        let block = task.detail.node.block;
        if !task.failed && self.mode != Mode::Destroy {
            let scope = self.task_scope(&task.detail).with_self(&task.detail.value);
            let subject = subject(block, "postcondition failed");
            task.failed = !self.check(&block.lifecycle.postconditions, &scope, &subject);
        }
    }

    /// Computes and caches the value that a reference such as `aws_vpc.a` evaluates to. The value
    /// combines all instances of the resource, for example into a tuple for `count`.
    fn publish(&mut self, groups: Vec<Group>, tasks: &[InstanceTask<'a>]) {
        let mut tasks = tasks.iter().map(|task| &task.detail).peekable();
        for Group { id, site, keys } in groups {
            let (Some(keys), Some(node)) = (keys, self.graph.nodes[id].resource()) else {
                self.values.nodes[id].push(Value::dynamic());
                continue;
            };
            let mut is_incomplete = false;
            let values = keys.iter().map(|key| {
                let task = tasks.next_if(|task| {
                    task.id == id && task.site.instance == site.instance && task.item.key == *key
                });
                let untargeted = || {
                    let stored = self.unclaimed.get(&self.address(node, site, key));
                    is_incomplete |= stored.is_none();
                    stored.map_or_else(Value::dynamic, |stored| stored.object.value.clone())
                };
                (key, task.map_or_else(untargeted, |task| task.value.clone()))
            });
            let resource = AbsResource {
                module: self.values.module(site).address.clone(),
                resource: node.block.address.clone(),
            };
            let value = if self.options.refresh_only && self.graph.nodes[id].is_managed() {
                self.collect_existing(&resource, &node.block.repetition, values)
            } else {
                collect(&node.block.repetition, values)
            };
            self.values.nodes[id].push(value);
            self.incomplete.extend(is_incomplete.then_some(id));
            self.plan.resource_keys.insert(resource, keys);
        }
    }

    fn record_task(&mut self, mut task: InstanceTask<'a>) {
        let id = task.detail.id;
        if self.mode == Mode::Plan {
            (self.plan.configs).insert(task.address.clone(), task.config.clone());
        }
        if let Some(change) = mem::take(&mut task.detail.change) {
            if change.action != Action::NoOp && !self.changed[id].contains(&change.address.module) {
                self.changed[id].insert(change.address.module.clone());
            }
            if matches!(change.action, Action::Create | Action::Update)
                || change.action.is_replace()
            {
                (self.modified).insert(change.address.clone(), self.plan.resources.len());
            }
            self.plan.resources.push(*change);
        }
        let Some(prior) = &task.prior else {
            return;
        };
        (self.plan.prior_state.resources).insert(task.address.clone(), prior.clone());
        if self.mode == Mode::Destroy && self.graph.nodes[id].is_managed() {
            self.doomed.push(task.into_stored());
        }
    }

    /// Sets the value of the resource node `id` from the stored state, without planning the
    /// resource. The console uses this value to evaluate references to the resource.
    pub(super) fn stored_resource(&mut self, id: NodeId, block: &Resource) {
        self.store(id, |walk, scope| {
            let first = block.address.instance(scope.module(), InstanceKey::None);
            let stored = walk.prior.resources.range(&first..);
            let stored = stored.take_while(|(it, _)| it.abs_resource() == first.abs_resource());
            let mut instances = stored
                .map(|(it, object)| (&it.key, object.value.clone()))
                .peekable();
            instances.peek()?;
            Some(collect(&block.repetition, instances))
        });
    }
}

/// Evaluates a `provisioner` or `connection` block. A missing command or destination is found here,
/// because at apply time it would taint the new object.
fn validate_provisioning(
    template: &Template,
    scope: &InstanceScope<'_>,
) -> Result<(), Diagnostics> {
    let arguments = template.evaluate(scope, Storage::Transient)?;
    // A provisioner is stored with every value that it does not get from an ephemeral block.
    let mut entries = arguments.entries().iter();
    if let Some((name, _)) = entries.find(|(_, value)| value.deep_marks().token) {
        let span = template.locate(&Path(vec![Step::Attribute(name.clone())]));
        return Err(token_error(&format!("`{name}`")).at(span).into());
    }
    for name in ["command", "destination"] {
        if (arguments.get(name)).is_some_and(|value| value.is_null() || value.as_str() == Some(""))
        {
            let span = template.locate(&Path(vec![Step::Attribute(name.into())]));
            let error = Diagnostic::error(format!("`{name}` must be a non-empty string"));
            return Err(error.at(span).into());
        }
    }
    Ok(())
}

fn subject<'s>(block: &'s Resource, failure: &'s str) -> Subject<'s> {
    Subject {
        kind: CheckKind::Resource,
        name: &block.address,
        failure,
        is_ephemeral: block.address.mode == ResourceMode::Ephemeral,
    }
}
