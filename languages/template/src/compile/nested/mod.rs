//! Expands composite resources: nested templates and groups. Their contents are flattened into the
//! stack and named by path, such as `web/server` or `group/0`.
//!
//! A parameter of a nested template may reference a resource of the parent, so dependencies can
//! cross levels. A composite gets its own definition only if it is referenced. That definition
//! depends on all of its contents and provides the requested attributes (see `join.rs`).

mod batches;
mod cost;
mod cycle;
mod expand;
mod group;
mod hooks;
mod inherit;
mod inspect;
mod join;
mod known;
mod members;
mod overrides;
mod reuse;
mod siblings;
mod size;
mod stack;
mod template;

use std::rc::Rc;

use anneal_definition::value::Value;
use anneal_definition::{Meta, Position, TypeSchema};

use crate::environment::is_template_file;
use crate::files::STACK;

pub use batches::longest_pause_ms;
pub(crate) use cost::{edges_bytes, references_bytes};
pub(crate) use cycle::include_cycle;
pub(crate) use expand::ExpandedResources;
pub use group::adopt_group;
pub(crate) use group::{Deployed, Group, former_names};
pub(crate) use inspect::InspectionTarget;
pub use inspect::NestedLookup;
pub use join::with_rejection;
pub(crate) use join::{join, references_in};
pub use known::carry_scaling_state;
pub(crate) use known::keep_processed_signals;
pub(crate) use size::SizeEstimator;
pub(crate) use template::{LoadedTemplate, TemplateCache};

/// Prefix of an attribute that selects a single member, as in `resource.0.address`.
pub(crate) const MEMBER_PREFIX: &str = "resource.";
/// Name of the hidden parameter that is set if a nested template declares a hidden parameter.
const HAS_NESTED_HIDDEN: &str = "$hidden";
/// Maximum nesting depth of templates and groups. Heat allows 5 levels.
const MAX_NESTING_DEPTH: usize = 32;

/// The position of a template in the nesting hierarchy. The default is the root template.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct NestingLevel<'a> {
    /// Prefix of the template's resource names, such as `web/`.
    pub(crate) path: &'a str,
    /// The directory against which relative paths are resolved.
    pub(crate) folder: &'a str,
    /// The settings of the parent resource, for `resource_facade`.
    pub(crate) facade: Option<&'a Meta>,
    /// Position of the outermost enclosing resource in the root template.
    pub(crate) position: Option<Position>,
    /// Number of enclosing templates and groups.
    pub(crate) depth: usize,
    /// The chain of nested templates, starting with this template. `None` for the root template.
    pub(crate) include_chain: Option<&'a IncludeChain<'a>>,
}

/// A linked list of a nested template and the templates that enclose it.
#[derive(Clone, Copy, Debug)]
pub(crate) struct IncludeChain<'a> {
    pub(crate) path: &'a str,
    pub(crate) outer: Option<&'a Self>,
}

impl IncludeChain<'_> {
    /// Returns whether the chain contains the template at `path`.
    pub(crate) fn includes(&self, path: &str) -> bool {
        self.path == path || self.outer.is_some_and(|outer| outer.includes(path))
    }
}

impl NestingLevel<'_> {
    /// Returns the full name in the stack of a resource of this template.
    pub(crate) fn qualified_name(&self, resource: &str) -> String {
        format!("{}{resource}", self.path)
    }
}

/// Returns whether `selector` ends with a member name, as `1` and `1.resource.server` do. If so,
/// the next argument of `get_attr` is an attribute of that member.
fn ends_with_member(mut selector: &str) -> bool {
    while let Some((_, further)) = selector.split_once('.') {
        match further.strip_prefix(MEMBER_PREFIX) {
            Some(inner) => selector = inner,
            None => return false,
        }
    }
    true
}

/// Returns whether resources of this type expand to other resources.
pub fn is_composite_type(type_name: &str) -> bool {
    CompositeKind::named(type_name).is_some() || is_template_file(type_name)
}

/// The kind of a composite resource.
#[derive(Clone)]
pub(crate) enum CompositeKind {
    Template(Rc<LoadedTemplate>),
    /// An `OS::Heat::Stack`, whose template is given in a property.
    Stack,
    Group(Group),
}

impl CompositeKind {
    /// Returns the kind of a built-in composite type.
    pub(crate) fn named(type_name: &str) -> Option<Self> {
        match type_name {
            STACK => Some(Self::Stack),
            _ => Group::named(type_name).map(Self::Group),
        }
    }

    pub(crate) fn schema(&self) -> &TypeSchema {
        match self {
            Self::Template(loaded) => &loaded.schema,
            Self::Stack => &stack::SCHEMA,
            Self::Group(group) => group.schema(),
        }
    }

    /// Returns whether expansion must wait for `property`. That is the case if `value` is not known
    /// yet and the property determines which resources exist, as a group's `count` does.
    fn is_deferred(&self, property: &str, value: &Value) -> bool {
        value.is_pending()
            && match self {
                Self::Template(loaded) => loaded.condition_parameters.contains(property),
                Self::Stack => false,
                Self::Group(group) => group.needs(property, value),
            }
    }

    /// Joins the `get_attr` arguments that select a member attribute into a single attribute name.
    /// Handles both the form that reads every member (`[group, outputs, address]`) and the form
    /// that reads one member (`[group, resource.0, address]`).
    pub(crate) fn join_attribute_name(&self, parts: &mut Vec<Value>) {
        if let Self::Stack = self {
            return stack::join_attribute_name(parts);
        }
        let [_, Value::Text(attribute), rest @ ..] = parts.as_slice() else {
            return;
        };
        let next = match rest.first() {
            Some(Value::Text(next)) => Some(next),
            _ => None,
        };
        if let Some(member) = attribute.strip_prefix(MEMBER_PREFIX) {
            if let (true, Some(next)) = (ends_with_member(member), next) {
                let name = format!("{attribute}.{next}");
                parts.splice(1..3, [Value::Text(name)]);
            }
            return;
        }
        // Leave the arguments unchanged if they are a path into the group's own attribute, not into
        // each member's attribute. That always applies to a deployment group, where the path starts
        // with a member name.
        let is_of_group = join::GROUP_ATTRIBUTES.contains(&attribute.as_str())
            || matches!(self, Self::Group(group) if group.is_deployment());
        if matches!(self, Self::Template(_)) || is_of_group || rest.iter().any(Value::is_pending) {
            return;
        }
        // The remaining arguments are a path into the attribute of each member.
        let name = match next.filter(|_| join::PER_MEMBER_ATTRIBUTES.contains(&attribute.as_str()))
        {
            Some(next) => join::encode_attribute_path(&format!("{attribute}.{next}"), &rest[1..]),
            None => join::encode_attribute_path(attribute, rest),
        };
        parts.splice(1.., [Value::Text(name)]);
    }
}
