//! Compiles the providers of a root template.
//!
//! Resource types come from the providers, and a provider's configuration may refer to resources.
//! Such a template needs a preliminary pass, which loads the plugins and resolves the types. The
//! problems of that pass are discarded, because the real pass finds them again.

use anneal_definition::problem::Collector;
use anneal_definition::{Delegated, Input};

use super::TemplateResources;
use super::condition::Conditions;
use super::fold::Scope;
use super::nested::Deployed;
use super::provider::{Providers, may_read_resources, providers};
use super::resource::{ResourceCompiler, StackContext};
use crate::environment::Environment;
use crate::head::Sections;
use crate::literal::Reporter;
use crate::tree::NodeRef;

/// A root template whose parameters and conditions are resolved.
pub(super) struct RootTemplate<'a> {
    pub(super) input: &'a Input<'a>,
    pub(super) sections: &'a Sections<'a>,
    pub(super) environment: &'a Environment,
    pub(super) scope: Scope<'a>,
    pub(super) conditions: &'a Conditions,
}

impl RootTemplate<'_> {
    pub(super) fn providers(&self, reporter: Reporter<'_>) -> Providers {
        if !may_read_resources(self.sections.providers, self.environment) {
            return self.providers_in(self.scope, reporter);
        }
        let collector = &mut Collector::new(0);
        let source = collector.source(self.input.template.name);
        let preliminary = self.providers_in(self.scope, Reporter { collector, source });
        let context = StackContext {
            environment: self.environment,
            catalog: self.input.catalog,
            providers: &preliminary,
            previous: self.input.previous,
            inspection: None,
            deployed: Deployed {
                groups: None,
                former_names: None,
            },
        };
        let mut compiler = ResourceCompiler::new(collector, source, context, self.conditions);
        let entries = self.sections.resources.and_then(NodeRef::entries);
        let entries = entries.into_iter().flatten();
        let outlines = Vec::from_iter(entries.map(|it| compiler.outline(it, self.scope)));
        let resources = TemplateResources::new(&outlines);
        let scope = Scope {
            neighbours: &resources,
            ..self.scope
        };
        let mut providers = self.providers_in(scope, reporter);
        providers.may_read_resources = true;
        providers
    }

    fn providers_in(&self, scope: Scope<'_>, reporter: Reporter<'_>) -> Providers {
        let input = self.input;
        let delegated = input.delegated.cloned();
        providers(
            self.sections.providers,
            self.environment,
            scope,
            self.conditions,
            input.catalog,
            delegated.or_else(|| Delegated::from_parameters(input.previous?)),
            reporter,
        )
    }
}
