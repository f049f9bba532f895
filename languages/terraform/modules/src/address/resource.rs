//! Addresses of resources and their instances.

use std::fmt;

use super::{InstanceKey, ModuleInstance, ModulePath, Name};

/// The kind of block that declares a resource.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum ResourceMode {
    Data,
    Ephemeral,
    Managed,
}

impl ResourceMode {
    /// Returns the name of the mode in state files and in the JSON plan.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Data => "data",
            Self::Ephemeral => "ephemeral",
            Self::Managed => "managed",
        }
    }

    /// Returns the type of the block that declares a resource of this mode.
    pub fn block_type(self) -> &'static str {
        match self {
            Self::Managed => "resource",
            _ => self.as_str(),
        }
    }
}

/// A resource within its module: `aws_vpc.main` or `data.aws_ami.base`.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ResourceAddress {
    pub mode: ResourceMode,
    pub type_name: Name,
    pub name: Name,
}

impl ResourceAddress {
    pub fn new(mode: ResourceMode, type_name: impl Into<Name>, name: impl Into<Name>) -> Self {
        Self {
            mode,
            type_name: type_name.into(),
            name: name.into(),
        }
    }

    /// Returns the provider name that the resource type implies, such as `aws` for `aws_vpc`.
    /// Applies if the resource has no `provider` argument.
    pub fn implied_provider(&self) -> &str {
        self.type_name.split('_').next().unwrap_or_default()
    }

    pub fn instance(&self, module: &ModuleInstance, key: InstanceKey) -> InstanceAddress {
        InstanceAddress {
            module: module.clone(),
            resource: self.clone(),
            key,
        }
    }
}

impl fmt::Display for ResourceAddress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.mode != ResourceMode::Managed {
            write!(f, "{}.", self.mode.as_str())?;
        }
        write!(f, "{}.{}", self.type_name, self.name)
    }
}

/// A resource block in the module tree, before any expansion: `module.a.aws_vpc.main`.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ConfigResource {
    pub module: ModulePath,
    pub resource: ResourceAddress,
}

impl fmt::Display for ConfigResource {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if !self.module.is_root() {
            write!(f, "{}.", self.module)?;
        }
        self.resource.fmt(f)
    }
}

/// All instances of a resource in a single module instance: `module.a[0].aws_vpc.main`.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct AbsResource {
    pub module: ModuleInstance,
    pub resource: ResourceAddress,
}

impl AbsResource {
    pub fn instance(&self, key: InstanceKey) -> InstanceAddress {
        self.resource.instance(&self.module, key)
    }

    pub fn config_resource(&self) -> ConfigResource {
        ConfigResource {
            module: self.module.path(),
            resource: self.resource.clone(),
        }
    }
}

impl fmt::Display for AbsResource {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if !self.module.is_root() {
            write!(f, "{}.", self.module)?;
        }
        self.resource.fmt(f)
    }
}

/// A single resource instance: `module.a[0].aws_subnet.private["eu-west-1a"]`.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct InstanceAddress {
    pub module: ModuleInstance,
    pub resource: ResourceAddress,
    pub key: InstanceKey,
}

impl InstanceAddress {
    pub fn abs_resource(&self) -> AbsResource {
        AbsResource {
            module: self.module.clone(),
            resource: self.resource.clone(),
        }
    }

    pub fn config_resource(&self) -> ConfigResource {
        self.abs_resource().config_resource()
    }
}

impl fmt::Display for InstanceAddress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}{}", self.abs_resource(), self.key)
    }
}
