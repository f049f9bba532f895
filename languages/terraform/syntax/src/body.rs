//! Bodies, attributes and blocks, with the same interface for native HCL and JSON.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use crate::{
    diagnostic::{Diagnostic, Diagnostics},
    expr::{Expr, ExprKind, Ident, ObjectItem, Origin},
    source::Span,
};

/// Name of the property that holds a comment in a JSON body.
const JSON_COMMENT: &str = "//";

/// The contents of a file or a block. Clones share the contents.
///
/// In JSON syntax, blocks and attributes look the same. The caller of [`Body::content`] must
/// therefore specify which names are blocks.
#[derive(Clone, Debug)]
pub struct Body {
    items: Arc<[Item]>,
    span: Span,
}

#[derive(Clone, Debug)]
pub(crate) enum Item {
    Attribute(Attribute),
    Block(Block),
    /// A JSON property. Only the schema can tell whether the property is an attribute or holds
    /// nested blocks.
    Property(Attribute),
}

#[derive(Clone, Debug)]
pub struct Attribute {
    pub name: Ident,
    pub expr: Expr,
}

#[derive(Clone, Debug)]
pub struct Block {
    /// The block type, such as `resource`.
    pub kind: Ident,
    pub labels: Vec<Ident>,
    pub body: Body,
    /// The header: the block type and the labels.
    pub span: Span,
}

/// The attributes and blocks of a body, each in source order. Attribute names are unique.
#[derive(Clone, Debug, Default)]
pub struct Content {
    pub attributes: Vec<Attribute>,
    pub blocks: Vec<Block>,
}

impl Attribute {
    /// Returns the range from the name to the end of the expression.
    pub fn span(&self) -> Span {
        self.name.span.to(self.expr.span())
    }
}

impl Item {
    fn name(&self) -> &Ident {
        match self {
            Self::Attribute(attribute) | Self::Property(attribute) => &attribute.name,
            Self::Block(block) => &block.kind,
        }
    }
}

impl Body {
    pub(crate) fn from_items(items: Vec<Item>, span: Span) -> Self {
        let items = items.into();
        Self { items, span }
    }

    /// Creates a body from decoded parts.
    pub fn new(content: Content, span: Span) -> Self {
        let attributes = content.attributes.into_iter().map(Item::Attribute);
        let blocks = content.blocks.into_iter().map(Item::Block);
        Self::from_items(attributes.chain(blocks).collect(), span)
    }

    pub fn empty(span: Span) -> Self {
        Self::from_items(Vec::new(), span)
    }

    /// Interprets a JSON object, or an array of objects, as a body.
    pub(crate) fn from_json(value: &Expr, diagnostics: &mut Diagnostics) -> Self {
        let items = properties(value, diagnostics)
            .into_iter()
            .filter(|property| property.name.as_str() != JSON_COMMENT)
            .map(Item::Property);
        Self::from_items(items.collect(), value.span().clone())
    }

    /// Returns the span from the opening to the closing brace, or the whole file for a top-level
    /// body.
    pub fn span(&self) -> &Span {
        &self.span
    }

    pub fn is_empty(&self) -> bool {
        self.items.is_empty()
    }

    /// Returns the name of each attribute and the type of each block, in source order.
    pub fn names(&self) -> impl Iterator<Item = &Ident> {
        self.items.iter().map(Item::name)
    }

    /// Splits the body into attributes and blocks.
    ///
    /// `labels(name)` must return the expected number of labels if `name` is a block type, and
    /// `None` otherwise. A block with the wrong number of labels is reported and dropped.
    ///
    /// If `labels` returns `None`, a JSON property becomes an attribute, and an item in native
    /// syntax is returned as written. The caller must reject unknown names itself.
    pub fn content(
        &self,
        labels: impl Fn(&str) -> Option<usize>,
        diagnostics: &mut Diagnostics,
    ) -> Content {
        let mut content = Content::default();
        let mut seen = BTreeMap::new();
        for item in self.items.iter() {
            match (item, labels(item.name().as_str())) {
                (Item::Attribute(attribute), _) => content.attributes.push(attribute.clone()),
                (Item::Block(block), Some(count)) if block.labels.len() != count => {
                    diagnostics.push(wrong_labels(block, count));
                }
                (Item::Block(block), _) => content.blocks.push(block.clone()),
                (Item::Property(Attribute { name, expr }), Some(count)) => {
                    json_blocks(name, &[], count, expr, &mut content.blocks, diagnostics);
                }
                (Item::Property(attribute), None) => {
                    let name = &attribute.name;
                    match seen.insert(name.as_str(), &name.span) {
                        Some(first) => diagnostics.push(duplicate_attribute(name, first)),
                        None => content.attributes.push(attribute.clone()),
                    }
                }
            }
        }
        content
    }

