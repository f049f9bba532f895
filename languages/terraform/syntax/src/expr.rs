//! The syntax tree of expressions, shared by native HCL and JSON.

use std::{fmt, sync::Arc};

use crate::{diagnostic::Diagnostic, source::Span};

/// An expression. Clones share the tree, whose height is at most [`crate::MAX_DEPTH`].
#[derive(Clone)]
pub struct Expr(Arc<Node>);

struct Node {
    kind: ExprKind,
    span: Span,
    origin: Origin,
    height: u16,
}

/// Records how an expression was written, which [`ExprKind`] does not preserve. Static analysis
/// needs this, for example to read a JSON string or an unquoted object key as a reference.
#[derive(Clone)]
pub(crate) enum Origin {
    Native,
    /// An object key without quotes or parentheses, such as `a` or `aws.west`.
    BareKey(Expr),
    /// A JSON string, with its decoded text.
    JsonString(Arc<str>),
    /// A value from a JSON document that is not a string: a number, boolean, null, array or object.
    Json,
}

/// The forms of an expression. Strings are not yet normalized to NFC.
#[derive(Clone, Debug)]
pub enum ExprKind {
    Null,
    Bool(bool),
    /// The text of a decimal number, such as `1`, `1.50` or `2e-3`. Only JSON numbers have a sign.
    Number(Arc<str>),
    /// A string or heredoc without interpolations, or a bare object key.
    String(Arc<str>),
    /// Parts to convert to strings and concatenate. Strip markers and heredoc indentation are
    /// already applied. `%{if}` is a `Conditional` part whose arms are strings or templates, and
    /// `%{for}` is a `TemplateJoin` part.
    Template(Vec<Expr>),
    /// `"${x}"` with no other text, which yields the value of `x` without conversion.
    TemplateWrap(Expr),
    /// A `%{for}` directive in a template. The inner `For` expression yields a string for each
    /// iteration, and the result is their concatenation.
    TemplateJoin(Expr),
    Tuple(Vec<Expr>),
    /// An object such as `{ a = 1 }`. In native syntax, the last of several equal keys wins. In
    /// JSON ([`Expr::is_json`]), a repeated key is an evaluation error.
    Object(Vec<ObjectItem>),
    /// A name with all attributes and literal indexes that directly follow: `a.b[0]["c"]`.
    Traversal(Traversal),
    /// Attribute accesses, indexes or splats that cannot be part of a static `Traversal`, as in
    /// `f(x).a`. A traversal ends at the first computed index or splat, so `a.b[i].c` has the base
    /// `a.b` and the accessors `[i]` and `.c`.
    Access {
        base: Expr,
        accessors: Vec<Accessor>,
    },
    Call(Box<Call>),
    Unary(UnaryOp, Expr),
    Binary(BinaryOp, Expr, Expr),
    Conditional {
        condition: Expr,
        then: Expr,
        otherwise: Expr,
    },
    For(Box<For>),
    Parens(Expr),
    /// An expression that fails when evaluated: an ambiguous object key such as `a.b`, or a JSON
    /// string that is not a valid template. Parsing does not reject these forms, because both are
    /// valid in places that are never evaluated.
    Invalid(Box<Diagnostic>),
}

/// A name or a block label, with its location.
#[derive(Clone, Debug)]
pub struct Ident {
    pub name: Arc<str>,
    pub span: Span,
}

#[derive(Clone, Debug)]
pub struct ObjectItem {
    /// The item's key. An unquoted name, as in `{ a = 1 }`, is stored as a string literal, so keys
    /// need no special handling during evaluation.
    pub key: Expr,
    pub value: Expr,
}

/// A static reference such as `aws_instance.web[0].id`.
#[derive(Clone, Debug)]
pub struct Traversal {
    pub root: Ident,
    pub steps: Vec<Step>,
}

#[derive(Clone, Debug)]
pub struct Step {
    pub kind: StepKind,
    pub span: Span,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum StepKind {
    /// `.name`
    Attr(Arc<str>),
    /// `[0]` or the legacy form `.0`, with the text of the number.
    Index(Arc<str>),
    /// `["key"]`
    Key(Arc<str>),
}

#[derive(Clone, Debug)]
pub struct Accessor {
    pub kind: AccessorKind,
    pub span: Span,
}

#[derive(Clone, Debug)]
pub enum AccessorKind {
    /// `.name`
    Attr(Arc<str>),
    /// `[key]` or the legacy form `.0`.
    Index(Expr),
    /// `[*]` or `.*`, with the accessors to apply to each element. `x[*].a[0]` holds both `.a`
    /// and `[0]`, whereas `x.*.a[0]` holds only `.a` and is followed by `[0]`.
    Splat(Vec<Accessor>),
}

#[derive(Clone, Debug)]
pub struct Call {
    /// The full name, such as `length` or `provider::aws::arn_parse`.
    pub name: Ident,
    pub args: Vec<Expr>,
    /// Whether the last argument is followed by `...`.
    pub expand_last: bool,
}

/// `[for k, v in collection : value if condition]`, or the object form with `key => value`.
#[derive(Clone, Debug)]
pub struct For {
    pub key_var: Option<Arc<str>>,
    pub value_var: Arc<str>,
    pub collection: Expr,
    /// The key in `{for ... : key => value}`. `None` for the tuple form, `[for ... : value]`.
    pub key: Option<Expr>,
    pub value: Expr,
    pub condition: Option<Expr>,
    /// Whether the value is followed by `...`, which groups the values by key.
    pub group: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum UnaryOp {
    Negate,
    Not,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BinaryOp {
    Or,
    And,
    Equal,
    NotEqual,
    Less,
    LessOrEqual,
    Greater,
    GreaterOrEqual,
    Add,
    Subtract,
    Multiply,
    Divide,
    Modulo,
}

impl UnaryOp {
    pub fn symbol(self) -> &'static str {
        match self {
            Self::Negate => "-",
            Self::Not => "!",
        }
    }
}

impl BinaryOp {
    pub fn symbol(self) -> &'static str {
        match self {
            Self::Or => "||",
            Self::And => "&&",
            Self::Equal => "==",
            Self::NotEqual => "!=",
            Self::Less => "<",
            Self::LessOrEqual => "<=",
            Self::Greater => ">",
            Self::GreaterOrEqual => ">=",
            Self::Add => "+",
            Self::Subtract => "-",
            Self::Multiply => "*",
            Self::Divide => "/",
            Self::Modulo => "%",
        }
    }
}

impl Expr {
    pub fn new(kind: ExprKind, span: Span) -> Self {
        Self::with_origin(kind, span, Origin::Native)
    }

