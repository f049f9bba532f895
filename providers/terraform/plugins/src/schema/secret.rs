//! Determines which values must be redacted.

use anneal_provider_core::{PropertyPath, Step};

use super::members::into_item;
use super::{Attribute, AttributeKind, Block};

/// Returns `true` if the value at `path` is a secret, is part of a secret, or contains a secret.
/// Paths outside the schema are not secret.
pub(crate) fn is_secret(block: &Block, path: &PropertyPath) -> bool {
    block_hides(block, &path.0)
}

fn block_hides(block: &Block, steps: &[Step]) -> bool {
    let (name, rest) = match steps {
        [] => return block.has_secrets(),
        [Step::Index(_), ..] => return false,
        [Step::Name(name), rest @ ..] => (name, rest),
    };
    if let Some(attribute) = block.attributes.get(name) {
        return attribute_hides(attribute, rest);
    }
    let nested = block.blocks.get(name);
    nested.is_some_and(|nested| block_hides(&nested.block, into_item(nested.nesting, rest)))
}

fn attribute_hides(attribute: &Attribute, steps: &[Step]) -> bool {
    let is_hidden = attribute.sensitive || attribute.write_only;
    let AttributeKind::Nested {
        nesting,
        attributes,
    } = &attribute.kind
    else {
        return is_hidden;
    };
    let inner = match into_item(*nesting, steps) {
        [] => return attribute.has_secrets(),
        [Step::Name(name), rest @ ..] => attributes.get(name).map(|inner| (inner, rest)),
        [Step::Index(_), ..] => None,
    };
    is_hidden || inner.is_some_and(|(inner, rest)| attribute_hides(inner, rest))
}

#[cfg(test)]
mod tests {
    use super::super::Nesting;
    use super::super::examples::{attribute, block, nested, text};
    use super::*;

    #[test]
    fn secret_paths_follow_sensitive_attributes() {
        let mut password = text();
        password.sensitive = true;
        let user = block([("name", text()), ("password", password.clone())], []);
        let login = AttributeKind::Nested {
            nesting: Nesting::Single,
            attributes: user.attributes.clone(),
        };
        let block = block(
            [("login", attribute(login)), ("token", password)],
            [("user", nested(Nesting::Map, user))],
        );
        let top = PropertyPath::property;
        for secret in [
            top("token"),
            top("token").name("a"),
            top("login"),
            top("login").name("password"),
            top("user"),
            top("user").name("eve"),
            top("user").name("eve").name("password"),
            PropertyPath::default(),
        ] {
            assert!(is_secret(&block, &secret), "{secret}");
        }
        for open in [
            top("login").name("name"),
            top("user").name("password").name("name"),
            top("other"),
            PropertyPath::default().index(0),
        ] {
            assert!(!is_secret(&block, &open), "{open}");
        }
    }
}
