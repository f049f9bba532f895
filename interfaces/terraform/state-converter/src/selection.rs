//! Decides which properties an imported resource gets in the generated template, and where each
//! value comes from.
//!
//! Values from the `.tf` files are preferred, because the state may hold only a normalized form or
//! a digest. The state is the fallback if the files are unavailable, or if a preview shows that the
//! configured value would change the object.

use anneal_terraform::schema::Schema;
use anneal_tf_compile::trace::Traced;
use serde_json::Value as Json;

use crate::configured::to_json;
use crate::object::{ImportedObject, Source};
use crate::recorded::{Extent, is_zero_value};

impl ImportedObject {
    /// Makes the initial choice of properties for the generated template: the arguments set in the
    /// `.tf` files, plus all required attributes.
    ///
    /// An optional, computed attribute can be set by either the user or the provider. Without the
    /// `.tf` files, the two cases look the same, so such attributes are included too. Omitting a
    /// user's value would not show in a preview, but the value would be lost when the object is
    /// next replaced.
    pub(crate) fn select(&mut self) {
        let schema = self.schema.clone();
        for name in schema
            .block
            .attributes
            .keys()
            .chain(schema.block.blocks.keys())
        {
            let attribute = schema.block.attributes.get(name);
            let is_required = match attribute {
                Some(attribute) => attribute.required,
                None => schema.block.blocks[name].min_items > 0,
            };
            let is_computed = attribute.is_some_and(|it| it.computed);
            let is_wanted = match &self.block {
                // Leave out a computed attribute that `ignore_changes` lists, so that the provider
                // keeps choosing its value.
                Some(block) if is_computed && block.ignores(name) => false,
                Some(block) => block.arguments.contains_key(name.as_str()),
                None => is_computed && name != "id",
            };
            let has_value = self.values.get(name).is_some_and(|it| !is_zero_value(it));
            if self.configured(name).is_some() {
                self.included.insert(name.clone(), Source::Configuration);
            } else if self.is_settable(name)
                && (is_required || (is_wanted && (has_value || !is_computed)))
            {
                self.included.insert(name.clone(), self.recorded(name));
                if is_computed && !is_required {
                    self.possible_defaults.insert(name.clone());
                }
            }
        }
    }

    /// Returns the value that the configuration gives the argument `name`. Returns `None` for an
    /// argument in `ignore_changes`, because its configured value may never have been applied.
    pub(crate) fn configured(&self, name: &str) -> Option<&Traced> {
        let block = self.block.as_ref()?;
        let argument = block.arguments.get(name)?.as_ref().ok();
        argument.filter(|_| !block.ignores(name) && !self.is_write_only(name))
    }

    /// Returns the arguments that could not be evaluated, each with the reason.
    pub(crate) fn unavailable(&self) -> impl Iterator<Item = (&str, &str)> {
        let blocks = self.block.iter();
        let arguments = blocks.flat_map(|it| it.arguments.iter().filter(|(n, _)| !it.ignores(n)));
        let arguments = arguments.filter(|(name, _)| !self.is_write_only(name));
        arguments.filter_map(|(name, it)| Some((&**name, it.as_ref().err()?.as_str())))
    }

    pub(crate) fn is_write_only(&self, name: &str) -> bool {
        let attribute = self.schema.block.attributes.get(name);
        attribute.is_some_and(|it| it.write_only)
    }

    /// Returns whether `name` is a writable attribute or block, and has a non-null value in the
    /// state. Aggregates such as `tags_all` do not count as writable.
    fn is_settable(&self, name: &str) -> bool {
        let block = &self.schema.block;
        let attribute = block.attributes.get(name);
        self.values.get(name).is_some_and(|value| !value.is_null())
            && (attribute.is_some_and(|it| !it.is_read_only()) || block.blocks.contains_key(name))
            && !is_aggregate(&self.schema, name)
    }

    fn recorded(&self, name: &str) -> Source {
        let is_empty = self.values.get(name).is_none_or(is_zero_value);
        Source::State(if is_empty {
            Extent::Full
        } else {
            Extent::NonEmpty
        })
    }

    /// Picks a different value for each of `properties`, because a preview showed that the current
    /// value would change the imported object. For example, switches from the value in the `.tf`
    /// files to the value in the state.
    ///
    /// Returns `false` if no property has an alternative left.
    pub(crate) fn reconsider(&mut self, properties: &[String]) -> bool {
        let mut changed = false;
        for name in properties {
            let recorded = self.values.get(name).unwrap_or(&Json::Null);
            let configured = self.configured(name);
            let next = match self.included.get(name) {
                _ if configured.is_some_and(|it| to_json(&it.value) == *recorded) => continue,
                Some(Source::Configuration) => self.recorded(name),
                Some(Source::State(Extent::NonEmpty)) => Source::State(Extent::Full),
                Some(Source::State(Extent::Full)) if configured.is_some() => Source::PendingChange,
                None if self.is_settable(name) => match self.schema.block.blocks.get(name) {
                    Some(_) => Source::State(Extent::NonEmpty),
                    None => Source::State(Extent::Full),
                },
                _ => continue,
            };
            self.included.insert(name.clone(), next);
            changed = true;
        }
        changed
    }

    /// Adds every non-empty attribute from the state to the generated template. Used as a fallback
    /// if the initial set of properties fails the provider's validation. Returns `true` if any
    /// property was added.
    pub(crate) fn include_all(&mut self) -> bool {
        let values = self.values.iter();
        let missing = values.filter(|(name, value)| {
            *name != "id" && !self.included.contains_key(*name) && !is_zero_value(value)
        });
        let missing = Vec::from_iter(missing.map(|(name, _)| name.clone()));
        self.reconsider(&missing)
    }

    /// Adjusts the generated template after the provider rejected `properties`. May remove a
    /// property, add properties, or try different values. Returns `false` if no adjustment is left
    /// to try.
    pub(crate) fn correct_rejected(&mut self, mut properties: Vec<String>) -> bool {
        properties.sort();
        properties.dedup();
        // The state may hold attributes that a user cannot set together, such as `name` and
        // `name_prefix`. If any of `properties` may be just a provider default, try removing that
        // property first.
        let mut computed = properties.iter().rev();
        if let Some(name) = computed.find(|name| self.possible_defaults.contains(*name)) {
            self.possible_defaults.remove(name);
            return self.included.remove(name).is_some();
        }
        properties.retain(|name| self.configured(name).is_some());
        self.reconsider(&properties) || (properties.is_empty() && self.include_all())
    }
}

/// Returns `true` for aggregate attributes such as `tags_all`, which merges `tags` with the
/// provider's defaults. The schema declares them settable, but the provider overwrites them.
fn is_aggregate(schema: &Schema, name: &str) -> bool {
    let part = name.strip_suffix("_all");
    part.is_some_and(|part| schema.block.attributes.contains_key(part))
}
