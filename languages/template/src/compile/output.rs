//! Compiles the `outputs` section.

use anneal_definition::problem::{Collector, SourceId};
use anneal_definition::value::Value;
use anneal_definition::{CompiledOutput, body, budget};

use crate::compile::condition::{Conditions, EvaluatedConditions, holds};
use crate::compile::fold::{Folder, Scope, Uses};
use crate::compile::nested::references_bytes;
use crate::field_path::{FieldPath, Step};
use crate::literal::Reporter;
use crate::tree::{Entry, NodeKind};

const KEYS: &[&str] = &["description", "value", "condition"];

/// Compiles an output and adds the parameters and files that it uses to `uses`. Returns `None`
/// after reporting an error.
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
        place: FieldPath::at(&["outputs", entry.name()]),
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
            format!("must be a map, not {}", entry.value.describe_type()),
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
            "condition" => {
                enabled = holds(key.value, &mut folder, &mut EvaluatedConditions(conditions))
            }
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
            folder.scan_disabled(value, None);
            Ok(Value::Null)
        }
        Err(reported) => Err(reported),
    };
    let folded = match folded {
        Ok(value) if body::output_depth(&value) > body::MAX_DEPTH => {
            Err(folder.error(entry.key, body::too_deep_message()))
        }
        folded => folded,
    };
    let found = folder.uses;
    uses.parameters.extend(found.parameters);
    uses.files.extend(found.files);
    uses.verbatim_nodes.extend(found.verbatim_nodes);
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
