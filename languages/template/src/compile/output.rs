//! Compiles outputs. Knows folding, no types.

use anneal_definition::problem::{Collector, SourceId};
use anneal_definition::value::Value;
use anneal_definition::{CompiledOutput, body, budget};

use crate::compile::condition::{Conditions, Decided, holds};
use crate::compile::fold::{Folder, Scope, Uses};
use crate::compile::nested::references_bytes;
use crate::literal::Reporter;
use crate::place::{Place, Step};
use crate::tree::{Entry, NodeKind};

const KEYS: &[&str] = &["description", "value", "condition"];

/// Compiles one output; what it uses is added. None if something is wrong with it, which has been told.
pub(crate) fn compile<'a>(
    entry: Entry<'_>,
    scope: Scope<'a>,
    conditions: &'a Conditions,
    collector: &mut Collector,
    source: SourceId,
    uses: &mut Uses,
) -> Option<CompiledOutput> {
    let mut folder = Folder {
        scope,
        conditions: Some(conditions),
        reporter: Reporter { collector, source },
        place: Place::at(&["outputs", entry.name()]),
        uses: Uses::default(),
        constant: None,
    };
    if let Err(exhausted) = budget::probe(entry.value.footprint()) {
        folder.error(entry.key, exhausted);
        return None;
    }
    let Some(keys) = entry.value.entries() else {
        folder.error(
            entry.value,
            format!("must be a map, not {}", entry.value.in_words()),
        );
        return None;
    };
    let (mut description, mut value, mut enabled) = (None, None, Ok(true));
    for key in keys {
        folder.place.enter(Step::Key(key.name()));
        match key.name() {
            "description" => {
                let path = folder.place.text();
                description = folder.reporter.text(key.value, path).map(str::to_owned);
            }
            "value" => value = Some(key.value),
            "condition" if key.value.kind() == NodeKind::Null => {}
            "condition" => enabled = holds(key.value, &mut folder, &mut Decided(conditions)),
            other => {
                let path = folder.place.text();
                folder
                    .reporter
                    .unknown(key.key, path, "key", other, KEYS.iter().copied());
            }
        }
        folder.place.leave();
    }
    let Some(value) = value else {
        folder.error(entry.key, "the value is missing");
        return None;
    };
    folder.place.enter(Step::Key("value"));
    let folded = match enabled {
        Ok(true) => folder
            .fold(value, None)
            .map(|value| value.unwrap_or(Value::Null)),
        Ok(false) => {
            folder.leave_out(value, None);
            Ok(Value::Null)
        }
        Err(reported) => Err(reported),
    };
    let folded = match folded {
        Ok(value) if body::levels_of_output(&value) > body::LEVELS => {
            Err(folder.error(entry.key, body::too_deep()))
        }
        folded => folded,
    };
    let found = folder.uses;
    uses.parameters.extend(found.parameters);
    uses.files.extend(found.files);
    uses.written.extend(found.written);
    let references: Vec<_> = found.references.into_iter().collect();
    let body = body::encode_output(&folded.ok()?);
    if let Err(exhausted) = budget::retain(body.len() + references_bytes(&references)) {
        let path = format!("outputs.{}", entry.name());
        collector.error(source, entry.key.position(), path, exhausted);
        return None;
    }
    Some(CompiledOutput {
        name: entry.name().to_owned(),
        description,
        body,
        references,
    })
}
