//! Traces where each value in a configuration comes from, such as a constant or another resource's
//! attribute. Expressions are evaluated against the objects in an existing state.
//!
//! Unlike planning, tracing tolerates a configuration that is incomplete or differs from the state.
//! If a variable or object is missing, only the arguments that use it fail.

mod origin;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use anneal_definition::budget;
use anneal_tf_modules::address::{
    AbsResource, InstanceAddress, InstanceKey, ModuleInstance, ResourceMode,
};
use anneal_tf_modules::{InputValues, ModuleCall, ProviderConfig, Repetition, Variable};
use anneal_tf_plan::{Context, PlannedChanges};
use anneal_tf_syntax::Body;
use anneal_tf_value::schema::Block;
use anneal_tf_value::{Marks, Name, Type, Value, convert};

pub use self::origin::{Origin, Traced};
use crate::symbolic::{Effects, Site, Symbolic};
use crate::term::Term;

/// Maximum `count` to expand for a `module` block that has no objects in the state file. Such
/// modules only compute values like names and tags.
const MAX_MODULE_COUNT: usize = 10_000;

/// The arguments and nested blocks that a block sets, each with its value or the reason why the
/// value is unavailable. Null arguments are omitted.
pub type TracedArguments = BTreeMap<Name, Result<Traced, String>>;

/// A resource or data source instance of a state.
#[derive(Clone, Debug)]
pub struct ExistingObject {
    /// The object's attributes. An attribute that contains any secret is marked sensitive as a
    /// whole.
    pub value: Value,
    /// The name by which an [`Origin`] refers to the object. If `None`, the object cannot be
    /// referenced, and its attributes are treated as constants.
    pub name: Option<Arc<str>>,
}

/// Evaluates a configuration against existing objects, and reports where each value comes from,
/// such as a constant or another resource's attribute.
pub struct Tracer<'a> {
    context: Context<'a>,
    symbolic: Symbolic<'a>,
    /// The attribute values of each object that can be referenced, keyed by `ExistingObject::name`.
    objects: BTreeMap<Arc<str>, &'a Value>,
}

