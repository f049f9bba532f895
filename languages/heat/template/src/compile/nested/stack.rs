//! Expands `OS::Heat::Stack`, whose template is given in a property. The template's resources are
//! flattened into the enclosing stack, as if the template were used as the resource type.

use std::sync::{Arc, LazyLock};

use anneal_definition::value::{Entries, Value};
use anneal_definition::{Kind, Meta, PropertySchema, TypeSchema};

use super::CompositeKind;
use super::expand::{Composite, ExpandedResources};
use super::join::CompositeContents;
use crate::compile::fold::{Scope, Uses};
use crate::compile::resource::{ResourceCompiler, StackContext};

/// The attribute that holds a map of all outputs of the nested stack. A single output is the
/// attribute `outputs.NAME`.
const OUTPUTS: &str = "outputs";
const STACK_NAME: &str = "stack_name";
const MINUTE_MS: u64 = 60_000;

pub(super) static SCHEMA: LazyLock<TypeSchema> = LazyLock::new(|| {
    let of = PropertySchema::of;
    let properties = [
        ("template", of(Kind::Any).required()),
        ("parameters", of(Kind::Map)),
        ("context", of(Kind::Map)),
        ("timeout", of(Kind::Integer)),
    ];
    TypeSchema {
        properties: properties
            .map(|(name, schema)| (name.to_owned(), schema))
            .into(),
        any_attribute: true,
        ..TypeSchema::default()
    }
});

/// Rewrites the `get_attr` arguments `[stack, outputs, address]` to `[stack, outputs.address]`. The
/// reference then depends on a single output instead of all outputs.
pub(super) fn join_attribute_name(parts: &mut Vec<Value>) {
    if let [_, Value::Text(attribute), Value::Text(output), ..] = parts.as_slice()
        && attribute == OUTPUTS
    {
        let name = Value::Text(output_attribute(output));
        parts.splice(1..3, [name]);
    }
}

fn output_attribute(output: &str) -> String {
    format!("{OUTPUTS}.{output}")
}

impl ResourceCompiler<'_, '_> {
    /// Compiles the nested template with its parameters. Problems are reported to the collector.
    pub(super) fn stack(
        &mut self,
        properties: &Entries,
        composite: &Composite<'_>,
        scope: Scope<'_>,
        expanded: &mut ExpandedResources,
        uses: &mut Uses,
    ) -> Option<()> {
        let text = match properties.get("template").map(|value| value.unmarked().0) {
            Some(value) if value.is_pending() => {
                let message =
                    "must be known at compile time and cannot depend on resources".to_owned();
                self.report_error(composite, "template", message);
                return None;
            }
            Some(Value::Text(text)) => text.clone(),
            other => other?.to_json().to_string(),
        };
        let region = match region(properties) {
            Ok(region) => region,
            Err(message) => {
                self.report_error(composite, "context", message);
                return None;
            }
        };
        let templates = self.templates.clone();
        let defaults = &self.context.environment.defaults;
        let loaded =
            templates.load_source(&text, &composite.name, defaults, scope, self.collector)?;
        let providers = region.map(|region| self.context.providers.in_region(region));
        let context = StackContext {
            providers: providers.as_ref().unwrap_or(self.context.providers),
            ..self.context
        };
        let composite = composite.with_stack_timeout(properties);
        let errors_before = self.collector.errors();
        let mut inner = self.with_context(context);
        let given = parameters(properties);
        let given = inner.read_values(given, &loaded.schema, composite.entry, scope);
        let is_valid = inner.collector.errors() == errors_before;
        let nest = CompositeKind::Template(loaded);
        let done = is_valid.then(|| inner.expand(&nest, given, &composite, scope, expanded, uses));
        let (bytes, is_out_of_memory) = (inner.compiled_bytes, inner.is_out_of_memory);
        self.compiled_bytes = bytes;
        self.is_out_of_memory |= is_out_of_memory;
        done??;
        if let Some(CompositeContents::Outputs(outputs)) = expanded.contents_mut(&composite.name) {
            let all = std::mem::take(outputs);
            let each = all
                .iter()
                .map(|(name, value)| (output_attribute(name), value.clone()));
            *outputs = each.collect();
            let name = Value::Text(composite.stack_name(scope));
            outputs.insert(STACK_NAME.to_owned(), name);
            outputs.insert(OUTPUTS.to_owned(), Value::Map(all.into_iter().collect()));
        }
        Some(())
    }
}

impl Composite<'_> {
    /// Returns a copy of `self` that uses the `timeout` property of an `OS::Heat::Stack`, given in
    /// minutes. Each nested resource inherits that timeout. The property is ignored if `self.meta`
    /// already has a timeout.
    fn with_stack_timeout(&self, properties: &Entries) -> Self {
        let minutes = properties
            .get("timeout")
            .and_then(|it| it.to_json().as_u64());
        let mut composite = self.clone();
        if let (Some(minutes), None) = (minutes, self.meta.timeout_ms) {
            let mut meta = Meta::clone(&self.meta);
            meta.timeout_ms = Some(minutes.saturating_mul(MINUTE_MS));
            composite.meta = Arc::new(meta);
        }
        composite
    }
}

fn parameters(properties: &Entries) -> Entries {
    let given = properties.get("parameters").map(Value::unmarked);
    let Some((Value::Map(given), is_secret)) = given else {
        return Entries::new();
    };
    let given = given.iter();
    given
        .map(|(name, value)| (name.clone(), value.clone().marked(is_secret)))
        .collect()
}

/// Returns the region that the `context` property selects for the nested resources.
fn region(properties: &Entries) -> Result<Option<&str>, String> {
    let Some(Value::Map(context)) = properties.get("context").map(|it| it.unmarked().0) else {
        return Ok(None);
    };
    let mut region = None;
    for (key, value) in context {
        match (key.as_str(), value.unmarked().0) {
            (_, Value::Null) => {}
            ("region_name", Value::Text(name)) => region = Some(name.as_str()),
            ("region_name", other) => {
                let other = other.describe_type();
                return Err(format!(
                    "region_name must be a string that is known at compile time, not {other}"
                ));
            }
            ("credential_secret_id", _) => {
                let message = "credential_secret_id is not supported, because secrets are not fetched from \
                 Barbican; configure the other cloud's credentials in `providers`";
                return Err(message.to_owned());
            }
            (other, _) => return Err(format!("unknown key {other:?}; expected region_name")),
        }
    }
    Ok(region)
}
