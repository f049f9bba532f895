//! Compiles preconditions, postconditions and validations that depend on managed resources, or that
//! the plan cannot decide, for example because they call `timestamp`.
//!
//! Such conditions are checked during the apply by generated resources, which fail if a condition
//! is false. The plan has already checked all other conditions.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::LazyLock;

use anneal_definition::order::dependency_names;
use anneal_definition::{CompiledResource, Definition, Fragment, Meta};
use anneal_tf_modules::Condition;
use anneal_tf_modules::address::{
    InstanceAddress, InstanceKey, ModuleInstance, ModulePath, ProviderAddress,
    ProviderConfigAddress, ResourceAddress, ResourceMode,
};
use anneal_tf_plan::{CheckStatus, ProviderInstance};
use anneal_tf_value::{Type, Value};

use super::Compiler;
use super::dependencies::BARRIER;
use super::instances::Instance;
use super::resource::Members;
use crate::encode::encode;
use crate::operation::Obstacle;
use crate::symbolic::Site;
use crate::term::Term;

const TYPE_NAME: &str = "terraform_condition";

/// Name suffixes of the generated resources that check conditions. For example,
/// `aws_vpc.main:precondition` checks the preconditions of `aws_vpc.main`.
const PRECONDITION: &str = ":precondition";
pub(super) const POSTCONDITION: &str = ":postcondition";
const VALIDATION: &str = ":validation";

static BUILTIN: LazyLock<ProviderInstance> = LazyLock::new(|| ProviderInstance {
    config: ProviderConfigAddress {
        module: ModulePath::root(),
        provider: ProviderAddress::builtin(),
        alias: None,
    },
    key: InstanceKey::None,
});

/// Returns the provider of the helper resources that the compiler generates.
pub fn condition_provider() -> &'static ProviderInstance {
    &BUILTIN
}

/// Returns whether `name` belongs to a helper resource that the compiler generated, such as
/// `a.b:precondition`. A helper has no Terraform address, and manages no real object.
pub fn is_auxiliary(name: &str) -> bool {
    owner(name).is_some()
}

/// Strips the suffix from the name of a compiler-generated resource: `a.b:precondition` yields
/// `a.b`. Returns `None` for the name of an ordinary resource.
pub(super) fn owner(name: &str) -> Option<&str> {
    [PRECONDITION, POSTCONDITION, VALIDATION, BARRIER]
        .into_iter()
        .find_map(|suffix| name.strip_suffix(suffix))
}

impl<'a> Compiler<'a> {
    /// Returns the auxiliary resources that check an instance's preconditions and postconditions,
    /// and makes `definition` depend on the precondition check.
    pub(super) fn instance_conditions(
        &mut self,
        site: &Site<'a>,
        instance: &Instance<'a>,
        definition: &mut Definition,
    ) -> Result<Vec<CompiledResource>, Obstacle> {
        let (name, lifecycle) = (&instance.name, &instance.block.lifecycle);
        let label = instance.address.resource.to_string();
        let checks = self.checks(site, &label, &lifecycle.preconditions)?;
        let before = self.auxiliary(format!("{name}{PRECONDITION}"), checks)?;
        definition
            .depends_on
            .extend(before.iter().map(|it| it.name.clone()));
        let site = site.bind("self", instance.term.clone());
        let checks = self.checks(&site, &label, &lifecycle.postconditions)?;
        let after = self.auxiliary(format!("{name}{POSTCONDITION}"), checks)?;
        Ok(before.into_iter().chain(after).collect())
    }

