//! Resolves the type name of a resource to its implementation.

use std::sync::Arc;

use anneal_definition::ProblemCode;

use super::{INSTANCE_GROUP, ResolvedType, ResourceCompiler, ResourceKind, defined};
use crate::compile::fold::Scope;
use crate::compile::nested::{CompositeKind, include_cycle};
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
        if let (true, Some(known)) = (registry.is_empty(), self.types.get(type_name)) {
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
        if let Some(schema) = self.context.catalog.resource_type(&resolved) {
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
        if resolved == INSTANCE_GROUP {
            return report(format!(
                "{resolved} requires AWS::AutoScaling::LaunchConfiguration, which is not \
                 supported; use OS::Heat::AutoScalingGroup, which defines its members inline"
            ));
        }
        if is_template_file(&resolved) {
            let defaults = &self.context.environment.defaults;
            return match self
                .templates
                .load(&resolved, defaults, scope, self.collector)
            {
                Ok(Some(loaded)) => {
                    let facade = self.context.catalog.resource_type(type_name);
                    match facade.and_then(|facade| loaded.check_facade(type_name, facade)) {
                        Some(message) => {
                            let (source, position) = (self.source, node.position());
                            self.collector.error(source, position, path(), message);
                            ResourceKind::Invalid
                        }
                        None => ResourceKind::Composite(CompositeKind::Template(loaded)),
                    }
                }
                Ok(None) => ResourceKind::Invalid,
                Err(message) => {
                    self.collector
                        .error(self.source, node.position(), path(), message);
                    ResourceKind::Invalid
                }
            };
        }
        // An alias to a template is ignored inside that template, so that the template can wrap the
        // type it overrides.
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
                "unknown resource type {resolved:?}, to which the environment maps {type_name:?}"
            )
        };
        if provider_of(&resolved).is_some() && self.context.providers.has_problem() {
            // The type may belong to a provider whose error has already been reported.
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
