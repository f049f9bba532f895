//! Adds to a plan its effect on the stacks that read its outputs.
//!
//! Every plan names the direct readers of the outputs that it changes. On request, the leader also
//! previews those readers from their stored sources, and then their readers. Each of these previews
//! has the caller's roles, and none can be applied.

mod order;
pub(super) mod outputs;
mod reader;
pub(super) mod sealed;

use std::collections::{BTreeMap, BTreeSet};

use anneal_changes::configuration::RunRecord;
use anneal_changes::submission::{
    CurrentStack, Language, ReceivedSubmission, StackReader as _, SubmitError, current_stack,
};
use anneal_definition::ParameterValues;
use anneal_definition::source_stack::{RECORD_PREFIX, SourceStack};
use anneal_proto::v1::{self, plan_document::Kind, preview_item::Item};
use anneal_statemachine::{access::Role, id::StackId};
use bytes::Bytes;
use futures_util::{StreamExt as _, stream};
use prost::Message as _;
use tonic::Status;

use self::{order::Reach, outputs::Planned, reader::Job};
use super::source_stacks::{has_role, merge_changes};
use super::{Api, links};
use crate::status::to_status;

/// Maximum number of readers that one request plans at a time. Each may start provider plugins.
const PARALLEL_READERS: usize = 8;
/// Maximum size of all plans of readers in bytes, because the summary is a single message.
const ALL_PLANS_BYTES: usize = 16 << 20;
/// Maximum size of the plan of one reader in bytes. Beyond it, values and then names are left out.
const PLAN_BYTES: usize = 1 << 20;

/// The namespace and the name of a stack, by which its readers know it.
type Name = (String, String);

/// A stack that has read the outputs of others.
struct Reading {
    stack: CurrentStack,
    name: Name,
    parameters: ParameterValues,
}

impl Reading {
    fn records(&self) -> Vec<SourceStack> {
        SourceStack::load_all(&self.parameters).collect()
    }

    /// Lets the reader's plan find `source`, the stack `name`, even if that stack does not exist yet.
    fn address(&self, name: &Name, mut source: v1::PlannedSource) -> v1::PlannedSource {
        let references = (self.parameters.keys()).filter_map(|key| key.strip_prefix(RECORD_PREFIX));
        let references = references.filter(|reference| {
            SourceStack::load(reference, &self.parameters)
                .is_some_and(|it| source_name(&it) == *name)
        });
        source.references = references.map(str::to_owned).collect();
        let (namespace, name) = name.clone();
        source.name = Some(v1::SourceName { namespace, name });
        source
    }

    fn entry(&self, changes: impl Iterator<Item = v1::ChangedSource>) -> v1::Reader {
        v1::Reader {
            namespace: self.name.0.clone(),
            name: self.name.1.clone(),
            sources: merge_changes(changes),
            ..Default::default()
        }
    }
}

/// The progress of a downstream plan.
struct Walk<'a> {
    root: &'a v1::SubmitHeader,
    requested_by: &'a str,
    credentials: Option<&'a v1::PassedCredentials>,
    /// The readers that get the `credentials`.
    trusted: BTreeSet<StackId>,
    /// The outputs of each stack that the change has reached. `None` if the stack was not planned.
    reached: BTreeMap<Name, Option<Planned>>,
    plan_bytes: usize,
    readers: Vec<v1::Reader>,
}

impl Api {
    /// Previews a submission, and adds its readers to the summary.
    pub(super) async fn preview_as_leader(
        &self,
        mut received: ReceivedSubmission,
    ) -> Result<Vec<v1::PreviewItem>, Status> {
        self.check_deletion_credentials(&received)?;
        let downstream = received.header.downstream.take();
        let (root, credentials) = (received.header.clone(), received.credentials.clone());
        let requested_by = received.requested_by.clone();
        let name = (root.namespace.clone(), root.name.clone());
        let id = (self.replica.stack(&name.0, &name.1)).map_or_else(StackId::default, |it| it.id);
        let direct = self.links.readers_of(&name.0, &name.1);
        let reach = downstream.as_ref().map(|_| self.reach(id, &direct));
        let trusted = match downstream.as_ref().zip(reach.as_ref()) {
            Some((downstream, reach)) => self.check_downstream(&received, downstream, reach)?,
            None => BTreeSet::new(),
        };
        received.header.returns_outputs = root.seals_outputs || !direct.is_empty();
        let mut items = Box::pin(self.preview_one_stack(received)).await?;
        let outputs = take_outputs(&mut items, id)?;
        let sealed_outputs = match &outputs {
            Some(outputs) if root.seals_outputs => {
                self.seal_outputs(&root, outputs.clone()).await?
            }
            _ => Bytes::new(),
        };
        let readers = match (outputs.map(Planned::new), reach) {
            (None, _) => Vec::new(),
            (Some(planned), None) => self.name_readers(&name, &planned, &direct)?,
            (Some(planned), Some(reach)) => {
                let walk = Walk {
                    root: &root,
                    requested_by: &requested_by,
                    credentials: credentials.as_ref(),
                    trusted,
                    reached: BTreeMap::from([(name, Some(planned))]),
                    plan_bytes: PLAN_BYTES.min(ALL_PLANS_BYTES / 2 / reach.stacks().count().max(1)),
                    readers: Vec::new(),
                };
                Box::pin(self.plan_readers(walk, &reach)).await?
            }
        };
        for item in &mut items {
            if let Some(Item::Summary(summary)) = &mut item.item {
                (summary.readers, summary.is_downstream) = (readers, downstream.is_some());
                summary.sealed_outputs = sealed_outputs;
                hide_readers(summary, |it| has_role(&root, Role::Viewer, it));
                break;
            }
        }
        Ok(items)
    }

