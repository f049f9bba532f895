//! Compiles a plan into a stack: resource definitions, outputs, and stack-wide metadata (`Head`)
//! such as the language and the source files.

mod bare;
mod conditions;
mod credentials;
mod dependencies;
mod edits;
mod hashing;
mod instances;
mod interiors;
mod outputs;
mod providers;
mod provisioners;
mod resource;
mod secrecy;
mod settings;
mod store;
mod stored_provider;

use std::cell::OnceCell;
use std::collections::{BTreeMap, BTreeSet};

use anneal_definition::provider::{DESTROY_PROVISIONERS_KEY, DIRECTORY_KEY};
use anneal_definition::{
    Compiled, CompiledResource, FileContent, Head, Limits, Meta, Moved, ParameterValue,
    ParameterValues, body, budget, order,
};
use anneal_tf_modules::address::{ConfigResource, InstanceAddress, ProviderAddress};
use anneal_tf_plan::{Action, Context, Part, PlannedChanges, ProviderInstance};
use anneal_tf_syntax::Diagnostic;
use serde_json::{Value as Json, json};

pub use self::bare::compile_bare;
pub use self::conditions::{condition_provider, is_auxiliary};
use self::dependencies::{BARRIER, Dependencies};
pub use self::edits::{compile_import, constant_output, output_constant};
use self::instances::Instance;
pub use self::interiors::{CompiledInterior, input_digests};
use self::providers::ProviderConfigs;
pub use self::settings::ignored_pointers;
pub use self::stored_provider::compile_with_stored_provider;
use crate::data::to_plain;
use crate::late::LATE_KEY;
use crate::operation::Obstacle;
use crate::symbolic::{Effects, Symbolic};

/// Identifies a stack that was compiled from a Terraform configuration. Stored as `language` in the
/// stack-wide metadata (`Head`).
pub const LANGUAGE: &str = "opentofu-1.11";

/// The path under which the dependency lock file is stored with the stack's source files.
const LOCK_FILE: &str = ".terraform.lock.hcl";

/// The inputs of a compilation besides the configuration and its plan.
#[derive(Clone, Default)]
pub struct CompileOptions {
    /// The selected plugin of each provider, except the built-in provider.
    pub plugins: BTreeMap<ProviderAddress, Json>,
    /// The absolute directory in which plugins and provisioners run.
    pub directory: String,
    /// If set, the provider calls for every resource of the stack must run on this host.
    pub host: Option<String>,
    /// The text of the dependency lock file.
    pub lock_file: Option<String>,
    /// The result of `timestamp`, in seconds since the Unix epoch.
    pub time: i64,
    /// The secret from which `uuid` and `bcrypt` derive their random bytes.
    pub seed: [u8; 32],
    /// The names of the resources in the stack's current revision.
    pub declared: BTreeSet<String>,
    /// The provisioners that are stored with the current object of each resource, by name.
    pub applied_provisioners: BTreeMap<String, Vec<Json>>,
    /// The resource name and the `id` of each deposed object that its `id` identifies.
    pub deposed: Vec<(String, String)>,
    /// The names of the resources whose objects are tainted, unless a deletion is the reason.
    pub tainted: BTreeSet<String>,
    /// The name and the body of each output in the stack's current revision.
    pub outputs: Vec<(String, Vec<u8>)>,
    /// The providers of the instances that an incremental plan skipped. The stack must still
    /// include the hidden parameters that configure these providers.
    pub omitted_providers: BTreeSet<ProviderInstance>,
    /// The stored attributes of the other resources, by name, if the plan skipped any instances.
    pub stored_attributes: BTreeMap<String, serde_json::Map<String, Json>>,
    /// The stored parameters that configure the providers of the objects that the plan deletes.
    pub deleting_providers: ParameterValues,
}

/// The new declaration of a stack.
#[derive(Clone, Debug, PartialEq)]
pub struct Compilation {
    pub compiled: Compiled,
    /// The names of existing resources that carry over unchanged from the previous revision,
    /// because they are postponed to a later plan, or left out by `-target` or `-exclude`.
    pub retained: BTreeSet<String>,
    /// The blocks that are deferred to a later plan, each with the reason. Such a block was
    /// planned, but cannot be compiled until more values are known, or depends on another deferred
    /// block. The caller must remove the changes of these blocks from the plan.
    pub deferred: BTreeMap<ConfigResource, String>,
    /// The planned outputs that cannot be compiled until more values are known.
    pub deferred_outputs: BTreeSet<String>,
    /// Each interior that a later plan may skip, by its key. Includes those that this plan skipped.
    pub interiors: BTreeMap<Part, CompiledInterior>,
}

