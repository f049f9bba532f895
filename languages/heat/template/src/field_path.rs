//! Tracks the path of the current field for error messages. The path is formatted only on demand.

use std::fmt::Write;

/// A component of a field path.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Step<'t> {
    Key(&'t str),
    Index(usize),
}

/// The path of the field being processed.
#[derive(Clone, Debug, Default)]
pub(crate) struct FieldPath<'t>(Vec<Step<'t>>);

impl<'t> FieldPath<'t> {
    pub(crate) fn at(keys: &[&'t str]) -> Self {
        Self(keys.iter().map(|key| Step::Key(key)).collect())
    }

    pub(crate) fn enter(&mut self, step: Step<'t>) {
        self.0.push(step);
    }

    pub(crate) fn leave(&mut self) {
        self.0.pop();
    }

    /// Returns whether the field is in the top-level section `name`.
    pub(crate) fn is_in(&self, name: &str) -> bool {
        matches!(self.0.first(), Some(Step::Key(first)) if *first == name)
    }

    /// Formats the path, as in `resources.web.properties.ports[2]`.
    pub(crate) fn text(&self) -> String {
        let mut text = String::new();
        for step in &self.0 {
            match step {
                Step::Key(key) => {
                    if !text.is_empty() {
                        text.push('.');
                    }
                    text.push_str(key);
                }
                Step::Index(index) => {
                    let _ = write!(text, "[{index}]");
                }
            }
        }
        text
    }

    /// Formats the path with `key` appended.
    pub(crate) fn text_with(&self, key: &str) -> String {
        let text = self.text();
        if text.is_empty() {
            key.to_owned()
        } else {
            format!("{text}.{key}")
        }
    }
}
