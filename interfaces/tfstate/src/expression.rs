//! Reduces an HCL expression to the parts through which values pass unchanged.
//!
//! Expressions are not evaluated. Arithmetic, comparisons and string templates become
//! [`Expression::Computed`].

use anneal_hcl_syntax::{Accessor, AccessorKind, Call, Expr, ExprKind, ObjectItem, Step, StepKind};
use serde_json::Value as Json;

use crate::outline::literal;

/// The implicit loop variable of a splat expression. No identifier has this name.
const SPLAT_ITEM: &str = "*";
/// Maximum number of consecutive splats and accesses. Each splat deepens the expression.
const ACCESSORS_MAX: usize = 64;

/// The structure of an expression.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Expression {
    /// A string, a number, a boolean or null.
    Literal(Json),
    /// The first name of a reference: `var`, `local`, `aws_vpc`, or a loop variable.
    Name(String),
    /// An expression followed by attribute and index accesses.
    Traversal(Box<Expression>, Vec<Access>),
    /// A tuple, such as `[a, b]`.
    Tuple(Vec<Expression>),
    /// An object, such as `{ key = value }`. A computed key is `None`.
    Object(Vec<(Option<String>, Expression)>),
    /// A function call, with the function's name and arguments.
    Call(String, Vec<Expression>),
    /// The two branches of a conditional expression.
    Either(Box<[Expression; 2]>),
    /// A `for` expression or a splat.
    For {
        /// The variable bound to each key, if declared.
        key: Option<String>,
        /// The variable that holds each element.
        item: String,
        /// The collection being iterated.
        collection: Box<Expression>,
        /// The value produced for each element.
        result: Box<Expression>,
    },
    /// A value derived from other values.
    Computed,
}

/// A step of a traversal.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Access {
    /// An attribute access, `.name`.
    Attribute(String),
    /// An index access, `[key]`.
    Index(Expression),
}

impl Expression {
    pub(crate) fn of(expr: &Expr) -> Self {
        match expr.kind() {
            ExprKind::Null | ExprKind::Bool(_) | ExprKind::Number(_) | ExprKind::String(_) => {
                literal(expr).map_or(Self::Computed, Self::Literal)
            }
            ExprKind::Parens(inner) | ExprKind::TemplateWrap(inner) => Self::of(inner),
            ExprKind::Tuple(elements) => Self::Tuple(elements.iter().map(Self::of).collect()),
            ExprKind::Object(items) => Self::Object(items.iter().map(entry).collect()),
            ExprKind::Traversal(traversal) => {
                let root = Self::Name(traversal.root.to_string());
                traversal.steps.iter().map(step).fold(root, Self::then)
            }
            ExprKind::Access { base, accessors } if accessors.len() <= ACCESSORS_MAX => {
                accessors.iter().fold(Self::of(base), Self::access)
            }
            ExprKind::Call(call) => Self::call(call),
            ExprKind::Conditional {
                then, otherwise, ..
            } => Self::Either(Box::new([then, otherwise].map(Self::of))),
            ExprKind::For(each) => Self::For {
                key: each.key_var.as_deref().map(str::to_owned),
                item: each.value_var.to_string(),
                collection: Box::new(Self::of(&each.collection)),
                result: Box::new(match each.group {
                    true => Self::Computed,
                    false => Self::of(&each.value),
                }),
            },
            _ => Self::Computed,
        }
    }

    fn call(call: &Call) -> Self {
        let mut arguments: Vec<Self> = call.args.iter().map(Self::of).collect();
        // `f(list...)` passes the elements of the list as arguments.
        if let Some(list) = arguments.pop_if(|_| call.expand_last) {
            arguments.push(list.then(Access::Index(Self::Computed)));
        }
        Self::Call(call.name.to_string(), arguments)
    }

    fn access(self, accessor: &Accessor) -> Self {
        match &accessor.kind {
            AccessorKind::Attr(name) => self.then(Access::Attribute(name.to_string())),
            AccessorKind::Index(key) => self.then(Access::Index(Self::of(key))),
            AccessorKind::Splat(each) if each.len() <= ACCESSORS_MAX => {
                let item = Self::Name(SPLAT_ITEM.to_owned());
                Self::For {
                    key: None,
                    item: SPLAT_ITEM.to_owned(),
                    collection: Box::new(self),
                    result: Box::new(each.iter().fold(item, Self::access)),
                }
            }
            AccessorKind::Splat(_) => Self::Computed,
        }
    }

    fn then(self, access: Access) -> Self {
        match self {
            Self::Traversal(base, mut accesses) => {
                accesses.push(access);
                Self::Traversal(base, accesses)
            }
            base => Self::Traversal(Box::new(base), vec![access]),
        }
    }
}

fn entry(item: &ObjectItem) -> (Option<String>, Expression) {
    let key = match Expression::of(&item.key) {
        Expression::Literal(Json::String(key)) => Some(key),
        _ => None,
    };
    (key, Expression::of(&item.value))
}

fn step(step: &Step) -> Access {
    match &step.kind {
        StepKind::Attr(name) => Access::Attribute(name.to_string()),
        StepKind::Key(key) => Access::Index(Expression::Literal(Json::from(&**key))),
        StepKind::Index(number) => {
            let number = serde_json::from_str(number);
            Access::Index(number.map_or(Expression::Computed, Expression::Literal))
        }
    }
}
