//! `moved`, `import` and `removed` blocks. Their addresses are relative to the declaring module.

use anneal_hcl_syntax::{Expr, Span};

use super::{ProviderRef, Provisioner};
use crate::address::{ConfigResource, Name, ResourceAddress, Target};

/// A `moved` block. The endpoints are both modules, or both resources of the same mode.
#[derive(Clone, Debug)]
pub struct Moved {
    pub from: Target,
    pub to: Target,
    pub span: Span,
}

/// An `import` block, which only the root module may contain.
#[derive(Clone, Debug)]
pub struct Import {
    pub to: ImportTarget,
    pub id: Expr,
    pub for_each: Option<Expr>,
    pub provider: Option<ProviderRef>,
    pub span: Span,
}

/// The address of a managed resource instance whose keys are expressions.
#[derive(Clone, Debug)]
pub struct ImportTarget {
    /// The name and key of each module call.
    pub module: Vec<(Name, Option<Expr>)>,
    pub resource: ResourceAddress,
    pub key: Option<Expr>,
    pub span: Span,
}

impl ImportTarget {
    pub fn config_resource(&self) -> ConfigResource {
        ConfigResource {
            module: self.module.iter().map(|(name, _)| name.clone()).collect(),
            resource: self.resource.clone(),
        }
    }
}

/// A `removed` block.
#[derive(Clone, Debug)]
pub struct Removed {
    /// A module or a managed resource, without instance keys.
    pub from: Target,
    /// `lifecycle.destroy`. If false, which is the default, the objects are only forgotten.
    pub destroy: bool,
    pub provisioners: Vec<Provisioner>,
    pub span: Span,
}
