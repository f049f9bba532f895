//! Lets a client carry the planned outputs of one preview into another, without reading them.
//!
//! Only the leader seals and opens outputs, with a key that never leaves its memory. Sealed outputs
//! grant nothing: the roles of the caller who presents them decide which a plan may read.

mod key;

use std::collections::BTreeSet;

use anneal_changes::submission::{StackReader as _, SubmitError};
use anneal_definition::source_stack::SourceOutput;
use anneal_proto::v1;
use anneal_statemachine::id::StackId;
use anneal_telemetry::clock::now_ms;
use bytes::Bytes;
use prost::Message as _;
use tonic::{Code, Status};

pub(crate) use self::key::OutputKey;
use crate::service::Api;
use crate::service::source_stacks::{decode, is_named};
use crate::status::{status, to_status};

/// Maximum size of the planned outputs of one stack, in bytes.
const SOURCE_BYTES: usize = 1 << 20;
/// Maximum size of the sealed outputs in one request, in bytes. The header is a single message of
/// at most 4 MiB, also when the leader sends the opened outputs to another member.
const ALL_SOURCES_BYTES: usize = 3 << 20;

impl Api {
    /// Returns `PreviewSummary::sealed_outputs` for the preview of `header`.
    pub(super) async fn seal_outputs(
        &self,
        header: &v1::SubmitHeader,
        mut source: v1::PlannedSource,
    ) -> Result<Bytes, Status> {
        let id = StackId(source.stack_id);
        let current = self.current_outputs(id);
        let planned = decode(&source, true);
        let is_found = |backend: &String| self.links.with_backend(backend).contains(&id);
        // Readers then use the real outputs, so that their plans can be applied.
        if source.stack_id != 0
            && !source.is_destroyed
            && planned == current
            && source.references.iter().all(is_found)
        {
            return Ok(self.output_key.seal(None, now_ms()));
        }
        // The caller's files can declare a stored secret as public. This plan then masks the
        // secret, but the plan of a reader would not know it.
        if let Some(redactor) = self.caller_redactor(header).await? {
            for output in &mut source.outputs {
                let next = planned.get(&output.name);
                if let Some(SourceOutput::Known(known)) = next
                    && next != current.get(&output.name)
                {
                    output.sensitive |= redactor.value(&mut known.value.clone());
                }
            }
        }
        source.name = Some(v1::SourceName {
            namespace: header.namespace.clone(),
            name: header.name.clone(),
        });
        shrink(&mut source, SOURCE_BYTES);
        Ok(self.output_key.seal(Some(&source), now_ms()))
    }

    /// Opens the `sealed_sources` of a received `header` into its `planned_sources`. An empty entry
    /// remains for each, by which the planner knows that the preview is for a client.
    pub(in crate::service) fn open_sealed_sources(
        &self,
        header: &mut v1::SubmitHeader,
    ) -> Result<(), Status> {
        // The leader has already opened those of a plan that it delegates.
        if !header.planned_sources.is_empty()
            || (header.sealed_sources.is_empty() && !header.seals_outputs)
        {
            return Ok(());
        }
        if header.downstream.is_some() && !header.sealed_sources.is_empty() {
            return Err(invalid(
                "`sealed_sources` cannot be combined with `downstream`: plan each reader with the \
                 sealed outputs of its sources",
            ));
        }
        let mut sources = self.open_outputs(&header.sealed_sources)?;
        // A stack that reads itself gets its outputs from before the apply.
        sources.retain(|source| !is_named(source, &header.namespace, &header.name));
        header.sealed_sources = vec![Bytes::new(); sources.len()];
        header.planned_sources = sources;
        Ok(())
    }

    /// Returns the planned outputs in `sealed`, with their secrets. Leaves out the stacks whose
    /// plans change no output.
    pub(in crate::service) fn open_outputs(
        &self,
        sealed: &[Bytes],
    ) -> Result<Vec<v1::PlannedSource>, Status> {
        if sealed.iter().map(Bytes::len).sum::<usize>() > ALL_SOURCES_BYTES {
            let message = format!(
                "the planned outputs of this stack's sources exceed {} MiB: apply the sources \
                 first, and then plan this stack",
                ALL_SOURCES_BYTES >> 20
            );
            return Err(status(Code::InvalidArgument, "too_large", &message));
        }
        let mut names = BTreeSet::new();
        let mut sources = Vec::new();
        for sealed in sealed {
            let opened = self.output_key.open(sealed, now_ms()).map_err(|reason| {
                let message = format!("{reason}: plan the sources again");
                status(Code::FailedPrecondition, "plan_stale", &message)
            })?;
            let Some(mut source) = opened else {
                continue;
            };
            let v1::SourceName { namespace, name } = source.name.clone().unwrap_or_default();
            // The stack may have been created since its plan.
            source.stack_id = (self.replica.stack(&namespace, &name)).map_or(0, |it| it.id.0);
            if !names.insert((namespace, name)) {
                return Err(invalid(
                    "`sealed_sources` has two plans of the same stack: send only one",
                ));
            }
            sources.push(source);
        }
        Ok(sources)
    }
}

fn invalid(message: &str) -> Status {
    to_status(SubmitError::Argument(message.to_owned()))
}

/// Drops the largest values until `source` fits in `limit` bytes. Only the readers that use a
/// dropped output then fail.
fn shrink(source: &mut v1::PlannedSource, limit: usize) {
    let mut excess = source.encoded_len().saturating_sub(limit);
    let mut outputs = Vec::from_iter(&mut source.outputs);
    outputs.sort_by_cached_key(|output| output.encoded_len());
    while excess > 0
        && let Some(output) = outputs.pop()
    {
        let before = output.encoded_len();
        *output = v1::PlannedOutput {
            name: std::mem::take(&mut output.name),
            sensitive: output.sensitive,
            error: "its planned value is too large to pass to another plan".to_owned(),
            ..Default::default()
        };
        excess = (excess + output.encoded_len()).saturating_sub(before);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_largest_outputs_are_dropped() {
        let output = |(name, bytes): (&str, usize)| v1::PlannedOutput {
            name: name.to_owned(),
            json: "1".repeat(bytes),
            ..Default::default()
        };
        for (limit, expected) in [(2000, "abc"), (1000, "ac"), (500, "c")] {
            let mut source = v1::PlannedSource {
                outputs: [("a", 600), ("b", 900), ("c", 100)].map(output).into(),
                ..Default::default()
            };
            shrink(&mut source, limit);
            let kept = source.outputs.iter().filter(|it| it.error.is_empty());
            assert_eq!(String::from_iter(kept.map(|it| &*it.name)), expected);
            assert!(source.encoded_len() <= limit);
        }
    }
}
