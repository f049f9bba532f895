//! The declarations of a module, after override files are merged.
//!
//! Each `span` is the header of the declaring block. Each `body` holds only the arguments that
//! need a schema, without the meta-arguments.

mod encryption;
mod provider;
mod refactoring;
mod resource;
mod values;

use std::collections::BTreeMap;

use anneal_tf_syntax::{Attribute, Block, Expr, Source, Span, Traversal};
use anneal_tf_value::Type;

pub use encryption::{encrypts_plans, encrypts_state};
pub use provider::{PassedProvider, ProviderConfig, ProviderMeta, ProviderRef, RequiredProvider};
pub use refactoring::{Import, ImportTarget, Moved, Removed};
pub use resource::{
    Connection, IgnoreChanges, Lifecycle, OnFailure, Provisioner, ProvisionerWhen, Resource,
};
pub use values::{Local, Output, Variable};

use crate::address::{LocalProvider, Name, ProviderAddress, ResourceAddress};

/// The contents of a module directory. If several `module` blocks use the same directory as their
/// source, they share a single `Module`.
#[derive(Clone, Debug, Default)]
pub struct Module {
    /// The module's source files, in the order in which they were decoded.
    pub sources: Vec<Source>,
    /// The entries of `required_providers`, by local name.
    pub required_providers: BTreeMap<Name, RequiredProvider>,
    pub provider_metas: BTreeMap<Name, ProviderMeta>,
    pub providers: BTreeMap<LocalProvider, ProviderConfig>,
    pub variables: BTreeMap<Name, Variable>,
    pub locals: BTreeMap<Name, Local>,
    pub outputs: BTreeMap<Name, Output>,
    /// Resources of all modes, including the data sources of `check` blocks.
    pub resources: BTreeMap<ResourceAddress, Resource>,
    pub module_calls: BTreeMap<Name, ModuleCall>,
    pub checks: BTreeMap<Name, Check>,
    pub moved: Vec<Moved>,
    pub imports: Vec<Import>,
    pub removed: Vec<Removed>,
    /// The `backend` or `cloud` block. Anneal stores no state in the backend, and uses the block
    /// only to match `terraform_remote_state` data sources to this stack.
    pub backend: Option<Block>,
    /// The source location of the `encryption` block, if any. Anneal encrypts with its own key
    /// instead of the block's methods.
    pub encryption: Option<Span>,
    /// Whether an `encryption` block also applies to plan files.
    pub encrypts_plans: bool,
    /// Whether an `encryption` block asks for an encrypted state.
    pub encrypts_state: bool,
}

impl Module {
    /// Returns the provider that a local name refers to in this module.
    pub fn provider_address(&self, local_name: &str) -> ProviderAddress {
        match self.required_providers.get(local_name) {
            Some(required) => required.address.clone(),
            None => ProviderAddress::implied(local_name),
        }
    }

    /// Returns the type of an instance of this module, if the module has outputs and the `type` of
    /// each is exact. `count` and `for_each` then yield a list and a map of such instances.
    pub fn instance_type(&self) -> Option<Type> {
        let types = self.outputs.values().map(|output| {
            let ty = output.constraint.as_ref()?.ty();
            (!ty.has_dynamic()).then(|| (output.name.clone(), ty.clone()))
        });
        let types: Vec<_> = types.collect::<Option<_>>()?;
        (!types.is_empty()).then(|| Type::object(types))
    }

    /// Returns whether `local` is listed in `configuration_aliases`. If so, callers of this module
    /// must pass that provider configuration.
    pub fn requires_alias(&self, local: &LocalProvider) -> bool {
        let required = self.required_providers.get(&local.name);
        required.is_some_and(|required| required.configuration_aliases.contains(local))
    }

    /// Returns the name under which this module's `required_providers` declares `provider`. If
    /// undeclared, returns the last part of the address, such as `aws` for `hashicorp/aws`.
    pub fn local_name(&self, provider: &ProviderAddress) -> Name {
        let mut required = self.required_providers.iter();
        let declared = required.find(|(_, required)| required.address == *provider);
        declared
            .map_or(&provider.type_name, |(name, _)| name)
            .clone()
    }
}

/// The meta-argument that determines the instances of a block.
#[derive(Clone, Debug, Default)]
pub enum Repetition {
    #[default]
    Single,
    Count(Expr),
    ForEach(Expr),
    /// `lifecycle.enabled`, which yields no instance or a single instance without a key.
    Enabled(Expr),
}

impl Repetition {
    pub fn expr(&self) -> Option<&Expr> {
        match self {
            Self::Single => None,
            Self::Count(expr) | Self::ForEach(expr) | Self::Enabled(expr) => Some(expr),
        }
    }

    /// Returns the type of a block whose instances all have the type `instance`.
    pub fn collection_type(&self, instance: Type) -> Type {
        match self {
            Self::Count(_) => Type::list(instance),
            Self::ForEach(_) => Type::map(instance),
            Self::Single | Self::Enabled(_) => instance,
        }
    }
}

/// A `validation`, `precondition`, `postcondition` or `assert` block.
#[derive(Clone, Debug)]
pub struct Condition {
    pub condition: Expr,
    pub error_message: Expr,
    pub span: Span,
}

/// A `check` block.
#[derive(Clone, Debug)]
pub struct Check {
    pub name: Name,
    /// The address of the `data` block inside this `check` block, if any. The data source itself is
    /// stored in [`Module::resources`].
    pub data: Option<ResourceAddress>,
    pub assertions: Vec<Condition>,
    pub span: Span,
}

/// The argument of a `module` block that silences the warnings about deprecated values inside the
/// module. A module may also have a variable of this name, which the argument then sets instead.
pub(crate) const IGNORE_DEPRECATIONS: &str = "ignore_nested_deprecations";

/// A `module` block.
#[derive(Clone, Debug)]
pub struct ModuleCall {
    pub name: Name,
    pub source: Expr,
    pub version: Option<Expr>,
    pub repetition: Repetition,
    pub depends_on: Vec<Traversal>,
    pub providers: Vec<PassedProvider>,
    /// The arguments that set input variables. Within a loaded `Config`, every argument except
    /// `ignore_nested_deprecations` matches a declared variable, and every required variable is
    /// set.
    pub arguments: BTreeMap<Name, Attribute>,
    pub span: Span,
}