/// Compiles the part of a configuration that `plan` covers. The plan supplies the variables, the
/// instance keys and the results of data sources, and must not be a destroy plan.
///
/// A data source that depends on a managed resource always compiles to a stack resource, even if
/// its result is already known. This keeps the definitions of its dependents the same before and
/// after an apply.
///
/// If any value must be evaluated just before a provider call (see the `late` module), the result
/// has a null parameter named [`LATE_KEY`]. The caller must fill in that parameter.
///
/// # Errors
///
/// Returns an error if an ephemeral or write-only value cannot be left out, or if a limit is
/// exceeded.
pub fn compile(
    context: Context<'_>,
    plan: &PlannedChanges,
    options: &CompileOptions,
) -> Result<Compilation, Diagnostic> {
    budget::metered(&Limits::default(), || {
        let compiled = compile_stack(context, plan, options);
        budget::spend(0).map_err(|exhausted| Diagnostic::error(exhausted.to_string()))?;
        compiled
    })
}

/// Compiles a destroy plan to a stack without resources or outputs. The stack's parameters still
/// hold the current provider credentials, which are needed to delete the objects.
///
/// # Errors
///
/// Returns an error if a provider configuration cannot be stored.
pub fn compile_destroy(
    context: Context<'_>,
    plan: &PlannedChanges,
    options: &CompileOptions,
) -> Result<Compiled, Diagnostic> {
    budget::metered(&Limits::default(), || {
        Compiler::new(context, plan, options, &[], BTreeMap::new()).declaration()
    })
}

/// Compiles a refresh-only plan to a stack that has only outputs. `retained` names the resources
/// that stay in the stack with their stored definitions.
///
/// # Errors
///
/// Returns an error if an output cannot be stored.
pub fn compile_refresh(
    context: Context<'_>,
    plan: &PlannedChanges,
    options: &CompileOptions,
    retained: &BTreeSet<String>,
) -> Result<Compiled, Diagnostic> {
    budget::metered(&Limits::default(), || {
        let mut compiler = Compiler::new(context, plan, options, &[], BTreeMap::new());
        Ok(Compiled {
            outputs: compiler.refreshed_outputs(retained)?,
            ..compiler.declaration()?
        })
    })
}

fn compile_stack(
    context: Context<'_>,
    plan: &PlannedChanges,
    options: &CompileOptions,
) -> Result<Compilation, Diagnostic> {
    let (instances, terms) = instances::collect(context, plan, &options.declared)?;
    let mut compiler = Compiler::new(context, plan, options, &instances, terms);
    compiler.add_omitted()?;
    let mut resources = compiler.instances(&instances)?;
    compiler
        .module_conditions(&instances, &mut resources)
        .map_err(rejection)?;
    compiler.barriers(&mut resources).map_err(rejection)?;
    compiler.await_postconditions(&mut resources);
    let interiors = compiler.compiled_interiors(&instances, &resources);
    let moved = compiler.moved();
    let mut retained = compiler.retained();
    retained.retain(|name| !moved.contains_key(name));
    if !retained.is_empty() {
        // Resources that this plan does not cover keep their old definitions, including
        // `depends_on`. Those lists may name barriers: generated resources that wait for all
        // instances of a block. Keep every existing barrier, so that the names stay valid.
        retained.extend(
            options
                .declared
                .iter()
                .filter(|name| name.ends_with(BARRIER))
                .cloned(),
        );
    }
    retained.retain(|name| !resources.contains_key(name));
    let exists = |name: &str| resources.contains_key(name) || plan.omitted.marks(name).is_some();
    let (outputs, deferred_outputs) = compiler.outputs(&exists, &retained)?;
    let compiled = Compiled {
        resources: sorted(resources.into_values().collect())?,
        outputs,
        moved,
        ..compiler.declaration()?
    };
    Ok(Compilation {
        interiors,
        compiled,
        retained,
        deferred: compiler.deferred,
        deferred_outputs,
    })
}

struct Compiler<'a> {
    context: Context<'a>,
    plan: &'a PlannedChanges,
    options: &'a CompileOptions,
    symbolic: Symbolic<'a>,
    /// A second evaluator, created on first use, for provisioners that use ephemeral values. Such
    /// values must not be stored, so this evaluator replaces them with placeholders that are filled
    /// in during the apply.
    late: OnceCell<Symbolic<'a>>,
    dependencies: Dependencies<'a>,
    providers: ProviderConfigs<'a>,
    /// The settings that all resources share.
    meta: Meta,
    deferred: BTreeMap<ConfigResource, String>,
    /// The keys of the interiors in which a later plan, which knows more values, may find other marks.
    provisional_marks: BTreeSet<Part>,
}

