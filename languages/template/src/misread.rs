//! Words and numbers that stand without quotes and are something else to YAML than to most people: `NO`, `0644`, `12:30`, `1.10`.
//! Knows scalars, not what they are for.

use anneal_definition::value::{Value, float_text, number_text};
use anneal_definition::{Kind, Position, PropertySchema};

use crate::tree::{NodeKind, NodeRef};

/// What is wanted where a scalar stands, from what is misread most to what is misread least.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Wanted {
    /// Text.
    Text,
    /// Anything, so that most numbers and `yes` are meant as what they are.
    Anything,
    /// A number.
    Number,
}

/// A scalar that becomes something else than what is written.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Misread {
    /// Keys and indices that lead to it.
    pub(crate) path: Vec<String>,
    pub(crate) position: Position,
    written: String,
    /// What YAML makes of it, in words.
    read_as: String,
    /// Where it is hardly meant so: also where this or less is wanted.
    surprises: Wanted,
}

/// How many misread scalars of one value are told.
const MOST: usize = 1000;

impl Misread {
    /// If the scalar is one.
    pub(crate) fn of(node: NodeRef<'_>) -> Option<Self> {
        let written = node.written();
        let (read_as, surprises) = match node.kind() {
            NodeKind::Bool(flag) => {
                if written.eq_ignore_ascii_case("true") || written.eq_ignore_ascii_case("false") {
                    return None;
                }
                // Countries and states, rather than switches.
                let is_code = matches!(written, "NO" | "ON");
                let surprises = if is_code {
                    Wanted::Anything
                } else {
                    Wanted::Text
                };
                (format!("the boolean {flag}"), surprises)
            }
            NodeKind::Int => {
                // Nearly all are as they are written.
                if !is_odd_integer(written) {
                    return None;
                }
                let number = node.number()?.to_string();
                if number == written {
                    return None;
                }
                let digits = written.trim_start_matches(['-', '+']);
                let is_octal = digits.starts_with('0')
                    && !digits.starts_with("0x")
                    && !digits.starts_with("0b");
                let surprises = match written {
                    _ if is_octal || written.contains(':') => Wanted::Number,
                    _ if written.starts_with('+') => Wanted::Anything,
                    _ => Wanted::Text,
                };
                (format!("the number {number}"), surprises)
            }
            NodeKind::Float => {
                let number = node.number()?;
                let text = number_text(&number);
                if text == written || number.as_f64().map(float_text).as_deref() == Some(written) {
                    return None;
                }
                let surprises = if written.contains(':') {
                    Wanted::Number
                } else {
                    Wanted::Anything
                };
                (format!("the number {text}"), surprises)
            }
            _ => return None,
        };
        Some(Self {
            path: Vec::new(),
            position: node.position(),
            written: written.to_owned(),
            read_as,
            surprises,
        })
    }

    /// All in a part of a text.
    pub(crate) fn all_in(node: NodeRef<'_>) -> Vec<Self> {
        let (mut found, mut path) = (Vec::new(), Vec::new());
        look(node, &mut path, &mut found);
        found
    }

    /// The rest of the way to it from what is at the end of a path; none if it is not there.
    pub(crate) fn below(&self, path: &[Value]) -> Option<&[String]> {
        let mut rest = self.path.as_slice();
        for step in path {
            let (own, inside) = rest.split_first()?;
            let is_same = match step.unmarked().0 {
                Value::Text(key) => key == own,
                Value::Number(number) => number.to_string() == *own,
                _ => false,
            };
            rest = Some(inside).filter(|_| is_same)?;
        }
        Some(rest)
    }

    /// Whether it is hardly meant as what it becomes where this is wanted.
    pub(crate) fn surprises(&self, wanted: Wanted) -> bool {
        self.surprises >= wanted
    }

    pub(crate) fn message(&self) -> String {
        format!("{}; quote it if it is meant as text", self.in_words())
    }

    /// The same without the value, which is nobody's business.
    pub(crate) const HIDDEN_MESSAGE: &str =
        "it is not read as it is written; quote it if it is meant as text";

    /// What is written, and what it becomes.
    pub(crate) fn in_words(&self) -> String {
        format!("{} is read as {}", self.written, self.read_as)
    }
}

fn is_odd_integer(written: &str) -> bool {
    written.starts_with(['0', '+', '-']) && written.len() > 1 || written.contains([':', '_'])
}

fn look(node: NodeRef<'_>, path: &mut Vec<String>, found: &mut Vec<Misread>) {
    if found.len() >= MOST {
        return;
    }
    match node.kind() {
        NodeKind::List => {
            for (index, item) in node.items().into_iter().flatten().enumerate() {
                path.push(index.to_string());
                look(item, path, found);
                path.pop();
            }
        }
        NodeKind::Map => {
            for entry in node.entries().into_iter().flatten() {
                path.push(entry.name().to_owned());
                look(entry.value, path, found);
                path.pop();
            }
        }
        _ => found.extend(Misread::of(node).map(|misread| Misread {
            path: path.clone(),
            ..misread
        })),
    }
}

/// What is wanted of a word or number without quotes.
pub(crate) fn wanted(schema: &PropertySchema) -> Wanted {
    let is_text = |kind: &Kind| matches!(kind, Kind::String | Kind::List | Kind::Map);
    if schema.kinds.is_empty() || schema.kinds.contains(&Kind::Any) {
        Wanted::Anything
    } else if !schema.kinds.contains(&Kind::String) {
        Wanted::Number
    } else if schema.kinds.iter().all(is_text) {
        Wanted::Text
    } else {
        Wanted::Anything
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tree::Tree;
    use anneal_definition::Limits;

    fn surprises(text: &str) -> Option<Wanted> {
        let tree = Tree::read(&format!("a: {text}\n"), &Limits::default()).unwrap();
        let found = Misread::all_in(tree.root());
        found.first().map(|misread| misread.surprises)
    }

    #[test]
    fn what_is_written_is_compared_with_what_it_becomes() {
        for text in ["0644", "02134", "12:30", "22:22", "-010", "1:30.5"] {
            assert_eq!(surprises(text), Some(Wanted::Number), "{text}");
        }
        for text in ["1.10", "3.20", "NO", "ON", "+4930123", "1."] {
            assert_eq!(surprises(text), Some(Wanted::Anything), "{text}");
        }
        for text in ["no", "on", "Yes", "0x1F", "1_000"] {
            assert_eq!(surprises(text), Some(Wanted::Text), "{text}");
        }
        for text in [
            "0", "-1", "644", "1.5", "1.0", "1.0e+20", "true", "False", "'0644'", "~", "1.2.3",
            "089",
        ] {
            assert_eq!(surprises(text), None, "{text}");
        }
    }

    #[test]
    fn the_way_to_each_is_kept() {
        let tree = Tree::read("a: [x, {b: 0644}]\n", &Limits::default()).unwrap();
        let found = Misread::all_in(tree.root());
        assert_eq!(found[0].path, ["a", "1", "b"]);
        assert_eq!((found[0].position.line, found[0].position.column), (1, 12));
        assert_eq!(
            found[0].message(),
            "0644 is read as the number 420; quote it if it is meant as text"
        );
    }
}
