//! Writes evaluated arguments in template syntax. References become `get_resource` or `get_attr`,
//! strings with references become `str_replace`, and secrets become hidden parameters.

use std::collections::{BTreeMap, BTreeSet};

use anneal_terraform::schema::{Attribute, AttributeKind, Block, NestedBlock, Nesting};
use anneal_tf_compile::trace::{Origin, Traced};
use anneal_tf_value::{Step, Value, json};
use serde_json::{Map, Value as Json, json};

use crate::generated::Secrets;
use crate::object::ImportedObject;

/// The imported objects by address, each with its index in the list of imported objects.
pub(crate) type Targets<'a> = BTreeMap<&'a str, (usize, &'a ImportedObject)>;

/// The part of a schema that describes a value.
#[derive(Clone, Copy)]
pub(crate) enum Shape<'a> {
    Block(&'a Block),
    Attributes(&'a BTreeMap<String, Attribute>),
    /// A collection of blocks.
    Blocks(&'a NestedBlock),
    /// A list, set or map of objects. Holds the schema of the attributes of each object.
    Objects(&'a BTreeMap<String, Attribute>),
    Plain,
}

impl<'a> Shape<'a> {
    /// Returns the schema of the child `name`, which is an attribute, a nested block or a
    /// collection element. Also returns whether the schema declares that child secret.
    fn part(self, name: &str) -> (Self, bool) {
        let attribute = match self {
            Self::Blocks(nested) => return (Self::Block(&nested.block), false),
            Self::Objects(attributes) => return (Self::Attributes(attributes), false),
            Self::Block(block) if let Some(nested) = block.blocks.get(name) => {
                return match nested.nesting {
                    Nesting::Single | Nesting::Group => (Self::Block(&nested.block), false),
                    _ => (Self::Blocks(nested), false),
                };
            }
            Self::Block(block) => block.attributes.get(name),
            Self::Attributes(attributes) => attributes.get(name),
            Self::Plain => None,
        };
        let shape = match attribute.map(|it| &it.kind) {
            Some(AttributeKind::Nested {
                nesting: Nesting::Single | Nesting::Group,
                attributes,
            }) => Self::Attributes(attributes),
            Some(AttributeKind::Nested { attributes, .. }) => Self::Objects(attributes),
            _ => Self::Plain,
        };
        let is_secret = attribute.is_some_and(|it| it.sensitive || it.write_only);
        (shape, is_secret)
    }
}

/// Converts the evaluated arguments of a Terraform `resource`, `provider` or `output` block to
/// template syntax.
pub(crate) struct Writer<'a> {
    targets: &'a Targets<'a>,
    /// The `resource` blocks to which the generated template may refer, or `None` for no
    /// restriction.
    ///
    /// For a resource, these are its dependencies in the state file. Any other reference could
    /// create a dependency cycle.
    allowed: Option<&'a [String]>,
    secrets: &'a mut Secrets,
    /// Recognizes secret arguments by name. A matching argument is treated as secret even if it is
    /// not marked sensitive.
    pub(crate) is_secret_name: fn(&str) -> bool,
    /// Indexes of the imported objects to which this writer has emitted a reference.
    pub(crate) referenced: BTreeSet<usize>,
    /// Indexes of the imported objects whose values this writer has copied into the template as
    /// literals, instead of emitting a reference.
    pub(crate) copied: BTreeSet<usize>,
}

impl<'a> Writer<'a> {
    pub(crate) fn new(
        targets: &'a Targets<'a>,
        allowed: Option<&'a [String]>,
        secrets: &'a mut Secrets,
    ) -> Self {
        Self {
            targets,
            allowed,
            secrets,
            is_secret_name: |_| false,
            referenced: BTreeSet::new(),
            copied: BTreeSet::new(),
        }
    }

    /// Converts the attribute or nested block `name` to template syntax. `parent` is the schema of
    /// the enclosing value. Each secret is replaced by a hidden parameter whose name starts with
    /// `prefix`.
    pub(crate) fn member(
        &mut self,
        (prefix, name): (&str, &str),
        traced: &Traced,
        parent: Shape<'_>,
        is_secret: bool,
    ) -> Json {
        let (shape, is_declared_secret) = parent.part(name);
        let is_secret = is_secret
            || is_declared_secret
            || ((self.is_secret_name)(name) && traced.value.as_bool().is_none());
        self.value(&format!("{prefix}_{name}"), traced, shape, is_secret)
    }

    fn value(&mut self, path: &str, traced: &Traced, shape: Shape<'_>, is_secret: bool) -> Json {
        match &traced.origin {
            Origin::Reference(address, steps) => match self.reference(address, steps) {
                Some(reference) => return reference,
                None => self.copy(address),
            },
            Origin::Text(pieces) => return self.text(path, traced, pieces, is_secret),
            Origin::Computed(addresses) => addresses.iter().for_each(|it| self.copy(it)),
            // Treat a sensitive collection as a single secret. Listing its elements in the template
            // would reveal its keys and its length.
            Origin::Parts(_) if traced.value.marks().sensitive => self.copy_sources(traced),
            Origin::Parts(_) => return self.parts(path, traced, shape, is_secret),
            Origin::Constant => {}
        }
        let constant = Traced {
            value: traced.value.clone(),
            origin: Origin::Constant,
        };
        if (is_secret || traced.value.marks().sensitive) && !traced.value.is_null() {
            self.secrets.add(path, to_json(&traced.value))
        } else {
            self.parts(path, &constant, shape, false)
        }
    }

    fn parts(&mut self, path: &str, traced: &Traced, shape: Shape<'_>, is_secret: bool) -> Json {
        let Some(parts) = traced.parts() else {
            return to_json(&traced.value);
        };
        let has_arguments = matches!(shape, Shape::Block(_) | Shape::Attributes(_));
        let (count, mut items, mut entries) = (parts.len(), Vec::new(), Map::new());
        for (step, part) in parts {
            match step {
                Step::Index(index) => {
                    let path = match count {
                        1 => path.to_owned(),
                        _ => format!("{path}_{index}"),
                    };
                    items.push(self.value(&path, &part, shape.part("").0, is_secret));
                }
                _ if has_arguments && part.value.is_null() => {}
                Step::Attribute(name) | Step::Key(name) => {
                    let value = self.member((path, &name), &part, shape, is_secret);
                    entries.insert(name.to_string(), value);
                }
            }
        }
        match shape {
            _ if traced.value.ty().is_mapping() => entries.into(),
            // A block with `max_items = 1` can be written without the enclosing list.
            Shape::Blocks(nested) if nested.max_items == 1 && count == 1 => items.remove(0),
            _ => items.into(),
        }
    }

    fn copy(&mut self, address: &str) {
        let target = self.targets.get(address);
        self.copied.extend(target.map(|(at, _)| at));
    }

    fn copy_sources(&mut self, traced: &Traced) {
        match &traced.origin {
            Origin::Reference(address, _) => self.copy(address),
            Origin::Computed(addresses) => addresses.iter().for_each(|it| self.copy(it)),
            Origin::Text(parts) | Origin::Parts(parts) => {
                parts.iter().for_each(|it| self.copy_sources(it));
            }
            Origin::Constant => {}
        }
    }

    /// Builds a template reference to an attribute of another imported object. `address` identifies
    /// the object, and `steps` is the attribute's path. Returns `None` if the template must not
    /// refer to that attribute.
    fn reference(&mut self, address: &str, steps: &[Step]) -> Option<Json> {
        let &(at, target) = self.targets.get(address)?;
        let Step::Attribute(attribute) = steps.first()? else {
            return None;
        };
        // Terraform's state can mark an attribute as sensitive even if the provider's schema does
        // not. Anneal would not mask such an attribute, so a reference to it would expose the
        // secret.
        let is_exposed = target.sensitive.contains(&**attribute) && !target.masks(attribute);
        if is_exposed
            || self
                .allowed
                .is_some_and(|it| !it.contains(&target.resource))
        {
            return None;
        }
        self.referenced.insert(at);
        let is_id = &**attribute == "id" && target.id().is_some();
        let steps = steps.iter().map(|step| match step {
            Step::Attribute(name) | Step::Key(name) => Json::from(&**name),
            Step::Index(index) => Json::from(*index),
        });
        let arguments = Vec::from_iter([Json::from(&*target.name)].into_iter().chain(steps));
        Some(if is_id {
            json!({ "get_resource": target.name })
        } else {
            json!({ "get_attr": arguments })
        })
    }

    fn text(&mut self, path: &str, whole: &Traced, pieces: &[Traced], mut is_secret: bool) -> Json {
        let current = whole.value.as_str().unwrap_or_default();
        let (mut template, mut params) = (String::new(), Map::new());
        for piece in pieces {
            if let Origin::Reference(address, steps) = &piece.origin {
                // Terraform's string interpolation becomes a `str_replace` call. That function
                // formats a boolean as `True` where Terraform writes `true`. For a boolean,
                // therefore, copy the current value instead of emitting a reference.
                let is_text = piece.value.as_bool().is_none();
                if let Some(reference) = is_text.then(|| self.reference(address, steps)).flatten() {
                    let placeholder = placeholder(&reference, current, &params);
                    template.push_str(&placeholder);
                    params.insert(placeholder, reference);
                    continue;
                }
                self.copy(address);
            }
            is_secret |= piece.value.contains_marks();
            match to_json(&piece.value) {
                Json::String(text) => template.push_str(&text),
                other => template.push_str(&other.to_string()),
            }
        }
        let template = if is_secret {
            self.secrets.add(path, template.into())
        } else {
            template.into()
        };
        if params.is_empty() {
            template
        } else {
            json!({ "str_replace": { "template": template, "params": params } })
        }
    }
}

/// Chooses the `str_replace` placeholder for `reference`, such as `${vpc.arn}`. Adds underscores if
/// the placeholder already occurs in `text`, or if `params` uses it for a different reference.
fn placeholder(reference: &Json, text: &str, params: &Map<String, Json>) -> String {
    let steps = reference["get_attr"].as_array().into_iter().flatten();
    let steps = steps.chain(reference.get("get_resource"));
    let steps = steps.map(|it| it.as_str().map_or_else(|| it.to_string(), str::to_owned));
    let mut placeholder = format!("${{{}}}", Vec::from_iter(steps).join("."));
    while text.contains(&placeholder) || params.get(&placeholder).is_some_and(|it| it != reference)
    {
        placeholder.insert(placeholder.len() - 1, '_');
    }
    placeholder
}

/// Converts a known value. Very large or precise numbers lose digits.
pub(crate) fn to_json(value: &Value) -> Json {
    let text = json::encode(&value.unmark_deep().0).unwrap_or_default();
    serde_json::from_str(&text).unwrap_or_default()
}