    /// Generates helper resources that check variable `validation` blocks and output preconditions
    /// during the apply. Adds the helpers to `resources`.
    pub(super) fn module_conditions(
        &mut self,
        instances: &[Instance<'a>],
        resources: &mut BTreeMap<String, CompiledResource>,
    ) -> Result<(), Obstacle> {
        let calls = self.plan.module_keys.iter();
        let children = calls.flat_map(|((parent, call), keys)| {
            keys.iter()
                .map(|key| parent.child(call.clone(), key.clone()))
        });
        for module in children.chain([ModuleInstance::root()]) {
            let site = self.symbolic.site(&module)?;
            let (declared, parent) = (site.declarations(), module.parent());
            let variables = declared
                .variables
                .values()
                .map(|it| ("var", &it.name, &it.validations, VALIDATION, Some(&module)));
            let outputs = declared.outputs.values().map(|it| {
                (
                    "output",
                    &it.name,
                    &it.preconditions,
                    PRECONDITION,
                    parent.as_ref(),
                )
            });
            for (kind, name, conditions, suffix, users) in
                variables.chain(outputs).filter(|it| !it.2.is_empty())
            {
                let label = ResourceAddress::new(ResourceMode::Managed, kind, name.clone());
                let name = label
                    .instance(&module, InstanceKey::None)
                    .to_resource_name()
                    + suffix;
                let checks = match self.checks(&site, &label.to_string(), conditions) {
                    // The condition needs values that are not planned yet. A later plan adds the
                    // check.
                    Err(Obstacle::Deferred(_)) => continue,
                    checks => checks?,
                };
                let Some(check) = self.auxiliary(name, checks)? else {
                    continue;
                };
                let exists = |name: &str| {
                    resources.contains_key(name) || self.plan.omitted.marks(name).is_some()
                };
                if needed_names(&check).all(exists) {
                    let inside = |it: &&Instance<'a>| {
                        users.is_some_and(|users| it.address.module.starts_with(users))
                    };
                    self.guard(&check, instances.iter().filter(inside), resources);
                    resources.insert(check.name.clone(), check);
                }
            }
        }
        Ok(())
    }

