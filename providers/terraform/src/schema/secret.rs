//! Which values nobody should see.

use anneal_provider::{PropertyPath, Step};

use super::members::into_item;
use super::{Attribute, AttributeKind, Block};

impl Block {
    /// Whether the value at this path is secret, or a part of one that is, or holds one. What the schema does not know is not.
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

    /// Whether anything in it is secret.
    pub fn has_secrets(&self) -> bool {
        let blocks = &self.blocks;
        self.attributes.values().any(Attribute::has_secrets)
            || blocks.values().any(|nested| nested.block.has_secrets())
    }
}

impl Attribute {
    /// Whether it is secret, or something in it. What no state may hold is.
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
    fn a_path_is_secret_where_the_schema_says_so() {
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
