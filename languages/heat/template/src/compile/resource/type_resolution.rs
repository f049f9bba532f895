//! Resolves the type name of a resource to its implementation.

use std::sync::Arc;

use anneal_definition::{ProblemCode, ProblemMessage};

use super::{ResolvedType, ResourceCompiler, ResourceKind, defined};
use crate::compile::fold::Scope;
use crate::compile::nested::{CompositeKind, Group, LoadedTemplate, include_cycle};
use crate::compile::provider::provider_of;
use crate::environment::is_template_file;
use crate::files;
use crate::tree::NodeRef;

impl<'a, 'c> ResourceCompiler<'a, 'c> {
    /// Resolves a resource's type through the registry, the catalog and the supplied templates.
    pub(crate) fn resolve_type(
        &mut self,
        resource: &str,
        type_name: &str,
        node: NodeRef<'_>,
        scope: Scope<'_>,
    ) -> ResourceKind<'a> {
        let registry = &self.context.environment.registry;
        if let (true, Some(known)) = (registry.is_empty(), self.types.get(type_name))
            && Group::named(type_name).is_none()
        {
            return defined(known.clone());
        }
        let own = resource.strip_prefix(scope.level.path).unwrap_or(resource);
        let path = || format!("resources.{own}.type");
        let mut report = |message: String| {
            let position = node.position();
            self.collector.error(self.source, position, path(), message);
            ResourceKind::Invalid
        };
        let chain = scope.level.include_chain;
        let is_enclosing = |name: &str| {
            let path = files::resolve_path(scope.level.folder, name);
            chain.is_some_and(|chain| chain.includes(&path) || chain.includes(name))
        };
        let resolved = match registry.resolve_excluding(resource, type_name, is_enclosing) {
            Ok(resolved) => resolved,
            Err(message) => return report(message),
        };
        // Neutron used to be called Quantum. Accept the old type names, as Heat's default
        // environment does.
        let resolved = match resolved.strip_prefix("OS::Quantum::") {
            Some(name) if !is_template_file(name) => format!("OS::Neutron::{name}"),
            _ => resolved,
        };
        let (deployed, previous) = (self.context.deployed, self.context.previous);
        let is_expanded = Group::named(&resolved).is_some_and(Group::is_deployment)
            && deployed.expands_deployments(resource, previous);
        if !is_expanded && let Some(schema) = self.context.catalog.resource_type(&resolved) {
            let found: ResolvedType<'a> = match self.types.get(&resolved) {
                Some(known) => known.clone(),
                None => (Arc::from(resolved.as_str()), Some(schema)),
            };
            self.types.insert(resolved, found.clone());
            return defined(found);
        }
        if let Some(nest) = CompositeKind::named(&resolved) {
            return ResourceKind::Composite(nest);
        }
        if is_template_file(&resolved) {
            let defaults = &self.context.environment.defaults;
            return match self
                .templates
                .load(&resolved, defaults, scope, self.collector)
            {
                Ok(Some(loaded)) => {
                    let general = registry.resolve_excluding("", type_name, is_enclosing);
                    let overridden = general.ok().filter(|general| *general != resolved);
                    let facade = overridden.as_deref().unwrap_or(type_name);
                    let (source, position) = (self.source, node.position());
                    match self.check_facade(&loaded, type_name, facade, scope) {
                        // The environment overrides this resource's type with an incompatible
                        // template. Earlier releases accepted that, so only warn for an existing
                        // stack, which must still compile.
                        Some(message)
                            if overridden.is_some() && self.context.previous.is_some() =>
                        {
                            self.collector.warning(source, position, path(), message);
                        }
                        Some(message) => {
                            self.collector.error(source, position, path(), message);
                            return ResourceKind::Invalid;
                        }
                        None => {}
                    }
                    ResourceKind::Composite(CompositeKind::Template(loaded))
                }
                Ok(None) => ResourceKind::Invalid,
                Err(message) => {
                    self.collector
                        .error(self.source, node.position(), path(), message);
                    ResourceKind::Invalid
                }
            };
        }
        // Check whether an include cycle explains the unknown type. If the registry maps `My::Type`
        // to `a.yaml`, that mapping is ignored inside `a.yaml`, so that the template can wrap the
        // original type. If no original type exists, the template is trying to include itself.
        if let Ok(target) = registry.resolve(resource, type_name)
            && let Some((target, _)) = files::find(scope.files, scope.level.folder, &target)
            && let Some(cycle) = include_cycle(chain, target, scope.files)
        {
            let message = format!(
                "include cycle {cycle}: the resource registry maps {type_name:?} to an enclosing \
                 template; use another type here"
            );
            self.collector
                .error(self.source, node.position(), path(), message);
            return ResourceKind::Invalid;
        }
        let message = if resolved == type_name {
            format!("unknown resource type {type_name:?}")
        } else {
            format!(
                "unknown resource type {resolved:?} (mapped from {type_name:?} in \
                 `resource_registry`)"
            )
        };
        if provider_of(&resolved).is_some() && self.context.providers.has_problem() {
            // Do not report the type as unknown: it may belong to a provider whose declaration is
            // invalid, and that error has already been reported.
            return ResourceKind::Invalid;
        }
        let hosted = self.context.catalog.plugin_type_names();
        let message = message + &undeclared_provider_hint(&resolved, &hosted);
        let message = ProblemCode::UnknownResourceType
            .message(message)
            .with("name", &resolved);
        let known = self.context.catalog.type_names().chain(registry.names());
        let known = known.chain(hosted.iter().map(String::as_str));
        self.collector.unknown_word(
            self.source,
            node.position(),
            path(),
            message,
            &resolved,
            known,
        );
        ResourceKind::Invalid
    }

    /// Checks that `template` can replace `facade`, and returns a problem if a needed property or
    /// attribute is missing.
    ///
    /// Used when the `resource_registry` maps `type_name` to `template`. `facade` is the resource
    /// type or template that `type_name` would resolve to without that mapping.
    fn check_facade(
        &mut self,
        template: &LoadedTemplate,
        type_name: &str,
        facade: &str,
        scope: Scope<'_>,
    ) -> Option<ProblemMessage> {
        if let Some(schema) = self.context.catalog.resource_type(facade) {
            return template.check_facade(type_name, schema);
        }
        if facade == type_name || !is_template_file(facade) {
            return None;
        }
        let defaults = &self.context.environment.defaults;
        let facade = self.templates.load(facade, defaults, scope, self.collector);
        template.check_facade(type_name, &facade.ok()??.schema)
    }
}

/// Returns a hint to declare the provider if `type_name` looks like a Terraform type with an
/// undeclared provider. Otherwise returns an empty string.
fn undeclared_provider_hint(type_name: &str, hosted: &[String]) -> String {
    let provider = provider_of(type_name);
    let begins = |known: &String| provider_of(known) == provider;
    match provider {
        Some(name) if !hosted.iter().any(begins) => format!(
            ": declare the Terraform provider first, for example `providers: {{ {name}: {{ source: hashicorp/{name} }} }}`"
        ),
        _ => String::new(),
    }
}
