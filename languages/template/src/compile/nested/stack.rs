//! `OS::Heat::Stack`: a template in a property. What it says becomes part of the one stack, as if the template were named as the type.

use std::sync::{Arc, LazyLock};

use anneal_definition::value::{Entries, Value};
use anneal_definition::{Kind, Meta, PropertySchema, TypeSchema};

use super::Nest;
use super::expand::{Grown, Stem};
use super::join::Has;
use crate::compile::fold::{Scope, Uses};
use crate::compile::resource::{ResourceCompiler, Surroundings};

/// The attribute with all outputs, or the way to one of them.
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

/// Makes `[stack, outputs, address]` the attribute `outputs.address`, which waits for that output alone.
pub(super) fn name_attribute(parts: &mut Vec<Value>) {
    if let [_, Value::Text(attribute), Value::Text(output), ..] = parts.as_slice()
        && attribute == OUTPUTS
    {
        let name = Value::Text(name_of(output));
        parts.splice(1..3, [name]);
    }
}

fn name_of(output: &str) -> String {
    format!("{OUTPUTS}.{output}")
}

impl ResourceCompiler<'_, '_> {
    /// Compiles the template with its parameters. What is wrong is told.
    pub(super) fn stack(
        &mut self,
        properties: &Entries,
        stem: &Stem<'_>,
        scope: Scope<'_>,
        grown: &mut Grown,
        uses: &mut Uses,
    ) -> Option<()> {
        let text = match properties.get("template").map(|value| value.unmarked().0) {
            Some(value) if value.is_pending() => {
                let message = "has to be known before anything is made".to_owned();
                self.tell(stem, "template", message);
                return None;
            }
            Some(Value::Text(text)) => text.clone(),
            other => other?.to_json().to_string(),
        };
        let region = match region(properties) {
            Ok(region) => region,
            Err(message) => {
                self.tell(stem, "context", message);
                return None;
            }
        };
        let templates = self.templates.clone();
        let defaults = &self.around.environment.defaults;
        let loaded = templates.of_text(&text, &stem.name, defaults, scope, self.collector)?;
        let providers = region.map(|region| self.around.providers.in_region(region));
        let around = Surroundings {
            providers: providers.as_ref().unwrap_or(self.around.providers),
            ..self.around
        };
        let stem = stem.within(properties);
        let errors_before = self.collector.errors();
        let mut inner = self.beside(around);
        let given = parameters(properties);
        let given = inner.read_values(given, &loaded.schema, stem.entry, scope);
        let is_right = inner.collector.errors() == errors_before;
        let nest = Nest::Template(loaded);
        let done = is_right.then(|| inner.expand(&nest, given, &stem, scope, grown, uses));
        let (bytes, is_out_of_memory) = (inner.compiled_bytes, inner.is_out_of_memory);
        self.compiled_bytes = bytes;
        self.is_out_of_memory |= is_out_of_memory;
        done??;
        if let Some(Has::Outputs(outputs)) = grown.has(&stem.name) {
            let all = std::mem::take(outputs);
            let each = all
                .iter()
                .map(|(name, value)| (name_of(name), value.clone()));
            *outputs = each.collect();
            let name = Value::Text(stem.stack_name(scope));
            outputs.insert(STACK_NAME.to_owned(), name);
            outputs.insert(OUTPUTS.to_owned(), Value::Map(all.into_iter().collect()));
        }
        Some(())
    }
}

impl Stem<'_> {
    /// The same with the time that the stack has: each of its resources may take that long.
    fn within(&self, properties: &Entries) -> Self {
        let minutes = properties
            .get("timeout")
            .and_then(|it| it.to_json().as_u64());
        let mut stem = self.clone();
        if let (Some(minutes), None) = (minutes, self.meta.timeout_ms) {
            let mut meta = Meta::clone(&self.meta);
            meta.timeout_ms = Some(minutes.saturating_mul(MINUTE_MS));
            stem.meta = Arc::new(meta);
        }
        stem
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

/// Where its resources are to be.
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
                let other = other.in_words();
                return Err(format!(
                    "region_name: must be text that is known here, not {other}"
                ));
            }
            ("credential_secret_id", _) => {
                let message = "credential_secret_id: secrets are not fetched from Barbican. Credentials of another cloud stand in `providers`";
                return Err(message.to_owned());
            }
            (other, _) => return Err(format!("has a region_name, and no {other:?}")),
        }
    }
    Ok(region)
}