    /// Extracts the items named in `attributes` and `blocks`, and reports every other item as an
    /// error. Each entry of `blocks` is `(block type, number of labels)`.
    pub fn decode(
        &self,
        attributes: &[&str],
        blocks: &[(&str, usize)],
        diagnostics: &mut Diagnostics,
    ) -> Content {
        let (content, rest) = self.decode_partial(attributes, blocks, diagnostics);
        for item in rest.items.iter() {
            let known = attributes.iter().chain(blocks.iter().map(|(name, _)| name));
            let is_block = matches!(item, Item::Block(_));
            diagnostics.push(unsupported(item.name(), is_block, known.copied()));
        }
        content
    }

    /// Like [`Body::decode`], but returns unrecognized items in a separate `Body` instead of
    /// reporting them as errors.
    pub fn decode_partial(
        &self,
        attributes: &[&str],
        blocks: &[(&str, usize)],
        diagnostics: &mut Diagnostics,
    ) -> (Content, Body) {
        let labels = |name: &str| Some(blocks.iter().find(|(kind, _)| *kind == name)?.1);
        let (listed, rest) = self.items.iter().cloned().partition(|item| {
            let name = item.name().as_str();
            match item {
                Item::Attribute(_) => attributes.contains(&name),
                Item::Block(_) => labels(name).is_some(),
                Item::Property(_) => attributes.contains(&name) || labels(name).is_some(),
            }
        });
        let body = |items| Self::from_items(items, self.span.clone());
        (body(listed).content(labels, diagnostics), body(rest))
    }

    /// Returns all items as attributes, and reports blocks as errors.
    pub fn attributes(&self, diagnostics: &mut Diagnostics) -> Vec<Attribute> {
        let content = self.content(|_| None, diagnostics);
        diagnostics.extend(content.blocks.iter().map(|block| {
            Diagnostic::error(format!("unexpected block `{}`", block.kind))
                .with_detail("Only arguments (`name = value`) are allowed here.")
                .at(&block.kind.span)
        }));
        content.attributes
    }

    /// Returns the items of `self` followed by the items of `other`.
    pub fn concat(&self, other: &Self) -> Self {
        let items = self.items.iter().chain(other.items.iter()).cloned();
        Self::from_items(items.collect(), self.span.clone())
    }

    /// Applies the body of an override file: each name in `other` replaces all items of that name.
    /// A `dynamic` block counts as a block of the type that its label names.
    pub fn overridden_by(&self, other: &Self) -> Self {
        let (base, other) = (self.with_dynamic_blocks(), other.with_dynamic_blocks());
        let replaced: BTreeSet<&str> = other.iter().map(generated_name).collect();
        let kept = base
            .iter()
            .filter(|item| !replaced.contains(generated_name(item)));
        Self::from_items(kept.chain(&other).cloned().collect(), self.span.clone())
    }

    /// Returns the body's items, converting each JSON property named `dynamic` to `dynamic` blocks.
    /// A malformed property is left unchanged.
    fn with_dynamic_blocks(&self) -> Vec<Item> {
        let convert = |item: &Item| {
            if let Item::Property(Attribute { name, expr }) = item
                && name.as_str() == "dynamic"
            {
                let (mut blocks, mut errors) = (Vec::new(), Vec::new());
                json_blocks(name, &[], 1, expr, &mut blocks, &mut errors);
                if errors.is_empty() {
                    return blocks.into_iter().map(Item::Block).collect();
                }
            }
            vec![item.clone()]
        };
        self.items.iter().flat_map(convert).collect()
    }
}

fn generated_name(item: &Item) -> &str {
    match item {
        Item::Block(block) if block.kind.as_str() == "dynamic" => {
            block.labels.first().unwrap_or(&block.kind).as_str()
        }
        _ => item.name().as_str(),
    }
}

impl Content {
    pub fn attribute(&self, name: &str) -> Option<&Attribute> {
        let mut attributes = self.attributes.iter();
        attributes.find(|attribute| attribute.name.as_str() == name)
    }

    /// Returns the expression of the attribute `name`.
    pub fn expr(&self, name: &str) -> Option<&Expr> {
        self.attribute(name).map(|attribute| &attribute.expr)
    }

    pub fn blocks_of<'a>(&'a self, kind: &'a str) -> impl Iterator<Item = &'a Block> {
        let blocks = self.blocks.iter();
        blocks.filter(move |block| block.kind.as_str() == kind)
    }
}

