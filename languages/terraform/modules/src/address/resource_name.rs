//! The encoding of an instance address as the name of an Anneal resource.
//!
//! Names are stored in the log, so **the encoding must never change**. In a name, `/` separates
//! nesting levels, and control characters are forbidden. Each module instance is a level, and the
//! resource instance is the last level:
//!
//! ```text
//! module.net["eu"].aws_route.to["10.0.0.0/8"]     address
//! module.net["eu"]/aws_route.to["10.0.0.0%2F8"]   name
//! ```
//!
//! String keys percent-encode the UTF-8 bytes of `%`, `/`, `"`, `\` and the control characters. HCL
//! escapes are not used, because the set of escaped characters depends on the Unicode version.

use std::fmt::Write;

use percent_encoding::percent_decode_str;

use super::{InstanceAddress, InstanceKey, ModuleStep, ResourceAddress, ResourceMode};

/// The initial capacity of a name, which spares most names from growing several times.
const TYPICAL_NAME_BYTES: usize = 64;

impl InstanceAddress {
    /// Converts this Terraform address to the name under which the resource is stored in an Anneal
    /// stack.
    pub fn to_resource_name(&self) -> String {
        let mut name = String::with_capacity(TYPICAL_NAME_BYTES);
        for step in self.module.steps() {
            name.push_str("module.");
            name.push_str(&step.name);
            push_key(&mut name, &step.key);
            name.push('/');
        }
        let _ = write!(name, "{}", self.resource);
        push_key(&mut name, &self.key);
        name
    }

    /// Reverses [`Self::to_resource_name`]. Returns `None` for a name that no address encodes to.
    pub fn from_resource_name(name: &str) -> Option<Self> {
        let mut levels = name.split('/');
        let (resource, key) = split_key(levels.next_back()?)?;
        // A name with a colon belongs to a generated resource that has no address, such as
        // `a.b:precondition`. Terraform identifiers never contain a colon.
        if resource.contains(':') {
            return None;
        }
        let module = levels.map(decode_module_step).collect::<Option<_>>()?;
        let resource = match resource.split('.').collect::<Vec<_>>()[..] {
            [type_name, name] => ResourceAddress::new(ResourceMode::Managed, type_name, name),
            ["data", type_name, name] => ResourceAddress::new(ResourceMode::Data, type_name, name),
            ["ephemeral", type_name, name] => {
                ResourceAddress::new(ResourceMode::Ephemeral, type_name, name)
            }
            _ => return None,
        };
        let address = resource.instance(&module, key);
        (address.to_resource_name() == name).then_some(address)
    }
}

fn push_key(name: &mut String, key: &InstanceKey) {
    let InstanceKey::String(key) = key else {
        let _ = write!(name, "{key}");
        return;
    };
    name.push_str("[\"");
    for character in key.chars() {
        if matches!(character, '%' | '/' | '"' | '\\' | '\0'..='\x1f' | '\x7f'..='\u{9f}') {
            for byte in character.encode_utf8(&mut [0; 4]).bytes() {
                let _ = write!(name, "%{byte:02X}");
            }
        } else {
            name.push(character);
        }
    }
    name.push_str("\"]");
}

fn split_key(level: &str) -> Option<(&str, InstanceKey)> {
    let Some((head, key)) = level.split_once('[') else {
        return Some((level, InstanceKey::None));
    };
    let key = key.strip_suffix(']')?;
    let key = match key.strip_prefix('"') {
        Some(quoted) => {
            let decoded = percent_decode_str(quoted.strip_suffix('"')?).decode_utf8();
            InstanceKey::String(decoded.ok()?.into())
        }
        None => InstanceKey::Int(key.parse().ok()?),
    };
    Some((head, key))
}

fn decode_module_step(level: &str) -> Option<ModuleStep> {
    let (head, key) = split_key(level)?;
    let name = head.strip_prefix("module.")?.into();
    Some(ModuleStep { name, key })
}
