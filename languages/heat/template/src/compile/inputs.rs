//! Reads the environments of a root template, and resolves its parameters.

use anneal_definition::problem::Collector;
use anneal_definition::{Input, Position, budget};

use crate::environment::Environment;
use crate::head::Sections;
use crate::literal::Reporter;
use crate::parameter::{self, Parameters, SuppliedValue};
use crate::source::{is_blank, read};

/// Merges the environments and the explicit parameter values. Returns `None` if an environment
/// cannot be parsed, because follow-up errors about missing values would hide the cause.
pub(super) fn environment(input: &Input<'_>, collector: &mut Collector) -> Option<Environment> {
    let mut environment = Environment::default();
    let mut unreadable = false;
    for text in input.environments {
        let source = collector.source(text.name);
        if is_blank(text.text) {
            let message = "the environment is empty and has no effect";
            collector.warning(source, Position::default(), String::new(), message);
            continue;
        }
        match read(text.text, source, input.limits, collector) {
            Some(tree) => {
                budget::retain(tree.root().footprint()).ok()?;
                environment.merge(tree.root(), &mut Reporter { collector, source });
            }
            None => unreadable = true,
        }
    }
    let source = collector.generated_source("parameters");
    for (name, value) in input.parameters {
        environment.parameters.insert(
            name.clone(),
            SuppliedValue {
                value: value.clone(),
                source,
                position: None,
                misread: Vec::new(),
            },
        );
    }
    (!unreadable).then_some(environment)
}

pub(super) fn add_parameters(
    parameters: &mut Parameters,
    sections: &Sections<'_>,
    environment: &mut Environment,
    input: &Input<'_>,
    reporter: &mut Reporter<'_>,
) {
    let declared = sections
        .parameters
        .map(|section| parameter::declarations(section, reporter))
        .unwrap_or_default();
    if let Some(groups) = sections.parameter_groups {
        parameter::check_groups(groups, &declared, reporter);
    }
    let (source, collector) = (reporter.source, &mut *reporter.collector);
    environment.remove_undeclared(&declared, collector);
    environment.merge_values(&declared, collector);
    // Fill a hidden parameter from a secret only if the parameter has no other value or default.
    // Otherwise, adding a secret would change an existing stack the next time the cluster
    // recompiles the stack, for example to scale a group.
    for declaration in declared
        .iter()
        .filter(|it| it.hidden && it.default.is_none())
    {
        let name = &declaration.name;
        if !environment.defaults.contains_key(name)
            && let Some(secret) = input.catalog.secret_parameter(name)
        {
            let supplied = SuppliedValue {
                value: secret.into(),
                source,
                position: None,
                misread: Vec::new(),
            };
            environment
                .parameters
                .entry(name.clone())
                .or_insert(supplied);
        }
    }
    parameter::resolve_into(
        parameters,
        &declared,
        &environment.parameters,
        &environment.defaults,
        input.previous,
        source,
        collector,
    );
}