impl<'a> Compiler<'a> {
    fn new(
        context: Context<'a>,
        plan: &'a PlannedChanges,
        options: &'a CompileOptions,
        instances: &[Instance<'a>],
        terms: instances::Terms<'a>,
    ) -> Self {
        let effects = Effects {
            planned: instances
                .iter()
                .map(|it| (it.name.clone(), it.planned))
                .collect(),
            time: options.time,
            seed: options.seed,
        };
        let mut meta = Meta::default();
        meta.placement.host.clone_from(&options.host);
        Self {
            context,
            plan,
            options,
            symbolic: Symbolic::new(context, plan, terms, effects),
            late: OnceCell::new(),
            dependencies: Dependencies::new(context.config, plan, instances),
            providers: ProviderConfigs::new(context, plan, options),
            meta,
            deferred: BTreeMap::new(),
            provisional_marks: BTreeSet::new(),
        }
    }

    /// Compiles `instances` to stack resources, keyed by name. If an instance needs a value that
    /// only a later plan can provide, all instances of its block are left out.
    fn instances(
        &mut self,
        instances: &[Instance<'a>],
    ) -> Result<BTreeMap<String, CompiledResource>, Diagnostic> {
        let mut compiled = Vec::new();
        let mut reasons = BTreeMap::new();
        for instance in instances {
            let block = instance.address.config_resource();
            match self.instance(instance) {
                Ok(resources) => compiled.push((block, resources)),
                Err(Obstacle::Deferred(reason)) => drop(reasons.insert(block, reason)),
                Err(obstacle) => {
                    return Err(rejection(obstacle)
                        .or_at(&instance.block.span)
                        .for_address(instance.address));
                }
            }
        }
        for block in instances::with_dependents(self.plan, reasons.keys()) {
            let reason = reasons
                .get(block)
                .map_or("a dependency is deferred to a later plan", String::as_str);
            if self.plan.covers(block) {
                self.deferred.insert(block.clone(), reason.to_owned());
            }
        }
        compiled.retain(|(block, _)| !self.deferred.contains_key(block));
        let resources = compiled.into_iter().flat_map(|(_, resources)| resources);
        Ok(resources.map(|it| (it.name.clone(), it)).collect())
    }

    fn is_applied(&self, address: &InstanceAddress) -> bool {
        self.plan.covers_instance(address)
            && !self.deferred.contains_key(&address.config_resource())
    }

    fn moved(&self) -> Moved {
        let changes = self.plan.resources.iter();
        let kept = changes.filter(|it| !matches!(it.action, Action::Delete | Action::Forget));
        let moves = kept.filter_map(|change| {
            let previous = change
                .previous_address
                .as_ref()
                .filter(|_| self.is_applied(&change.address))?;
            Some((
                previous.to_resource_name(),
                change.address.to_resource_name(),
            ))
        });
        moves.collect()
    }

    fn retained(&self) -> BTreeSet<String> {
        // Map the old address of each moved object to its new address. If the block at the new
        // address is deferred or not targeted, the move does not happen yet, and the resource is
        // retained under its old name.
        let changes = self.plan.resources.iter();
        let targets: BTreeMap<_, _> = changes
            .filter_map(|it| Some((it.previous_address.as_ref()?, &it.address)))
            .collect();
        let is_retained = |name: &&String| {
            let address =
                InstanceAddress::from_resource_name(conditions::owner(name).unwrap_or(name));
            // The helper resources that validate variables and outputs are named after `var.x` or
            // `output.x`. These names parse as resource addresses. Exclude the helpers, so that
            // they are not mistaken for resources that this plan skipped.
            let is_value = |it: &InstanceAddress| {
                is_auxiliary(name) && matches!(&*it.resource.type_name, "var" | "output")
            };
            address.is_some_and(|it| {
                !is_value(&it) && !self.is_applied(targets.get(&it).unwrap_or(&&it))
            })
        };
        self.options
            .declared
            .iter()
            .filter(is_retained)
            .cloned()
            .collect()
    }

    /// Returns a compiled stack that has only its stack-wide metadata and parameters, with no
    /// resources or outputs.
    fn declaration(&mut self) -> Result<Compiled, Diagnostic> {
        Ok(Compiled {
            head: head(self.context, self.options),
            environment: "{}".to_owned(),
            parameters: self.parameters()?,
            resources: Vec::new(),
            outputs: Vec::new(),
            moved: Moved::new(),
            awaiting: Vec::new(),
            custom_checks: Vec::new(),
            warnings: Vec::new(),
        })
    }

    /// Builds the stack's parameters: the values of the root variables, and the hidden parameters
    /// that hold provider credentials and other non-public provider arguments.
    fn parameters(&mut self) -> Result<ParameterValues, Diagnostic> {
        let destroy_provisioners = self.destroy_provisioners()?;
        // Include the providers of the resources to delete. The deletions need current credentials
        // even if no remaining resource uses those providers.
        for change in self
            .plan
            .resources
            .iter()
            .filter(|it| it.action == Action::Delete)
        {
            if !self.is_applied(&change.address) {
                continue;
            }
            let reject = |obstacle| rejection(obstacle).for_address(&change.address);
            if !self.plan.undeclared_providers.contains(&change.provider) {
                self.providers.encode(&change.provider).map_err(reject)?;
            }
        }
        let mut parameters = std::mem::take(&mut self.providers.parameters);
        // An object is deleted with the provider parameter that its last applied definition names,
        // even if no `provider` block produces that parameter any more. `given` marks such a
        // parameter as retained.
        for (name, stored) in &self.options.deleting_providers {
            let retained = || ParameterValue {
                given: true,
                ..stored.clone()
            };
            parameters.entry(name.clone()).or_insert_with(retained);
        }
        for parameter in parameters.values_mut() {
            if let Json::Object(hidden) = &mut parameter.value {
                hidden.insert(DIRECTORY_KEY.into(), self.options.directory.clone().into());
                let list = destroy_provisioners.clone().into();
                hidden.insert(DESTROY_PROVISIONERS_KEY.into(), list);
            }
        }
        if self.providers.has_late_inputs {
            let placeholder = ParameterValue {
                value: Json::Null,
                hidden: true,
                given: false,
            };
            parameters.insert(LATE_KEY.to_owned(), placeholder);
        }
        for (name, value) in &self.plan.variables {
            let declared = self.context.config.root().module.variables.get(name);
            let default = declared.and_then(|variable| variable.default.as_ref());
            let parameter = ParameterValue {
                value: to_plain(value).to_json(),
                hidden: value.contains_marks(),
                given: default != Some(&value.unmark().0),
            };
            parameters.insert(name.to_string(), parameter);
        }
        Ok(parameters)
    }
}

/// Converts an `Obstacle` into a user-facing error. Used when a value cannot be compiled, and the
/// caller can neither defer nor omit the value.
fn rejection(obstacle: Obstacle) -> Diagnostic {
    match obstacle {
        Obstacle::Deferred(reason) => Diagnostic::error(reason),
        Obstacle::Transient(Obstacle::TOKEN) => anneal_tf_plan::token_error("the block"),
        Obstacle::Transient(message) => Diagnostic::error(message).with_detail(
            "Ephemeral and write-only values are never stored, so they cannot be used in \
                 this expression. Pass the value directly to a write-only argument, a provider \
                 or a provisioner.",
        ),
        Obstacle::Invalid(error) => *error,
    }
}

/// Checks the nesting `depth` of an encoded body.
///
/// An output, or an argument of any type, is stored with its type. Terraform's notation takes two
/// levels for each object or tuple, as in `["object",{"a":…}]`, so such a value reaches the limit at
/// half the depth. Plugins and state files use that notation too, and every release must be able to
/// parse a stored body.
fn check_depth(depth: usize) -> Result<(), Diagnostic> {
    if depth <= body::MAX_DEPTH {
        return Ok(());
    }
    let error = Diagnostic::error("the value is nested too deeply to be stored");
    Err(error.with_detail(
        "An argument or output can have 60 levels of objects and tuples. Pass a deeper value as a \
         string, with `jsonencode`.",
    ))
}

fn sorted(resources: Vec<CompiledResource>) -> Result<Vec<CompiledResource>, Diagnostic> {
    let by_name = order::by_name(&resources);
    let ranks = order::build_graph(&resources, &by_name).order();
    let ranks = ranks.map_err(|_| {
        Diagnostic::error(
            "cannot order the resources, because their \
         dependencies form a cycle",
        )
    })?;
    let mut resources: Vec<_> = resources.into_iter().map(Some).collect();
    Ok(ranks
        .into_iter()
        .filter_map(|rank| resources[by_name[rank]].take())
        .collect())
}

/// Builds the stack-wide metadata: the language, the workspace, the module directories and the
/// source files. Together with the variables, this is enough to load the configuration again.
fn head(context: Context<'_>, options: &CompileOptions) -> Head {
    let config = context.config;
    let directories = config
        .modules()
        .map(|node| (node.path.manifest_key(), &*node.directory));
    let directories: BTreeMap<_, _> = directories.collect();
    let sources = config.modules().flat_map(|node| &node.module.sources);
    let sources: BTreeMap<_, _> = sources
        .map(|source| (source.name(), source.text()))
        .chain(options.lock_file.as_deref().map(|text| (LOCK_FILE, text)))
        .collect();
    let files = sources.into_iter().map(|(path, text)| FileContent {
        path: path.to_owned(),
        content: text.as_bytes().into(),
    });
    let text =
        json!({ "language": LANGUAGE, "modules": directories, "workspace": context.workspace });
    Head {
        text: text.to_string(),
        files: files.collect(),
        written: String::new(),
    }
}
