//! Handles calls of functions that are newer than the template's version. Heat does not recognize
//! these calls, and treats them as plain maps. Anneal tries to evaluate the call, and falls back to
//! a plain map if the call is invalid.

use crate::eval::function::{self, Function};
use anneal_definition::value::{Entries, Value};

use super::Folder;
use crate::legacy::FIRST_VERSION;
use crate::tree::Entry;

impl<'t> Folder<'_, 't, '_> {
    /// Returns the version that introduced `function`, if the template's version is older.
    pub(super) fn newer_version(&self, function: Function) -> Option<&'static str> {
        let (own, first) = (self.scope.version?, function.first_version()?);
        // Accept `str_split` and `if` in the first HOT version, because `Fn::Split` and `Fn::If`
        // are translated to these newer functions.
        let is_translated =
            own == FIRST_VERSION && matches!(function, Function::StrSplit | Function::If);
        (own < first && !is_translated).then_some(first)
    }

    /// Warns that a function requires a newer `heat_template_version` than the template declares.
    /// Anneal evaluates the call, whereas Heat would treat it as an ordinary map.
    pub(super) fn warn_about_newer_call(&mut self, entry: Entry<'t>, version: &str) {
        let message = format!(
            "Heat would treat this call as a plain map, because {} needs heat_template_version \
             {version} or later; raise the version",
            entry.name()
        );
        self.reporter.warning(entry.key, self.place.text(), message);
    }

    /// Treats a call to a function that is too new for the template's version as plain data. Emits
    /// a warning and returns the map `{name: value}`.
    pub(super) fn newer_call_as_data(
        &mut self,
        entry: Entry<'t>,
        version: &str,
        value: Value,
    ) -> Value {
        let name = entry.name();
        let message = format!(
            "{name} is not a function before version {version}, so the map is kept as a literal \
             value"
        );
        self.reporter.warning(entry.key, self.place.text(), message);
        Value::Map(Entries::from_iter([(name.to_owned(), value)]))
    }
}

/// Returns whether `function` accepts `arguments` once the ignored keys are removed.
pub(super) fn is_valid_call(function: Function, arguments: &Value) -> bool {
    let known = function.argument_keys();
    let mut arguments = arguments.clone();
    if let (Value::Map(entries), false) = (&mut arguments, known.is_empty()) {
        entries.retain(|key, _| known.contains(&key.as_str()));
    }
    function::validate_arguments(function, &arguments).is_ok()
}