/// Builds a `Tracer` for the configuration, and passes it to `job`. References to resources and
/// data sources resolve to the values in `objects`.
pub fn trace<T>(
    context: Context<'_>,
    inputs: &InputValues,
    objects: &BTreeMap<InstanceAddress, ExistingObject>,
    job: impl FnOnce(&Tracer<'_>) -> T,
) -> T {
    let mut expansion = Expansion::new(context, inputs, objects);
    expansion.add_module(ModuleInstance::root());
    // Expand module calls until no more can be expanded. A call's `count` or `for_each` may use the
    // outputs of a module that must be expanded first.
    loop {
        let tracer = Tracer::new(context, &expansion.plan, objects);
        let mut expanded = Vec::new();
        expansion.open.retain(|(module, call)| {
            let keys = tracer.call_keys(module, call);
            keys.map(|keys| expanded.push((module.clone(), *call, keys)))
                .is_none()
        });
        if expanded.is_empty() {
            return job(&tracer);
        }
        drop(tracer);
        for (module, call, keys) in expanded {
            expansion.add_call(&module, call, keys);
        }
    }
}

impl<'a> Tracer<'a> {
    fn new(
        context: Context<'a>,
        plan: &'a PlannedChanges,
        existing: &'a BTreeMap<InstanceAddress, ExistingObject>,
    ) -> Self {
        let named = existing.values();
        let named = named.filter_map(|it| Some((it.name.clone()?, &it.value)));
        let objects: BTreeMap<_, _> = named.collect();
        let effects = Effects {
            planned: objects.clone(),
            ..Effects::default()
        };
        let terms = existing.iter().map(|(address, it)| (address, it.term()));
        Self {
            context,
            symbolic: Symbolic::new(context, plan, terms.collect(), effects),
            objects,
        }
    }

    /// Evaluates the arguments of the resource instance at `address`, and records where each value
    /// comes from. Returns `None` if the configuration does not declare the resource.
    pub fn resource(&self, address: &InstanceAddress, schema: &Block) -> Option<TracedArguments> {
        let block = self.context.config.resource(&address.config_resource())?;
        let site = self.symbolic.site(&address.module).ok()?;
        let site = site.instance(&address.key, block.repetition.expr());
        Some(self.arguments(&site, &block.body, schema))
    }

    /// Evaluates a `provider` block of the root module.
    pub fn provider(&self, block: &ProviderConfig, schema: &Block) -> Option<TracedArguments> {
        let site = self.symbolic.site(&ModuleInstance::root()).ok()?;
        Some(self.arguments(&site, &block.body, schema))
    }

    /// Returns `None` if the root module has no such output, or if its value is unavailable.
    pub fn output(&self, name: &Name) -> Option<Traced> {
        let site = self.symbolic.site(&ModuleInstance::root()).ok()?;
        let term = self.symbolic.run(|| self.symbolic.output(&site, name));
        self.traced(&term.ok()?).ok()
    }

    fn arguments(&self, site: &Site<'a>, body: &Body, schema: &Block) -> TracedArguments {
        budget::credit_resource();
        let members = || self.symbolic.body(site, body, schema, Marks::NONE);
        match self.symbolic.run(members) {
            Ok(members) => {
                let members = members.into_iter();
                let members = members.map(|(name, it)| (name, self.traced(&it)));
                members.chain(self.write_only(site, body, schema)).collect()
            }
            Err(_) => {
                let reason = "the block is invalid; see `anneal validate`";
                let names = member_names(body);
                names.map(|name| (name, Err(reason.to_owned()))).collect()
            }
        }
    }

    /// Returns an error entry for each write-only argument in `body`, because write-only values
    /// cannot be traced. Skips arguments that are known to be null.
    fn write_only(&self, site: &Site<'a>, body: &Body, schema: &Block) -> TracedArguments {
        let mut arguments = body.content(|_| None, &mut Vec::new()).attributes;
        arguments.retain(|argument| {
            let attribute = schema.attributes.get(argument.name.as_str());
            let value = || {
                self.symbolic
                    .run(|| self.symbolic.evaluate(site, &argument.expr))
            };
            attribute.is_some_and(|it| it.write_only)
                && !value().is_ok_and(|term| term.known().is_some_and(Value::is_null))
        });
        let unavailable = || Err("the argument is write-only".to_owned());
        let names = arguments.into_iter().map(|it| it.name.name);
        names.map(|name| (name, unavailable())).collect()
    }

    /// Computes the instance keys of a `module` block from its `count`, `for_each` or `enabled`
    /// argument. Returns `None` if that argument cannot be evaluated.
    fn call_keys(&self, module: &ModuleInstance, call: &ModuleCall) -> Option<Vec<InstanceKey>> {
        let (site, expr) = (self.symbolic.site(module).ok()?, call.repetition.expr()?);
        let term = self.symbolic.run(|| self.symbolic.evaluate(&site, expr));
        let value = self.value(&term.ok()?).ok()?;
        match call.repetition {
            Repetition::Count(_) => {
                let count = convert(&value, &Type::Number).ok()?;
                let count = count.as_number()?.to_usize()?;
                (count <= MAX_MODULE_COUNT)
                    .then(|| (0..count as u64).map(InstanceKey::Int).collect())
            }
            Repetition::ForEach(_) => {
                let key = |key: Value| Some(InstanceKey::String(key.as_str()?.into()));
                value.pairs().map(|pair| key(pair.0)).collect()
            }
            _ => {
                let is_enabled = convert(&value, &Type::Bool).ok()?.as_bool()?;
                Some(Vec::from_iter(is_enabled.then_some(InstanceKey::None)))
            }
        }
    }
}

impl ExistingObject {
    fn term(&self) -> Term {
        let Some(name) = &self.name else {
            return self.value.clone().into();
        };
        // Treat the attribute values as unknown, but remember which are not null. Modules often
        // write `var.x != null ? var.x : ...`. The result can be traced back to the attribute only
        // if that condition can be evaluated.
        let estimate = self.value.map_children(|_, attribute| {
            let unknown = if attribute.is_null() {
                Value::unknown(attribute.ty().clone())
            } else {
                Value::unknown_not_null(attribute.ty().clone())
            };
            unknown.with_marks(attribute.marks())
        });
        Term::resource(name.clone(), estimate)
    }
}

/// Returns the names of the arguments and nested block types of a body.
fn member_names(body: &Body) -> impl Iterator<Item = Name> {
    let labels = |name: &str| (name == "dynamic").then_some(1);
    let content = body.content(labels, &mut Vec::new());
    let blocks = content.blocks.into_iter().map(|block| {
        let is_dynamic = block.kind.as_str() == "dynamic";
        let label = block.labels.first().filter(|_| is_dynamic);
        label.unwrap_or(&block.kind).name.clone()
    });
    let arguments = content.attributes.into_iter();
    arguments.map(|it| it.name.name).chain(blocks)
}

/// Expands module and resource blocks into their instances, and records them in a minimal `Plan`,
/// which the evaluator requires.
///
/// Where possible, instance keys come from the existing objects, because those reflect the
/// configuration that was actually applied.
struct Expansion<'a> {
    context: Context<'a>,
    plan: PlannedChanges,
    /// The instance keys of each `module` block, as found in the addresses of the existing objects.
    /// Keyed by the calling module instance and the block's name.
    recorded: BTreeMap<(ModuleInstance, Name), BTreeSet<InstanceKey>>,
    /// The `module` blocks whose instance keys are not evaluated yet, as `(calling module, block)`
    /// pairs.
    open: Vec<(ModuleInstance, &'a ModuleCall)>,
}

impl<'a> Expansion<'a> {
    fn new(
        context: Context<'a>,
        inputs: &InputValues,
        objects: &BTreeMap<InstanceAddress, ExistingObject>,
    ) -> Self {
        let mut plan = PlannedChanges::default();
        for (name, variable) in &context.config.root().module.variables {
            let value = variable_value(variable, inputs).unwrap_or_else(Value::dynamic);
            (plan.variables).insert(name.clone(), value.with_marks(variable.marks()));
        }
        let mut recorded = BTreeMap::<_, BTreeSet<_>>::new();
        for address in objects.keys() {
            let keys = plan.resource_keys.entry(address.abs_resource());
            keys.or_default().push(address.key.clone());
            let mut parent = ModuleInstance::root();
            for step in address.module.steps() {
                let keys = recorded.entry((parent.clone(), step.name.clone()));
                keys.or_default().insert(step.key.clone());
                parent = parent.child(step.name.clone(), step.key.clone());
            }
        }
        Self {
            context,
            plan,
            recorded,
            open: Vec::new(),
        }
    }

    fn add_module(&mut self, module: ModuleInstance) {
        let node = self.context.config.module(&module.path());
        let (Some(node), Ok(())) = (node, budget::spend(1)) else {
            return;
        };
        for (address, block) in &node.module.resources {
            if block.repetition.expr().is_some() && address.mode != ResourceMode::Ephemeral {
                let resource = AbsResource {
                    module: module.clone(),
                    resource: address.clone(),
                };
                self.plan.resource_keys.entry(resource).or_default();
            }
        }
        for (name, call) in &node.module.module_calls {
            match self.recorded.remove(&(module.clone(), name.clone())) {
                _ if call.repetition.expr().is_none() => {
                    self.add_call(&module, call, vec![InstanceKey::None]);
                }
                Some(keys) => self.add_call(&module, call, Vec::from_iter(keys)),
                None => self.open.push((module.clone(), call)),
            }
        }
    }

    fn add_call(&mut self, module: &ModuleInstance, call: &ModuleCall, keys: Vec<InstanceKey>) {
        for key in &keys {
            self.add_module(module.child(call.name.clone(), key.clone()));
        }
        (self.plan.module_keys).insert((module.clone(), call.name.clone()), keys);
    }
}

fn variable_value(variable: &Variable, inputs: &InputValues) -> Option<Value> {
    match inputs.get(&variable.name) {
        Some(input) if variable.nullable || !input.value.is_null() => {
            variable.convert(&input.value).ok()
        }
        _ => variable.default.clone(),
    }
}
