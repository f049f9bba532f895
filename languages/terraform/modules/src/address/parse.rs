//! Parses addresses from traversals and strings.

use std::fmt;
use std::str::FromStr;

use anneal_tf_syntax::{Source, StepKind, Traversal, parse_traversal};
use anneal_tf_value::{Number, to_nfc};

use super::{
    AbsResource, InstanceAddress, InstanceKey, ModuleInstance, ModuleStep, Name,
    ProviderConfigAddress, ResourceAddress, ResourceMode, Target,
};

/// The reason why an address is invalid, in lower case and without a final period.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AddressError(String);

impl AddressError {
    pub(crate) fn new(reason: impl Into<String>) -> Self {
        Self(reason.into())
    }
}

impl fmt::Display for AddressError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl std::error::Error for AddressError {}

/// A dot-separated part of an address: a name with an optional instance key, such as `web[0]`. The
/// key type is generic, because keys in `import` blocks are expressions.
pub(crate) type Segment<K> = (Name, Option<K>);

/// A parsed address: the leading `module.NAME[KEY]` segments, then the resource and its instance
/// key, if the address has them.
pub(crate) type Parts<K> = (Vec<Segment<K>>, Option<(ResourceAddress, Option<K>)>);

/// Sets the key of the last segment.
pub(crate) fn push_key<K>(segments: &mut [Segment<K>], key: K) -> Result<(), AddressError> {
    match segments.last_mut() {
        Some((_, slot @ None)) => {
            *slot = Some(key);
            Ok(())
        }
        _ => Err(AddressError::new(
            "a resource or module in an address can have only one instance key, such as `[0]`",
        )),
    }
}

/// Removes the leading `module.NAME` pairs from `segments`.
fn take_modules<K: Clone>(segments: &mut &[Segment<K>]) -> Result<Vec<Segment<K>>, AddressError> {
    let mut modules = Vec::new();
    while segments
        .first()
        .is_some_and(|(name, _)| &**name == "module")
    {
        let [(_, None), call, rest @ ..] = *segments else {
            return Err(AddressError::new(
                "`module` must be followed by a dot and the module's name, as in `module.network`",
            ));
        };
        modules.push(call.clone());
        *segments = rest;
    }
    Ok(modules)
}

pub(crate) fn split_address<K: Clone>(
    mut segments: &[Segment<K>],
) -> Result<Parts<K>, AddressError> {
    let modules = take_modules(&mut segments)?;
    let (mode, rest) = match segments {
        [] => return Ok((modules, None)),
        [(prefix, None), rest @ ..] if &**prefix == "data" => (ResourceMode::Data, rest),
        [(prefix, None), rest @ ..] if &**prefix == "ephemeral" => (ResourceMode::Ephemeral, rest),
        _ => (ResourceMode::Managed, segments),
    };
    let [(type_name, None), (name, key)] = rest else {
        return Err(AddressError::new(
            "a resource address has the form TYPE.NAME or TYPE.NAME[KEY], without attributes",
        ));
    };
    let resource = ResourceAddress::new(mode, type_name.clone(), name.clone());
    Ok((modules, Some((resource, key.clone()))))
}

fn segments(traversal: &Traversal) -> Result<Vec<Segment<InstanceKey>>, AddressError> {
    let mut segments = vec![(traversal.root.name.clone(), None)];
    for step in &traversal.steps {
        match &step.kind {
            StepKind::Attr(name) => segments.push((name.clone(), None)),
            StepKind::Key(key) => {
                push_key(&mut segments, InstanceKey::String(to_nfc(key).into()))?;
            }
            StepKind::Index(text) => {
                let index = Number::parse(text).and_then(|number| number.to_u64());
                let index =
                    index.ok_or_else(|| AddressError::new("an index must be a whole number"))?;
                push_key(&mut segments, InstanceKey::Int(index))?;
            }
        }
    }
    Ok(segments)
}

fn module_instance(calls: Vec<Segment<InstanceKey>>) -> ModuleInstance {
    let step = |(name, key): Segment<InstanceKey>| ModuleStep {
        name,
        key: key.unwrap_or_default(),
    };
    calls.into_iter().map(step).collect()
}

fn traversal(text: &str) -> Result<Traversal, AddressError> {
    parse_traversal(&Source::new("address", text)).map_err(|_| {
        AddressError::new(
            "expected an address such as aws_vpc.main or module.net[0].aws_subnet.a[\"key\"]; in \
             a shell, put the address in single quotes",
        )
    })
}

impl Target {
    pub fn from_traversal(traversal: &Traversal) -> Result<Self, AddressError> {
        let (calls, resource) = split_address(&segments(traversal)?)?;
        let module = module_instance(calls);
        Ok(match resource {
            None => Self::Module(module),
            Some((resource, None)) => Self::Resource(AbsResource { module, resource }),
            Some((resource, Some(key))) => Self::Instance(resource.instance(&module, key)),
        })
    }
}

impl FromStr for Target {
    type Err = AddressError;

    fn from_str(text: &str) -> Result<Self, AddressError> {
        Self::from_traversal(&traversal(text)?)
    }
}

impl FromStr for InstanceAddress {
    type Err = AddressError;

    fn from_str(text: &str) -> Result<Self, AddressError> {
        match text.parse()? {
            Target::Module(_) => Err(AddressError::new("expected a resource, not a module")),
            Target::Resource(resource) => Ok(resource.instance(InstanceKey::None)),
            Target::Instance(instance) => Ok(instance),
        }
    }
}

/// The empty string is the root module.
impl FromStr for ModuleInstance {
    type Err = AddressError;

    fn from_str(text: &str) -> Result<Self, AddressError> {
        if text.is_empty() {
            return Ok(Self::root());
        }
        match text.parse()? {
            Target::Module(module) => Ok(module),
            _ => Err(AddressError::new("expected a module, not a resource")),
        }
    }
}

impl ProviderConfigAddress {
    /// Parses the `provider` of a resource in a state file, which may end in an instance key.
    pub fn parse_instance(text: &str) -> Result<(Self, InstanceKey), AddressError> {
        let invalid = || {
            AddressError::new(
                "expected an address such as provider[\"registry.opentofu.org/hashicorp/aws\"]",
            )
        };
        let segments = segments(&traversal(text).map_err(|_| invalid())?)?;
        let mut rest = &segments[..];
        let module = module_instance(take_modules(&mut rest)?).path();
        let [(keyword, Some(InstanceKey::String(source))), aliases @ ..] = rest else {
            return Err(invalid());
        };
        if &**keyword != "provider" || aliases.len() > 1 {
            return Err(invalid());
        }
        let (alias, key) = aliases.first().cloned().unzip();
        let address = Self {
            module,
            provider: source.parse()?,
            alias,
        };
        Ok((address, key.flatten().unwrap_or_default()))
    }
}
