//! Checks that a provider's plan is valid: the plan must match the configuration, and may choose
//! only the values that the configuration leaves unset.

use anneal_provider_core::PropertyPath;

use super::fault::Violations;
use crate::schema::{Attribute, AttributeKind, Block, Members, NestedBlock, Nesting};
use crate::value::{Value, ValueExt as _, null};

/// Returns every way in which `planned` violates the configuration. Callers should tolerate
/// violations from legacy SDK providers.
pub fn plan_faults(block: &Block, prior: &Value, config: &Value, planned: &Value) -> Vec<String> {
    check(Violations::new(block), block, prior, config, planned)
}

/// Like [`plan_faults`], but treats every value as a secret.
pub fn redacted_plan_faults(
    block: &Block,
    prior: &Value,
    config: &Value,
    planned: &Value,
) -> Vec<String> {
    check(Violations::redacted(), block, prior, config, planned)
}

fn check(
    mut faults: Violations<'_>,
    block: &Block,
    prior: &Value,
    config: &Value,
    planned: &Value,
) -> Vec<String> {
    let at = PropertyPath::default();
    match (config.is_null(), planned.is_null()) {
        (true, true) => {}
        (true, false) => faults.report(
            &at,
            "the provider planned a resource that is not in the configuration",
        ),
        (false, true) => faults.report(
            &at,
            "the provider's plan omits a resource that is in the configuration",
        ),
        (false, false) => faults.members(
            &at,
            block.into(),
            PlanValues {
                prior,
                config,
                planned,
            },
        ),
    }
    faults.found
}

/// The prior, configured and planned values at the same path.
#[derive(Clone, Copy)]
struct PlanValues<'v> {
    prior: &'v Value,
    config: &'v Value,
    planned: &'v Value,
}

impl<'v> PlanValues<'v> {
    fn part(self, name: &str) -> Self {
        Self {
            prior: self.prior.part(name),
            config: self.config.part(name),
            planned: self.planned.part(name),
        }
    }

    fn item(self, position: usize) -> Self {
        let item = |value: &'v Value| value.items().get(position).unwrap_or(null());
        Self {
            prior: item(self.prior),
            config: item(self.config),
            planned: item(self.planned),
        }
    }
}

impl Violations<'_> {
    fn members(&mut self, at: &PropertyPath, of: Members<'_>, step: PlanValues<'_>) {
        for (name, schema) in of.attributes {
            self.attribute(&at.name(name), schema, step.part(name));
        }
        for (name, nested) in of.blocks {
            self.blocks(&at.name(name), nested, step.part(name));
        }
    }

    fn attribute(&mut self, at: &PropertyPath, schema: &Attribute, step: PlanValues<'_>) {
        let PlanValues {
            prior,
            config,
            planned,
        } = step;
        let matches_config = planned.is_same(config);
        let keeps_prior = planned.is_same(prior) && !prior.is_null() && !config.is_null();
        let left_open = schema.computed && (config.is_null() || schema.is_read_only());
        if schema.write_only {
            if !planned.is_null() {
                self.report(
                    at,
                    "the provider planned a value for a write-only attribute, which must be null \
                     in a plan",
                );
            }
            return;
        }
        if matches_config || keeps_prior || left_open || config.is_unknown() {
            return;
        }
        match &schema.kind {
            AttributeKind::Nested {
                nesting,
                attributes,
            } if !config.is_null() => {
                self.objects(at, *nesting, attributes.into(), step);
            }
            _ => self.report_mismatch(at, step),
        }
    }

    fn report_mismatch(&mut self, at: &PropertyPath, step: PlanValues<'_>) {
        let (planned, config) = (
            self.format_value(at, step.planned),
            self.format_value(at, step.config),
        );
        self.report(
            at,
            &format!("the provider planned {planned}, but the configuration has {config}"),
        );
    }

    /// Checks the planned value of a nested attribute, which holds an object or a collection of
    /// objects. The configured value must be known and not null.
    fn objects(
        &mut self,
        at: &PropertyPath,
        nesting: Nesting,
        of: Members<'_>,
        step: PlanValues<'_>,
    ) {
        if step.planned.is_null() || step.planned.is_unknown() {
            return self.report_mismatch(at, step);
        }
        match nesting {
            Nesting::List => self.list(at, of, step),
            Nesting::Map => self.map(at, of, step),
            Nesting::Set => {
                self.count(at, step);
            }
            Nesting::Single | Nesting::Group => self.members(at, of, step),
        }
    }

    fn blocks(&mut self, at: &PropertyPath, nested: &NestedBlock, step: PlanValues<'_>) {
        let PlanValues {
            config, planned, ..
        } = step;
        if planned.is_same(config) {
            return;
        }
        if config.is_unknown() || planned.is_unknown() {
            return self.report_mismatch(at, step);
        }
        let one = nested.nesting == Nesting::Single;
        match (config.is_null(), planned.is_null()) {
            (_, true) => return self.report_mismatch(at, step),
            (true, false) if one => return self.report_mismatch(at, step),
            _ => {}
        }
        let of = Members::from(&nested.block);
        match nested.nesting {
            Nesting::List => self.list(at, of, step),
            Nesting::Map => self.map(at, of, step),
            // Set elements have no index or key, so a planned block cannot be matched to its
            // configured block. Only check that no planned block is unknown.
            Nesting::Set => {
                if planned.items().iter().any(Value::is_unknown) {
                    self.report(
                        at,
                        "the provider marked an entire block as unknown until apply",
                    );
                }
            }
            Nesting::Single | Nesting::Group => self.members(at, of, step),
        }
    }

    fn count(&mut self, at: &PropertyPath, step: PlanValues<'_>) -> bool {
        let (planned, wanted) = (step.planned.items().len(), step.config.items().len());
        if planned != wanted {
            self.report(
                at,
                &format!(
                    "the provider planned {planned} element(s), but the configuration has \
                     {wanted}"
                ),
            );
        }
        planned == wanted
    }

    fn list(&mut self, at: &PropertyPath, of: Members<'_>, step: PlanValues<'_>) {
        if !self.count(at, step) {
            return;
        }
        for position in 0..step.planned.items().len() {
            self.item(&at.index(position), of, step.item(position));
        }
    }

    fn map(&mut self, at: &PropertyPath, of: Members<'_>, step: PlanValues<'_>) {
        let (planned, wanted) = (step.planned.entries(), step.config.entries());
        for name in planned.keys().filter(|name| !wanted.contains_key(*name)) {
            self.report(
                &at.name(name),
                "the provider planned a map key that is not in the configuration",
            );
        }
        for name in wanted.keys() {
            self.item(&at.name(name), of, step.part(name));
        }
    }

    fn item(&mut self, at: &PropertyPath, of: Members<'_>, step: PlanValues<'_>) {
        let PlanValues {
            config, planned, ..
        } = step;
        if config.is_unknown() || planned.is_same(config) {
            return;
        }
        if config.is_null() || planned.is_null() || planned.is_unknown() {
            return self.report_mismatch(at, step);
        }
        self.members(at, of, step);
    }
}

#[cfg(test)]
mod tests;
