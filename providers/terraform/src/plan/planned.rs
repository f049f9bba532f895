//! Whether a plan is one that a provider may make: it keeps to the configuration, and decides only what that leaves open.

use anneal_provider::PropertyPath;

use super::fault::Faults;
use crate::schema::{Attribute, AttributeKind, Block, Members, NestedBlock, Nesting};
use crate::value::Value;

/// All that is wrong with a plan. That of a provider which was written before values had types may have such faults, and is
/// good all the same.
pub fn plan_faults(block: &Block, prior: &Value, config: &Value, planned: &Value) -> Vec<String> {
    let mut faults = Faults::of(block);
    let at = PropertyPath::default();
    match (config.is_null(), planned.is_null()) {
        (true, true) => {}
        (true, false) => faults.say(&at, "something is planned where nothing is wanted"),
        (false, true) => faults.say(&at, "nothing is planned where something is wanted"),
        (false, false) => faults.members(
            &at,
            block.into(),
            Step {
                prior,
                config,
                planned,
            },
        ),
    }
    faults.found
}

/// One place in what was, what is wanted, and what is planned.
#[derive(Clone, Copy)]
struct Step<'v> {
    prior: &'v Value,
    config: &'v Value,
    planned: &'v Value,
}

impl<'v> Step<'v> {
    fn part(self, name: &str) -> Self {
        Self {
            prior: self.prior.part(name),
            config: self.config.part(name),
            planned: self.planned.part(name),
        }
    }

    fn item(self, position: usize) -> Self {
        let item = |value: &'v Value| value.items().get(position).unwrap_or(&Value::Null);
        Self {
            prior: item(self.prior),
            config: item(self.config),
            planned: item(self.planned),
        }
    }
}

impl Faults<'_> {
    fn members(&mut self, at: &PropertyPath, of: Members<'_>, step: Step<'_>) {
        for (name, schema) in of.attributes {
            self.attribute(&at.name(name), schema, step.part(name));
        }
        for (name, nested) in of.blocks {
            self.blocks(&at.name(name), nested, step.part(name));
        }
    }

    fn attribute(&mut self, at: &PropertyPath, schema: &Attribute, step: Step<'_>) {
        let Step {
            prior,
            config,
            planned,
        } = step;
        let as_wanted = planned.is_same(config);
        let means_the_same = planned.is_same(prior) && !prior.is_null() && !config.is_null();
        let left_open = schema.computed && (config.is_null() || schema.is_read_only());
        if schema.write_only {
            if !planned.is_null() {
                self.say(at, "it is planned, and only a configuration may hold it");
            }
            return;
        }
        if as_wanted || means_the_same || left_open || config.is_unknown() {
            return;
        }
        match &schema.kind {
            AttributeKind::Nested {
                nesting,
                attributes,
            } if !config.is_null() => {
                self.objects(at, *nesting, attributes.into(), step);
            }
            _ => self.not_as_wanted(at, step),
        }
    }

    fn not_as_wanted(&mut self, at: &PropertyPath, step: Step<'_>) {
        let (planned, config) = (self.shown(at, step.planned), self.shown(at, step.config));
        self.say(
            at,
            &format!("{planned} is planned where {config} is wanted"),
        );
    }

    /// Objects in an attribute, whose configuration is known and not null.
    fn objects(&mut self, at: &PropertyPath, nesting: Nesting, of: Members<'_>, step: Step<'_>) {
        if step.planned.is_null() || step.planned.is_unknown() {
            return self.not_as_wanted(at, step);
        }
        match nesting {
            Nesting::List => self.list(at, of, step),
            Nesting::Map => self.map(at, of, step),
            Nesting::Set => {
                self.count(at, step);
            }
            Nesting::Invalid | Nesting::Single | Nesting::Group => self.members(at, of, step),
        }
    }

    fn blocks(&mut self, at: &PropertyPath, nested: &NestedBlock, step: Step<'_>) {
        let Step {
            config, planned, ..
        } = step;
        if planned.is_same(config) {
            return;
        }
        if config.is_unknown() || planned.is_unknown() {
            return self.not_as_wanted(at, step);
        }
        let one = matches!(nested.nesting, Nesting::Single | Nesting::Invalid);
        match (config.is_null(), planned.is_null()) {
            (_, true) => return self.not_as_wanted(at, step),
            (true, false) if one => return self.not_as_wanted(at, step),
            _ => {}
        }
        let of = Members::from(&nested.block);
        match nested.nesting {
            Nesting::List => self.list(at, of, step),
            Nesting::Map => self.map(at, of, step),
            // Which item came from which can't be told, so the provider is trusted.
            Nesting::Set => {
                if planned.items().iter().any(Value::is_unknown) {
                    self.say(at, "one of it is planned of which nothing is known");
                }
            }
            Nesting::Invalid | Nesting::Single | Nesting::Group => self.members(at, of, step),
        }
    }

    fn count(&mut self, at: &PropertyPath, step: Step<'_>) -> bool {
        let (planned, wanted) = (step.planned.items().len(), step.config.items().len());
        if planned != wanted {
            self.say(
                at,
                &format!("{planned} are planned where {wanted} are wanted"),
            );
        }
        planned == wanted
    }

    fn list(&mut self, at: &PropertyPath, of: Members<'_>, step: Step<'_>) {
        if !self.count(at, step) {
            return;
        }
        for position in 0..step.planned.items().len() {
            self.item(&at.index(position), of, step.item(position));
        }
    }

    fn map(&mut self, at: &PropertyPath, of: Members<'_>, step: Step<'_>) {
        let (planned, wanted) = (step.planned.entries(), step.config.entries());
        for name in planned.keys().filter(|name| !wanted.contains_key(*name)) {
            self.say(&at.name(name), "it is planned, and nobody wants it");
        }
        for name in wanted.keys() {
            self.item(&at.name(name), of, step.part(name));
        }
    }

    fn item(&mut self, at: &PropertyPath, of: Members<'_>, step: Step<'_>) {
        let Step {
            config, planned, ..
        } = step;
        if config.is_unknown() || planned.is_same(config) {
            return;
        }
        if config.is_null() || planned.is_null() || planned.is_unknown() {
            return self.not_as_wanted(at, step);
        }
        self.members(at, of, step);
    }
}

#[cfg(test)]
mod tests;
