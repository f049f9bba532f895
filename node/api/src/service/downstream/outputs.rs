//! Compares the planned outputs of a stack with those that its readers have recorded.

use anneal_definition::source_stack::{OutputValue, SourceOutput, SourceOutputs, SourceStack};
use anneal_proto::v1;

use crate::service::source_stacks::decode;

/// Returns the outputs as the reader last read them.
pub(super) fn recorded(record: &SourceStack, stack_id: u64) -> v1::PlannedSource {
    let outputs = record.outputs().iter().filter_map(|(name, output)| {
        let SourceOutput::Known(output) = output else {
            return None;
        };
        let ty = Some(&output.ty).filter(|ty| !ty.is_null());
        Some(v1::PlannedOutput {
            name: name.clone(),
            json: output.value.to_string(),
            type_json: ty.map(ToString::to_string).unwrap_or_default(),
            sensitive: output.is_sensitive,
            ..Default::default()
        })
    });
    v1::PlannedSource {
        stack_id,
        outputs: outputs.collect(),
        ..Default::default()
    }
}

/// A stack's outputs after its plan.
pub(super) struct Planned {
    pub(super) source: v1::PlannedSource,
    outputs: SourceOutputs,
}

impl Planned {
    pub(super) fn new(source: v1::PlannedSource) -> Self {
        let mut outputs = decode(&source, true);
        // An output that will fail differs from every value, although it has none to compare.
        for output in outputs.values_mut() {
            if matches!(output, SourceOutput::Unavailable(_)) {
                *output = SourceOutput::Known(OutputValue {
                    value: serde_json::Value::Null,
                    ty: serde_json::Value::Null,
                    is_sensitive: false,
                    unknown: vec![String::new()],
                });
            }
        }
        Self { source, outputs }
    }

    /// Returns how the planned outputs differ from a reader's `record`. With the stack's `current`
    /// outputs, leaves out the differences that exist without the plan.
    pub(super) fn change(
        &self,
        record: &SourceStack,
        current: Option<&SourceOutputs>,
    ) -> Option<v1::ChangedSource> {
        let (change, outputs) = match current {
            _ if self.source.is_destroyed => ("deleted", Vec::new()),
            None if record.id != self.source.stack_id => ("recreated", Vec::new()),
            None => ("changed", record.changes(&self.outputs)?),
            Some(current) => ("changed", record.changes(&self.news(record, current))?),
        };
        Some(v1::ChangedSource {
            namespace: record.namespace.clone(),
            name: record.name.clone(),
            change: change.to_owned(),
            outputs,
        })
    }

    /// Returns the planned outputs that `record` uses. Those that the plan leaves as they are
    /// compare as unchanged.
    fn news(&self, record: &SourceStack, current: &SourceOutputs) -> SourceOutputs {
        let names = self.outputs.keys().chain(record.outputs().keys());
        let news = names
            .filter(|name| record.is_used(name))
            .filter_map(|name| {
                let output = match (self.outputs.get(name), current.get(name)) {
                    (planned, current) if planned == current => {
                        SourceOutput::Unavailable(String::new())
                    }
                    (planned, _) => planned?.clone(),
                };
                Some((name.clone(), output))
            });
        news.collect()
    }

    /// Returns the planned outputs that `records` use.
    pub(super) fn used_by(&self, records: &[&SourceStack]) -> v1::PlannedSource {
        let mut used = self.source.clone();
        (used.outputs).retain(|output| records.iter().any(|it| it.is_used(&output.name)));
        used
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A value of `?` is unknown, and one of `!` is an error.
    fn source(outputs: &[(&str, &str)]) -> v1::PlannedSource {
        let output = |(name, json): &(&str, &str)| v1::PlannedOutput {
            name: (*name).to_owned(),
            json: json.replace('?', "null"),
            unknown_paths: Vec::from_iter((*json == "?").then(String::new)),
            error: if *json == "!" { "failed" } else { "" }.to_owned(),
            ..Default::default()
        };
        v1::PlannedSource {
            stack_id: 7,
            outputs: outputs.iter().map(output).collect(),
            ..Default::default()
        }
    }

    /// Returns the changes for a reader that has read `a` as 1.
    fn changes(planned: &[(&str, &str)], current: Option<&[(&str, &str)]>) -> Option<Vec<String>> {
        let read = decode(&source(&[("a", "1"), ("b", "1")]), true);
        let record = SourceStack::new("ns".to_owned(), "network".to_owned(), 7, read);
        record.use_output("a").unwrap();
        let current = current.map(|current| decode(&source(current), true));
        let change = Planned::new(source(planned)).change(&record, current.as_ref());
        change.map(|change| change.outputs)
    }

    #[test]
    fn only_a_used_output_affects_a_reader() {
        let current = Some(&[("a", "1"), ("b", "1")][..]);
        assert_eq!(changes(&[("a", "1"), ("b", "?")], current), None);
        for planned in [("a", "2"), ("a", "?"), ("a", "!"), ("b", "1")] {
            assert_eq!(changes(&[planned], current), Some(vec!["a".to_owned()]));
        }
    }

    #[test]
    fn earlier_change_is_not_blamed_on_the_plan() {
        assert_eq!(changes(&[("a", "2")], Some(&[("a", "2")])), None);
        assert_eq!(changes(&[], Some(&[])), None);
        assert_eq!(changes(&[("a", "1")], Some(&[("a", "2")])), None);
        assert!(changes(&[("a", "2")], None).is_some());
    }

    #[test]
    fn secret_is_withheld_from_a_viewer() {
        let mut planned = source(&[("a", "1")]);
        planned.outputs[0].sensitive = true;
        assert_eq!(decode(&planned, false)["a"], SourceOutput::Withheld);
    }
}