    /// Makes the instances in `candidates` wait for `check`, a generated resource that validates a
    /// value, if they may use that value.
    ///
    /// An instance is assumed to use the value if it already depends on every block that `check`
    /// reads. Those blocks run before the instance anyway, so the new dependency cannot form a
    /// cycle.
    fn guard<'i>(
        &self,
        check: &CompiledResource,
        candidates: impl Iterator<Item = &'i Instance<'a>>,
        resources: &mut BTreeMap<String, CompiledResource>,
    ) where
        'a: 'i,
    {
        let read: BTreeSet<_> = needed_names(check)
            .filter_map(|name| self.dependencies.block_of(name))
            .collect();
        for instance in candidates {
            let needed = self
                .plan
                .dependencies
                .get(&instance.address.config_resource());
            if needed.is_some_and(|needed| read.iter().all(|block| needed.contains(*block)))
                && let Some(definition) = resources
                    .get_mut(&*instance.name)
                    .and_then(|it| it.definition.as_mut())
            {
                definition.depends_on.push(check.name.clone());
            }
        }
    }

    /// Compiles the `conditions` that must be checked during the apply. Each becomes an expression
    /// that evaluates to an object with the attributes `passed` and `message`.
    pub(super) fn checks(
        &self,
        site: &Site<'a>,
        label: &str,
        conditions: &[Condition],
    ) -> Result<Vec<Term>, Obstacle> {
        let evaluate = |expr| self.symbolic.run(|| self.symbolic.evaluate(site, expr));
        let mut checks = Vec::new();
        for condition in conditions {
            let passed = evaluate(&condition.condition)?.convert(&Type::Bool.into());
            let is_constant = passed.known().is_some() || passed.is_failure();
            if passed.known().and_then(Value::as_bool) == Some(true)
                || (is_constant && !self.is_undecided(label))
            {
                continue;
            }
            let message = evaluate(&condition.error_message)?.convert(&Type::String.into());
            // Compile the message as `passed ? "" : message`. The `error_message` expression may be
            // invalid when the condition is true, and that must not fail the check.
            let message = Term::conditional(passed.clone(), Value::string("").into(), message);
            let check =
                Term::object([("passed".into(), passed), ("message".into(), message)].into());
            match encode(&check, &mut BTreeSet::new()) {
                Err(Obstacle::Transient(_)) if !self.is_undecided(label) => {}
                encoded => checks.push(encoded.map(|_| check)?),
            }
        }
        Ok(checks)
    }

    /// Returns whether the plan has a check with an unknown result for the block named `label`.
    /// Addresses are matched by suffix, so blocks of the same name in other modules also count.
    fn is_undecided(&self, label: &str) -> bool {
        let mut results = self.plan.checks.iter();
        results.any(|it| it.address.ends_with(label) && it.status() == CheckStatus::Unknown)
    }

    fn auxiliary(
        &mut self,
        name: String,
        checks: Vec<Term>,
    ) -> Result<Option<CompiledResource>, Obstacle> {
        (!checks.is_empty())
            .then(|| self.condition(name, checks, Vec::new()))
            .transpose()
    }

    /// Adds the barriers that the compiled resources depend on. A barrier is a
    /// no-op resource that waits for all instances of a block. It is built as a condition resource
    /// with an empty list of checks.
    pub(super) fn barriers(
        &mut self,
        resources: &mut BTreeMap<String, CompiledResource>,
    ) -> Result<(), Obstacle> {
        let mut barriers = std::mem::take(&mut self.dependencies.barriers);
        let needed = resources.values().flat_map(needed_names);
        for (name, members) in Vec::from_iter(needed.filter_map(|name| barriers.remove_entry(name)))
        {
            resources.insert(name.clone(), self.condition(name, Vec::new(), members)?);
        }
        Ok(())
    }

    /// Postconditions of a resource `X` are checked by a generated resource, `X:postcondition`.
    /// Adds that resource to the `depends_on` of everything that depends on `X`. Also sorts and
    /// deduplicates every `depends_on` list.
    pub(super) fn await_postconditions(&self, resources: &mut BTreeMap<String, CompiledResource>) {
        let checked = resources
            .keys()
            .filter_map(|name| name.strip_suffix(POSTCONDITION));
        let checked: BTreeSet<String> = checked.map(str::to_owned).collect();
        // An interior is skipped only if each of its instances with postconditions has a check.
        let (config, omitted) = (self.context.config, &self.plan.omitted);
        let omitted_blocks = BTreeSet::from_iter(omitted.blocks.iter().filter(|block| {
            (config.resource(block)).is_some_and(|block| !block.lifecycle.postconditions.is_empty())
        }));
        let is_omitted_and_checked = |name: &str| {
            !omitted_blocks.is_empty()
                && !is_auxiliary(name)
                && InstanceAddress::from_resource_name(name).is_some_and(|address| {
                    omitted.has_part_of(&address.module, &address.resource)
                        && omitted_blocks.contains(&address.config_resource())
                })
        };
        for resource in resources.values_mut() {
            let needed = needed_names(resource);
            let needed =
                needed.filter(|name| checked.contains(*name) || is_omitted_and_checked(name));
            let checks = needed.map(|name| format!("{name}{POSTCONDITION}"));
            let checks: Vec<_> = checks.filter(|name| *name != resource.name).collect();
            if let Some(definition) = &mut resource.definition {
                definition.depends_on.extend(checks);
                definition.depends_on.sort_unstable();
                definition.depends_on.dedup();
            }
        }
    }

    fn condition(
        &mut self,
        name: String,
        checks: Vec<Term>,
        depends_on: Vec<String>,
    ) -> Result<CompiledResource, Obstacle> {
        let members = [("checks".into(), Term::tuple(checks))].into();
        let meta = Meta {
            stateful: Some(false),
            ..self.meta.clone()
        };
        let definition =
            self.definition(TYPE_NAME.into(), &BUILTIN, members, Members::new(), meta)?;
        Ok(CompiledResource {
            name,
            fragment: Fragment::default(),
            definition: Some(Definition {
                depends_on,
                ..definition
            }),
        })
    }
}

fn needed_names(resource: &CompiledResource) -> impl Iterator<Item = &str> {
    resource.definition.iter().flat_map(dependency_names)
}
