//! Resources that stand for others: a template that is named as a type, and groups. What they stand for becomes resources of the
//! one stack, each named by its path: `web/server`, `group/0`.
//!
//! Inside, a parameter may be a value that waits for a resource outside, so that dependencies lead from one level into the other. The
//! resource that stands for the others is nothing by itself, unless somebody refers to it: then it waits for all of them, and gives
//! what is asked of it (`join.rs`).

mod batches;
mod cost;
mod cycle;
mod expand;
mod group;
mod inherit;
mod inside;
mod join;
mod known;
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
pub(crate) use expand::Grown;
pub use group::note_group;
pub(crate) use group::{Deployed, Group, former_names};
pub use inside::Through;
pub(crate) use inside::Wanted;
pub use join::refusing;
pub(crate) use join::{join, references_in};
pub use known::bring_heard;
pub(crate) use known::keep_heard;
pub(crate) use size::SizeEstimator;
pub(crate) use template::{Loaded, Templates};

/// What an attribute of a single member begins with: `resource.0.address`.
pub(crate) const OF_MEMBER: &str = "resource.";
/// The name among them that says that a template within the stack declares a hidden one.
const HIDDEN_WITHIN: &str = "$hidden";
/// Templates in templates: Heat takes 5 levels.
const LEVELS: usize = 32;

/// A template's place among those of a stack; by default it is the stack's own.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Level<'a> {
    /// What stands before the names of its resources: `web/`.
    pub(crate) path: &'a str,
    /// Where its relative paths lead from.
    pub(crate) folder: &'a str,
    /// What the resource says that it stands for.
    pub(crate) facade: Option<&'a Meta>,
    /// Where the outermost of these resources is written.
    pub(crate) position: Option<Position>,
    /// How many templates and groups are around it.
    pub(crate) depth: usize,
    /// The template that it is, if that stands for a resource.
    pub(crate) around: Option<&'a Around<'a>>,
}

/// A template that stands for a resource, and those around it.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Around<'a> {
    pub(crate) path: &'a str,
    pub(crate) outer: Option<&'a Self>,
}

impl Around<'_> {
    /// Whether this or one around it is the template.
    pub(crate) fn is_in(&self, path: &str) -> bool {
        self.path == path || self.outer.is_some_and(|outer| outer.is_in(path))
    }
}

impl Level<'_> {
    /// What one of its resources is called in the stack.
    pub(crate) fn name_of(&self, resource: &str) -> String {
        format!("{}{resource}", self.path)
    }
}

/// Whether what is asked of a member is the member itself, or one further in (`1.resource.server`): what follows is an attribute of it.
fn ends_with_member(mut asked: &str) -> bool {
    while let Some((_, further)) = asked.split_once('.') {
        match further.strip_prefix(OF_MEMBER) {
            Some(inner) => asked = inner,
            None => return false,
        }
    }
    true
}

/// Whether the resources of a type stand for others.
pub fn nests(type_name: &str) -> bool {
    Nest::named(type_name).is_some() || is_template_file(type_name)
}

/// What a type stands for.
#[derive(Clone)]
pub(crate) enum Nest {
    Template(Rc<Loaded>),
    /// The template is in a property.
    Stack,
    Group(Group),
}

impl Nest {
    /// That of a type which has a name.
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

    /// Whether a property says which resources it stands for.
    fn decides_by(&self, property: &str) -> bool {
        match self {
            Self::Template(loaded) => loaded.deciding.contains(property),
            Self::Stack => false,
            Self::Group(_) => {
                !["resource_def", "resource", "resource_properties"].contains(&property)
            }
        }
    }

    /// Makes one name of the parts by which an attribute is called: what is asked of each member (`[group, outputs, address]`), and of
    /// a single one (`[group, resource.0, address]`).
    pub(crate) fn name_attribute(&self, parts: &mut Vec<Value>) {
        if let Self::Stack = self {
            return stack::name_attribute(parts);
        }
        let [_, Value::Text(attribute), rest @ ..] = parts.as_slice() else {
            return;
        };
        let next = match rest.first() {
            Some(Value::Text(next)) => Some(next),
            _ => None,
        };
        if let Some(member) = attribute.strip_prefix(OF_MEMBER) {
            if let (true, Some(next)) = (ends_with_member(member), next) {
                let name = format!("{attribute}.{next}");
                parts.splice(1..3, [Value::Text(name)]);
            }
            return;
        }
        let is_of_group = join::OF_GROUP.contains(&attribute.as_str());
        if matches!(self, Self::Template(_)) || is_of_group || rest.iter().any(Value::is_pending) {
            return;
        }
        // What follows leads into the attribute of each member.
        let name = match next.filter(|_| join::OF_EACH.contains(&attribute.as_str())) {
            Some(next) => join::name_with(&format!("{attribute}.{next}"), &rest[1..]),
            None => join::name_with(attribute, rest),
        };
        parts.splice(1.., [Value::Text(name)]);
    }
}
