//! Configures providers, and determines which provider instance manages each resource instance.

use std::collections::BTreeMap;
use std::sync::Arc;

use anneal_tf_eval::evaluate;
use anneal_tf_modules::Repetition;
use anneal_tf_modules::address::InstanceKey;
use anneal_tf_syntax::{Diagnostic, Diagnostics, Span};
use anneal_tf_value::{Type, Value, convert};

use super::task::translate;
use super::{Mode, Walk};
use crate::body::Storage;
use crate::expansion::{Item, expand, unknown_error};
use crate::graph::{NodeId, NodeKind, ProviderBody, ProviderNode, ResourceNode};
use crate::providers::{ProviderInstance, Providers, Response};
use crate::scope::InstanceScope;

impl Walk<'_> {
    pub(super) fn provider(&mut self, id: NodeId, node: &ProviderNode<'_>) {
        // Use the module's only instance. A module with a `provider` block cannot have `count` or
        // `for_each`.
        let Some(site) = self.values.sites(self.graph.nodes[id].module).next() else {
            return;
        };
        let scope = self.scope(site);
        let items = self.accept(&scope, self.provider_items(node, &scope));
        let (mut configured, mut configs) = (Vec::new(), BTreeMap::new());
        let mut unknown = Vec::new();
        for item in items.unwrap_or_default() {
            let instance = ProviderInstance {
                config: node.address.clone(),
                key: item.key.clone(),
            };
            let diagnostics =
                self.configure(node, &instance, &scope.with_item(&item), &mut configs);
            let is_unknown = (configs.get(&instance)).is_some_and(|it| !it.is_wholly_known());
            if is_unknown && self.may_defer() && self.awaits_changes(id) {
                let errors = diagnostics.iter().filter(|it| it.is_error()).count();
                unknown.push((instance.clone(), errors));
            }
            let describe = |it: Diagnostic| it.in_module(scope.module()).for_address(&instance);
            self.report.extend(diagnostics.into_iter().map(describe));
            configured.push(((id, item.key), Arc::new(instance)));
        }
        for (instance, errors) in unknown {
            self.unknown_providers.insert(instance.clone(), id);
            if errors > 0 {
                self.note_obstacle(&instance, None, errors);
            }
        }
        self.providers.extend(configured);
        self.plan.provider_configs.extend(configs);
        if let (ProviderBody::Written(template), Mode::Plan | Mode::Destroy) =
            (&node.body, self.mode)
        {
            let names = self.graph.data_members(site.module, template);
            (self.plan.provider_data_arguments).insert(node.address.clone(), names);
        }
    }

    fn provider_items(
        &self,
        node: &ProviderNode<'_>,
        scope: &InstanceScope<'_>,
    ) -> Result<Vec<Item>, Diagnostic> {
        let repetition = repetition(node);
        match expand(&repetition, scope)? {
            _ if self.mode == Mode::Validate => Ok(vec![Item::default()]),
            items => items.ok_or_else(|| unknown_error(&repetition)),
        }
    }

    fn configure(
        &self,
        node: &ProviderNode<'_>,
        instance: &ProviderInstance,
        scope: &InstanceScope<'_>,
        configs: &mut BTreeMap<ProviderInstance, Value>,
    ) -> Diagnostics {
        let (marked, template) = match &node.body {
            ProviderBody::Written(template) => match template.evaluate(scope, Storage::Transient) {
                Ok(config) => (config, Some(template)),
                Err(errors) => return errors,
            },
            ProviderBody::Empty(..) if self.mode == Mode::Validate => return Vec::new(),
            ProviderBody::Empty(..) if node.block.is_none() && node.address.alias.is_some() => {
                let error = Diagnostic::error(format!("`{instance}` is not configured"));
                return vec![error.with_detail("Add a `provider` block with this alias.")];
            }
            ProviderBody::Empty(config, missing) if missing.is_empty() => (config.clone(), None),
            ProviderBody::Empty(_, missing) => {
                let provider = node.address.provider.short();
                let hint = format!("Add a `provider` block that sets: {}.", missing.join(", "));
                let summary = format!("provider {provider} requires a configuration");
                return vec![Diagnostic::error(summary).with_detail(hint)];
            }
        };
        configs.insert(instance.clone(), marked.clone());
        let (providers, config) = (self.graph.catalog.providers, marked.unmark_deep().0);
        let located = |response: Response<()>| {
            translate(
                response.value.is_none(),
                response.diagnostics,
                template,
                || marked.clone(),
            )
        };
        let mut diagnostics = located(providers.validate_provider(&node.address.provider, &config));
        if self.mode != Mode::Validate && !diagnostics.iter().any(Diagnostic::is_error) {
            diagnostics.extend(located(providers.configure(instance, &config)));
        }
        diagnostics
    }

    /// Returns the provider instance that manages an instance of `resource`. `scope` is the
    /// evaluation scope of that resource instance.
    pub(super) fn select_provider(
        &self,
        resource: &ResourceNode<'_>,
        scope: &InstanceScope<'_>,
    ) -> Result<Arc<ProviderInstance>, Diagnostic> {
        let own_key = (resource.block.provider.as_ref()).and_then(|it| it.key.as_ref());
        let (key, span) = match (own_key, resource.passed_key) {
            _ if self.mode == Mode::Validate => (InstanceKey::None, &resource.block.span),
            (Some(expr), _) => (
                provider_key(evaluate(expr, scope)?, expr.span())?,
                expr.span(),
            ),
            (None, Some((expr, module))) => {
                let mut scope = *scope;
                while scope.site.module != module {
                    scope = scope.caller();
                }
                let value = evaluate(expr, &scope.caller())?;
                (provider_key(value, expr.span())?, expr.span())
            }
            (None, None) => (InstanceKey::None, &resource.block.span),
        };
        let found = self.providers.get(&(resource.provider, key.clone()));
        found.cloned().ok_or_else(|| {
            let name = match &self.graph.nodes[resource.provider].kind {
                NodeKind::Provider(provider) => provider.address.to_string(),
                _ => resource.block.local_provider().to_string(),
            };
            Diagnostic::error(format!("`{name}{key}` is not configured")).at(span)
        })
    }
}

pub(super) fn repetition(node: &ProviderNode<'_>) -> Repetition {
    let for_each = node.block.and_then(|block| block.for_each.clone());
    for_each.map_or(Repetition::Single, Repetition::ForEach)
}

fn provider_key(value: Value, span: &Span) -> Result<InstanceKey, Diagnostic> {
    let key = convert(&value, &Type::String).ok();
    let key = key.as_ref().filter(|key| !key.contains_marks());
    let text = key.and_then(Value::as_str).ok_or_else(|| {
        Diagnostic::error(
            "the instance key of a provider must be a non-sensitive string \
             that is known during the plan",
        )
        .at(span)
    })?;
    Ok(InstanceKey::String(text.into()))
}