    fn reach(&self, root: StackId, direct: &[StackId]) -> Reach<StackId> {
        Reach::of(root, |id| match self.name_of(id) {
            _ if id == root => direct.to_vec(),
            Some((namespace, name)) => self.links.readers_of(&namespace, &name),
            None => Vec::new(),
        })
    }

    /// Refuses a request that cannot be honoured, and returns the readers that get credentials.
    fn check_downstream(
        &self,
        received: &ReceivedSubmission,
        downstream: &v1::Downstream,
        reach: &Reach<StackId>,
    ) -> Result<BTreeSet<StackId>, Status> {
        let refusal = |message: String| to_status(SubmitError::Argument(message));
        let header = &received.header;
        let find = |given: &String| {
            if received.credentials.is_none() {
                return Err(refusal(
                    "--pass-to needs --pass-env or --pass-file".to_owned(),
                ));
            }
            let (namespace, name) = given.split_once('/').unwrap_or((&header.namespace, given));
            let stack = self.replica.stack(namespace, name).filter(|stack| {
                has_role(header, Role::Viewer, namespace) && reach.stacks().any(|it| it == stack.id)
            });
            let stack = stack.ok_or_else(|| {
                refusal(format!(
                    "--pass-to {given}: no stack of that name reads stack {}, directly or through \
                     others, or you may not view it",
                    header.name
                ))
            })?;
            match Language::of_stack(&self.replica, &stack).map_err(to_status)? {
                Language::Configuration => Ok(stack.id),
                Language::Template => Err(refusal(format!(
                    "--pass-to {given}: only a Terraform configuration takes passed credentials"
                ))),
            }
        };
        downstream.credentials_for.iter().map(find).collect()
    }

    /// Lists the `direct` readers of the outputs that the plan of the stack `name` changes.
    fn name_readers(
        &self,
        name: &Name,
        planned: &Planned,
        direct: &[StackId],
    ) -> Result<Vec<v1::Reader>, Status> {
        let id = StackId(planned.source.stack_id);
        let current = self.current_outputs(id);
        let mut readers = Vec::new();
        for reader in direct.iter().filter(|reader| **reader != id) {
            let Some(reading) = self.reading(*reader)? else {
                continue;
            };
            let records = reading.records().into_iter();
            let records = records.filter(|record| source_name(record) == *name);
            readers
                .push(reading.entry(records.filter_map(|it| planned.change(&it, Some(&current)))));
        }
        readers.retain(|reader| !reader.sources.is_empty());
        readers.sort_by(|a, b| (&a.namespace, &a.name).cmp(&(&b.namespace, &b.name)));
        Ok(readers)
    }

    async fn plan_readers(
        &self,
        mut walk: Walk<'_>,
        reach: &Reach<StackId>,
    ) -> Result<Vec<v1::Reader>, Status> {
        for wave in &reach.waves {
            let (mut plans, mut results) = (Vec::new(), Vec::new());
            for id in wave {
                match self.reading(*id)?.and_then(|reading| walk.job(reading)) {
                    Some(Ok(job)) => plans.push(self.plan_reader(job)),
                    Some(Err(reader)) => results.push((*reader, None)),
                    None => {}
                }
            }
            let plans = stream::iter(plans).buffer_unordered(PARALLEL_READERS);
            results.extend(plans.collect::<Vec<_>>().await);
            results.sort_by(|(a, _), (b, _)| (&a.namespace, &a.name).cmp(&(&b.namespace, &b.name)));
            for (reader, outputs) in results {
                let name = (reader.namespace.clone(), reader.name.clone());
                walk.reached.insert(name, outputs.map(Planned::new));
                walk.readers.push(reader);
            }
        }
        for (source, reader) in &reach.cycles {
            if let Some((source, reading)) = self.name_of(*source).zip(self.reading(*reader)?) {
                walk.report_cycle(&source, &reading);
            }
        }
        Ok(walk.readers)
    }

    fn name_of(&self, id: StackId) -> Option<Name> {
        self.replica.read(|state| {
            let row = state.stack(id)?.row;
            Some((row.namespace.to_string(), row.name.to_string()))
        })
    }