    pub(crate) fn with_origin(kind: ExprKind, span: Span, origin: Origin) -> Self {
        let mut below = 0;
        kind.for_each_child(&mut |child| below = below.max(child.0.height));
        if let ExprKind::Access { accessors, .. } = &kind {
            below = below.saturating_add(splat_depth(accessors));
        }
        Self(Arc::new(Node {
            kind,
            span,
            origin,
            height: below.saturating_add(1),
        }))
    }

    pub fn kind(&self) -> &ExprKind {
        &self.0.kind
    }

    pub fn span(&self) -> &Span {
        &self.0.span
    }

    /// Returns whether the expression was parsed from a JSON value.
    pub fn is_json(&self) -> bool {
        matches!(self.origin(), Origin::Json | Origin::JsonString(_))
    }

    /// Returns the number of levels of the tree, which is 1 for a literal.
    pub fn height(&self) -> usize {
        self.0.height.into()
    }

    pub(crate) fn origin(&self) -> &Origin {
        &self.0.origin
    }
}

impl fmt::Debug for Expr {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.kind().fmt(f)
    }
}

impl ExprKind {
    /// Calls `visit` with each direct subexpression, in source order.
    pub fn for_each_child<'a>(&'a self, visit: &mut dyn FnMut(&'a Expr)) {
        match self {
            Self::Null | Self::Bool(_) | Self::Number(_) | Self::String(_) => {}
            Self::Traversal(_) | Self::Invalid(_) => {}
            Self::Template(items) | Self::Tuple(items) => items.iter().for_each(visit),
            Self::TemplateWrap(inner)
            | Self::TemplateJoin(inner)
            | Self::Unary(_, inner)
            | Self::Parens(inner) => visit(inner),
            Self::Object(items) => {
                let pairs = items.iter().flat_map(|item| [&item.key, &item.value]);
                pairs.for_each(visit);
            }
            Self::Access { base, accessors } => {
                visit(base);
                for_each_index(accessors, visit);
            }
            Self::Call(call) => call.args.iter().for_each(visit),
            Self::Binary(_, left, right) => [left, right].into_iter().for_each(visit),
            Self::Conditional {
                condition,
                then,
                otherwise,
            } => [condition, then, otherwise].into_iter().for_each(visit),
            Self::For(each) => {
                visit(&each.collection);
                each.scoped().for_each(visit);
            }
        }
    }
}

fn for_each_index<'a>(accessors: &'a [Accessor], visit: &mut dyn FnMut(&'a Expr)) {
    for accessor in accessors {
        match &accessor.kind {
            AccessorKind::Attr(_) => {}
            AccessorKind::Index(key) => visit(key),
            AccessorKind::Splat(each) => for_each_index(each, visit),
        }
    }
}

fn splat_depth(accessors: &[Accessor]) -> u16 {
    let depths = accessors.iter().map(|accessor| match &accessor.kind {
        AccessorKind::Splat(each) => splat_depth(each).saturating_add(1),
        _ => 0,
    });
    depths.max().unwrap_or(0)
}

impl For {
    /// Returns the subexpressions that can use the iteration variables.
    pub fn scoped(&self) -> impl Iterator<Item = &Expr> {
        self.key.iter().chain([&self.value]).chain(&self.condition)
    }
}

impl Ident {
    pub fn as_str(&self) -> &str {
        &self.name
    }
}

impl fmt::Display for Ident {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.name)
    }
}

impl Traversal {
    pub fn span(&self) -> Span {
        let last = self.steps.last().map_or(&self.root.span, |step| &step.span);
        self.root.span.to(last)
    }

    /// Returns the name of the step at `index`, if that step is an attribute.
    pub fn attr(&self, index: usize) -> Option<&str> {
        match &self.steps.get(index)?.kind {
            StepKind::Attr(name) => Some(name),
            _ => None,
        }
    }
}

impl fmt::Display for Traversal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.root)?;
        self.steps.iter().try_for_each(|step| step.kind.fmt(f))
    }
}

impl fmt::Display for StepKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Attr(name) => write!(f, ".{name}"),
            Self::Index(number) => write!(f, "[{number}]"),
            Self::Key(key) => write!(f, "[{}]", quote(key)),
        }
    }
}

/// Returns `text` as a quoted string of the native syntax.
pub fn quote(text: &str) -> String {
    let mut quoted = String::from('"');
    let mut characters = text.chars().peekable();
    while let Some(character) = characters.next() {
        match character {
            '"' | '\\' | '\n' | '\r' | '\t' => quoted.extend(character.escape_default()),
            '$' | '%' if characters.peek() == Some(&'{') => quoted.extend([character; 2]),
            _ if character.is_control() => {
                quoted.push_str(&format!("\\u{:04x}", u32::from(character)));
            }
            _ => quoted.push(character),
        }
    }
    quoted + "\""
}
