//! The stored form of an operation: a name and a parameter.

use std::sync::Arc;

use anneal_definition::value::Value as Plain;
use anneal_tf_syntax::{BinaryOp, UnaryOp};

use super::{AttributeRef, Hop, MAX_LEVELS, Operation};
use crate::data::{
    as_integer, as_list, constraint_from_plain, constraint_to_plain, integer, text,
    type_from_plain, type_to_plain, typed_from_plain, typed_to_plain,
};

const UNARY: [UnaryOp; 2] = [UnaryOp::Negate, UnaryOp::Not];
const BINARY: [BinaryOp; 13] = [
    BinaryOp::Or,
    BinaryOp::And,
    BinaryOp::Equal,
    BinaryOp::NotEqual,
    BinaryOp::Less,
    BinaryOp::LessOrEqual,
    BinaryOp::Greater,
    BinaryOp::GreaterOrEqual,
    BinaryOp::Add,
    BinaryOp::Subtract,
    BinaryOp::Multiply,
    BinaryOp::Divide,
    BinaryOp::Modulo,
];

impl Operation {
    pub(crate) fn encode(&self) -> [Plain; 2] {
        let either = |flag: &bool, set, unset| if *flag { set } else { unset };
        let (name, parameter) = match self {
            Self::Constant(value) => ("value", typed_to_plain(value)),
            Self::Attribute(it) => {
                let parts = [
                    text(&it.resource),
                    text(&it.attribute),
                    type_to_plain(&it.ty),
                ];
                (
                    either(&it.sensitive, "secret", "get"),
                    Plain::List(parts.into()),
                )
            }
            Self::Variable { level, is_key } => (either(is_key, "key", "item"), integer(*level)),
            Self::Failure(message) => ("fail", text(message)),
            Self::Tuple => ("tuple", Plain::Null),
            Self::Object => ("object", Plain::Null),
            Self::Template => ("template", Plain::Null),
            Self::TemplateJoin => ("join", Plain::Null),
            Self::Access(hops) => ("access", encode_hops(hops)),
            Self::Call { name, expand_last } => (either(expand_last, "expand", "call"), text(name)),
            Self::Unary(operator) => ("unary", text(operator.symbol())),
            Self::Binary(operator) => ("binary", text(operator.symbol())),
            Self::Conditional => ("if", Plain::Null),
            Self::For { level, group } => (either(group, "group", "for"), integer(*level)),
            Self::Convert(constraint) => ("convert", constraint_to_plain(constraint)),
            Self::Default => ("default", Plain::Null),
            Self::Bcrypt(salt) => (
                "bcrypt",
                text(&format!("{:032x}", u128::from_be_bytes(*salt))),
            ),
            Self::TypeOf => ("type", Plain::Null),
        };
        [text(name), parameter]
    }

    pub(crate) fn decode(name: &str, parameter: &Plain) -> Option<Self> {
        let level = || as_integer(parameter).filter(|level| *level < MAX_LEVELS);
        Some(match (name, parameter) {
            ("value", _) => Self::Constant(typed_from_plain(parameter)?),
            ("get" | "secret", _) => {
                let [Plain::Text(resource), Plain::Text(attribute), ty] = as_list(parameter)?
                else {
                    return None;
                };
                Self::Attribute(Arc::new(AttributeRef {
                    resource: resource.as_str().into(),
                    attribute: attribute.as_str().into(),
                    ty: type_from_plain(ty)?,
                    sensitive: name == "secret",
                }))
            }
            ("key" | "item", _) => Self::Variable {
                level: level()?,
                is_key: name == "key",
            },
            ("fail", Plain::Text(message)) => Self::Failure(message.clone()),
            ("tuple", _) => Self::Tuple,
            ("object", _) => Self::Object,
            ("template", _) => Self::Template,
            ("join", _) => Self::TemplateJoin,
            ("access", _) => Self::Access(decode_hops(parameter)?),
            ("call" | "expand", Plain::Text(function)) => Self::Call {
                name: function.as_str().into(),
                expand_last: name == "expand",
            },
            ("unary", Plain::Text(symbol)) => {
                Self::Unary(UNARY.into_iter().find(|it| it.symbol() == symbol)?)
            }
            ("binary", Plain::Text(symbol)) => {
                Self::Binary(BINARY.into_iter().find(|it| it.symbol() == symbol)?)
            }
            ("if", _) => Self::Conditional,
            ("for" | "group", _) => Self::For {
                level: level()?,
                group: name == "group",
            },
            ("convert", _) => Self::Convert(constraint_from_plain(parameter)?),
            ("default", _) => Self::Default,
            ("bcrypt", Plain::Text(salt)) => {
                Self::Bcrypt(u128::from_str_radix(salt, 16).ok()?.to_be_bytes())
            }
            ("type", _) => Self::TypeOf,
            _ => return None,
        })
    }
}

/// Encodes an access chain such as `.a[i][*].b` as a list. An attribute becomes its name, and a
/// splat becomes a nested list. An index becomes null, because its key is stored as a separate
/// operand.
fn encode_hops(hops: &[Hop]) -> Plain {
    let encoded = hops.iter().map(|hop| match hop {
        Hop::Attribute(name) => text(name),
        Hop::Index => Plain::Null,
        Hop::Splat(each) => encode_hops(each),
    });
    Plain::List(encoded.collect())
}

fn decode_hops(plain: &Plain) -> Option<Vec<Hop>> {
    let decoded = as_list(plain)?.iter().map(|hop| match hop {
        Plain::Text(name) => Some(Hop::Attribute(name.as_str().into())),
        Plain::Null => Some(Hop::Index),
        each => decode_hops(each).map(Hop::Splat),
    });
    decoded.collect()
}
