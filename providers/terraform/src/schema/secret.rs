//! Determines which values must be redacted.

use anneal_provider::{PropertyPath, Step};

use super::members::into_item;
use super::{Attribute, AttributeKind, Block};

impl Block {
    /// Returns `true` if the value at `path` is a secret, is part of a secret, or contains a
    /// secret. Paths outside the schema are not secret.
    pub fn is_secret(&self, path: &PropertyPath) -> bool {
        self.hides(&path.0)
    }

    fn hides(&self, steps: &[Step]) -> bool {
        let (name, rest) = match steps {
            [] => return self.has_secrets(),
            [Step::Index(_), ..] => return false,
            [Step::Name(name), rest @ ..] => (name, rest),
        };
        if let Some(attribute) = self.attributes.get(name) {
            return attribute.hides(rest);
        }
        let nested = self.blocks.get(name);
        nested.is_some_and(|nested| nested.block.hides(into_item(nested.nesting, rest)))
    }

    /// Returns `true` if any attribute in the block is secret, at any depth.
    pub fn has_secrets(&self) -> bool {
        let blocks = &self.blocks;
        self.attributes.values().any(Attribute::has_secrets)
            || blocks.values().any(|nested| nested.block.has_secrets())
    }
}

impl Attribute {
    /// Returns `true` if this attribute or any nested attribute is sensitive or write-only.
    pub fn has_secrets(&self) -> bool {
        self.is_hidden()
            || match &self.kind {
                AttributeKind::Value(_) => false,
                AttributeKind::Nested { attributes, .. } => {
                    attributes.values().any(Self::has_secrets)
                }
            }
    }

    fn is_hidden(&self) -> bool {
        self.sensitive || self.write_only
    }

    fn hides(&self, steps: &[Step]) -> bool {
        let AttributeKind::Nested {
            nesting,
            attributes,
        } = &self.kind
        else {
            return self.is_hidden();
        };
        let inner = match into_item(*nesting, steps) {
            [] => return self.has_secrets(),
            [Step::Name(name), rest @ ..] => attributes.get(name).map(|inner| (inner, rest)),
            [Step::Index(_), ..] => None,
        };
        self.is_hidden() || inner.is_some_and(|(inner, rest)| inner.hides(rest))
    }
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
            assert!(block.is_secret(&secret), "{secret}");
        }
        for open in [
            top("login").name("name"),
            top("user").name("password").name("name"),
            top("other"),
            PropertyPath::default().index(0),
        ] {
            assert!(!block.is_secret(&open), "{open}");
        }
    }
}