/// Returns the error for an attribute or block that is not among the `known` names of its body.
pub fn unsupported<'a>(
    name: &Ident,
    is_block: bool,
    known: impl IntoIterator<Item = &'a str>,
) -> Diagnostic {
    let noun = if is_block { "block" } else { "argument" };
    let detail = match closest(name.as_str(), known) {
        Some(same) if same == name.as_str() && is_block => {
            format!("`{name}` is an argument. Write `{name} = ...`.")
        }
        Some(same) if same == name.as_str() => {
            format!("`{name}` is a block. Write `{name} {{ ... }}` without `=`.")
        }
        Some(similar) => format!("Did you mean `{similar}`?"),
        None => String::new(),
    };
    Diagnostic::error(format!("unsupported {noun} `{name}`"))
        .with_detail(detail)
        .at(&name.span)
}

/// Returns the candidate that is most similar to `name`, if `name` could be a misspelling.
pub fn closest<'a>(name: &str, candidates: impl IntoIterator<Item = &'a str>) -> Option<&'a str> {
    /// Longer names get no suggestion, because the comparison takes quadratic time.
    const MAX_NAME_BYTES: usize = 100;
    let limit = (name.len() / 3).clamp(1, 2);
    let comparable =
        |other: &&str| name.len() <= MAX_NAME_BYTES && other.len().abs_diff(name.len()) <= limit;
    (candidates.into_iter().filter(comparable))
        .map(|candidate| (strsim::osa_distance(name, candidate), candidate))
        .filter(|(distance, _)| *distance <= limit)
        .min()
        .map(|(_, candidate)| candidate)
}

pub(crate) fn duplicate_attribute(name: &Ident, first: &Span) -> Diagnostic {
    Diagnostic::error(format!("duplicate argument `{name}`"))
        .with_detail(format!("The argument is already set at {first}."))
        .at(&name.span)
}

fn wrong_labels(block: &Block, expected: usize) -> Diagnostic {
    let expected = match expected {
        0 => "no labels".to_owned(),
        1 => "1 label".to_owned(),
        _ => format!("{expected} labels"),
    };
    let (kind, found) = (&block.kind, block.labels.len());
    Diagnostic::error(format!(
        "a `{kind}` block takes {expected}, but has {found}"
    ))
    .at(&block.span)
}

/// Returns the properties of a JSON object, or of all objects in an array.
fn properties(value: &Expr, diagnostics: &mut Diagnostics) -> Vec<Attribute> {
    let objects = match value.kind() {
        ExprKind::Null => &[],
        ExprKind::Tuple(elements) => elements.as_slice(),
        _ => std::slice::from_ref(value),
    };
    let mut found = Vec::new();
    for object in objects {
        match object.kind() {
            ExprKind::Object(items) => found.extend(items.iter().filter_map(property)),
            _ => diagnostics.push(expected_object(object)),
        }
    }
    found
}

fn property(item: &ObjectItem) -> Option<Attribute> {
    let Origin::JsonString(name) = item.key.origin() else {
        return None;
    };
    let name = Ident {
        name: name.clone(),
        span: item.key.span().clone(),
    };
    let expr = item.value.clone();
    Some(Attribute { name, expr })
}

fn expected_object(value: &Expr) -> Diagnostic {
    Diagnostic::error("expected a JSON object")
        .with_detail("Blocks and their labels are written as objects, or as arrays of objects.")
        .at(value.span())
}

/// Collects the blocks in a JSON value. Each block label is a level of nesting, as in `{"aws_vpc":
/// {"main": {...}}}`. `labels` holds the labels read so far, and `missing` is the number still to
/// read.
fn json_blocks(
    kind: &Ident,
    labels: &[Ident],
    missing: usize,
    value: &Expr,
    blocks: &mut Vec<Block>,
    diagnostics: &mut Diagnostics,
) {
    if missing > 0 {
        let reported = diagnostics.len();
        let properties = properties(value, diagnostics);
        if properties.is_empty() && diagnostics.len() == reported {
            let error = Diagnostic::error(format!("missing label for a `{kind}` block"))
                .with_detail(
                    "In JSON, write a block label as an object key, as in `{\"LABEL\": {...}}`. \
                     Add the label, or remove the block.",
                );
            diagnostics.push(error.at(value.span()));
        }
        for Attribute { name, expr } in properties {
            let labels = [labels, &[name]].concat();
            json_blocks(kind, &labels, missing - 1, &expr, blocks, diagnostics);
        }
        return;
    }
    let bodies = match value.kind() {
        ExprKind::Null => &[],
        ExprKind::Tuple(elements) => elements.as_slice(),
        ExprKind::Object(_) => std::slice::from_ref(value),
        _ => return diagnostics.push(expected_object(value)),
    };
    blocks.extend(bodies.iter().map(|body| Block {
        kind: kind.clone(),
        labels: labels.to_vec(),
        body: Body::from_json(body, diagnostics),
        span: labels.last().unwrap_or(kind).span.clone(),
    }));
}