    /// Returns `None` if the stack has been deleted meanwhile.
    fn reading(&self, id: StackId) -> Result<Option<Reading>, Status> {
        let parameters = links::parameters(&self.replica, id).map_err(to_status)?;
        let stack = (self.replica).read(|state| Some(current_stack(id, state.stack(id)?.row)));
        let parts = stack.zip(self.name_of(id)).zip(parameters);
        Ok(parts.map(|((stack, name), (_, parameters))| Reading {
            stack,
            name,
            parameters,
        }))
    }
}

impl<'a> Walk<'a> {
    /// Returns `None` if the outputs that the stack reads stay as they are, and an entry as the error
    /// if they cannot be known.
    fn job(&self, reading: Reading) -> Option<Result<Job<'a>, Box<v1::Reader>>> {
        let records = reading.records();
        let (mut changes, mut unplanned) = (Vec::new(), None);
        let mut sources = BTreeMap::<&Name, (&Planned, Vec<&SourceStack>)>::new();
        for record in &records {
            match self.reached.get_key_value(&source_name(record)) {
                Some((name, Some(planned))) => {
                    changes.extend(planned.change(record, None));
                    let (_, records) = sources.entry(name).or_insert((planned, Vec::new()));
                    records.push(record);
                }
                Some((name, None)) => unplanned = Some(name),
                None => {}
            }
        }
        let reader = reading.entry(changes.into_iter());
        if let Some(source) = unplanned {
            let problem = format!(
                "it reads {}, which could not be planned",
                self.describe(source)
            );
            return Some(Err(Box::new(reader::failed(reader, problem))));
        }
        if reader.sources.is_empty() {
            return None;
        }
        let recorded = sources.iter().map(|(name, (planned, records))| {
            let mut parts = records
                .iter()
                .map(|it| outputs::recorded(it, planned.source.stack_id));
            let mut merged = parts.next().unwrap_or_default();
            merged.outputs.extend(parts.flat_map(|part| part.outputs));
            reading.address(name, merged)
        });
        let planned = (sources.iter())
            .map(|(name, (planned, records))| reading.address(name, planned.used_by(records)));
        Some(Ok(Job {
            root: self.root,
            requested_by: self.requested_by,
            reader,
            planned_sources: planned.collect(),
            recorded_sources: recorded.collect(),
            last_run: RunRecord::load(&reading.parameters),
            credentials: (self.credentials).filter(|_| self.trusted.contains(&reading.stack.id)),
            plan_bytes: self.plan_bytes,
            stack: reading.stack,
        }))
    }

    /// Marks a reader that was planned before its `source`, if that source's plan affects it.
    fn report_cycle(&mut self, source: &Name, reading: &Reading) {
        let Some(planned) = self.reached.get(source) else {
            return;
        };
        let records = reading.records().into_iter();
        let records = records.filter(|record| source_name(record) == *source);
        let mut entry = reading.entry(records.filter_map(|it| planned.as_ref()?.change(&it, None)));
        if planned.is_some() && entry.sources.is_empty() {
            return;
        }
        let problem = format!(
            "it reads {}, which in turn depends on it, so it needs another plan afterwards",
            self.describe(source)
        );
        let is_same = |it: &v1::Reader| it.namespace == entry.namespace && it.name == entry.name;
        let position = self
            .readers
            .iter()
            .position(is_same)
            .unwrap_or(self.readers.len());
        let changes = std::mem::take(&mut entry.sources);
        self.readers
            .extend((position == self.readers.len()).then_some(entry));
        let listed = &mut self.readers[position];
        listed.sources.extend(changes);
        if listed.status != "failed" {
            (listed.status, listed.problem) = ("cycle".to_owned(), problem);
        }
    }

    fn describe(&self, (namespace, name): &Name) -> String {
        if has_role(self.root, Role::Viewer, namespace) {
            format!("stack {namespace}/{name}")
        } else {
            "a stack that you may not view".to_owned()
        }
    }
}

fn source_name(record: &SourceStack) -> Name {
    (record.namespace.clone(), record.name.clone())
}

/// Only counts the readers in the namespaces that are not visible.
pub(super) fn hide_readers(summary: &mut v1::PreviewSummary, is_visible: impl Fn(&str) -> bool) {
    let all = summary.readers.len();
    (summary.readers).retain(|reader| is_visible(&reader.namespace));
    summary.hidden_readers += (all - summary.readers.len()) as u64;
}

/// Removes the planned outputs of `stack` from its preview, because they include secrets.
fn take_outputs(
    items: &mut Vec<v1::PreviewItem>,
    stack: StackId,
) -> Result<Option<v1::PlannedSource>, Status> {
    let mut encoded: Option<Vec<u8>> = None;
    items.retain(|item| match &item.item {
        Some(Item::Document(part)) if part.kind() == Kind::Outputs => {
            encoded.get_or_insert_default().extend(&part.data);
            false
        }
        _ => true,
    });
    let decoded = encoded.map(|encoded| v1::PlannedSource::decode(&*encoded));
    let decoded = decoded
        .transpose()
        .map_err(|_| Status::internal("cannot decode the planned outputs"))?;
    Ok(decoded.map(|source| v1::PlannedSource {
        stack_id: stack.0,
        ..source
    }))
}
