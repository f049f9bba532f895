//! Lets a stack (the reader) use the outputs of another stack (its source), and finds the sources
//! whose outputs have changed since they were read.
//!
//! Outputs are rendered exactly as for the `Outputs` call, so a submission can read no more than
//! its caller can.

use anneal_changes::configuration::publication::{self, PublishedRevision};
use anneal_changes::submission::{OutputReader, SourceSelector, read_head};
use anneal_definition::source_stack::{OutputValue, SourceOutput, SourceOutputs, SourceStack};
use anneal_proto::{stored::v1 as stored, v1};
use anneal_statemachine::{
    StateMachine,
    access::Role,
    id::StackId,
    view::{Phase, Status},
};

use super::{Api, links, outputs::last_output};
use crate::access::{disclosure::Disclosure, stored_credential::includes_role};

/// A possible match when looking up the stack whose outputs a submission wants to read.
struct Candidate {
    id: StackId,
    namespace: String,
    name: String,
    is_deleting: bool,
}

impl Candidate {
    fn of(state: &StateMachine, id: StackId) -> Option<Self> {
        let row = state.stack(id).filter(|view| view.row.owns_name)?.row;
        Some(Self {
            id,
            namespace: row.namespace.to_string(),
            name: row.name.to_string(),
            is_deleting: row.deleting,
        })
    }

    /// The id is 0 if the plan creates the stack.
    fn of_plan(planned: &v1::PlannedSource) -> Option<Self> {
        let v1::SourceName { namespace, name } = planned.name.clone()?;
        Some(Self {
            id: StackId(planned.stack_id),
            namespace,
            name,
            is_deleting: false,
        })
    }

    fn is_planned_by(&self, planned: &v1::PlannedSource) -> bool {
        match planned.stack_id {
            0 => self.id.0 == 0 && is_named(planned, &self.namespace, &self.name),
            id => self.id.0 == id,
        }
    }
}

/// Returns the planned sources that a client has sent. Their `references` hold the backend that the
/// stack will have, unless the plan leaves that backend alone.
fn sealed_sources(header: &v1::SubmitHeader) -> &[v1::PlannedSource] {
    if header.sealed_sources.is_empty() {
        &[]
    } else {
        &header.planned_sources
    }
}

pub(super) fn is_named(source: &v1::PlannedSource, namespace: &str, name: &str) -> bool {
    (source.name.as_ref()).is_some_and(|it| it.namespace == namespace && it.name == name)
}

pub(super) fn has_role(header: &v1::SubmitHeader, role: Role, namespace: &str) -> bool {
    includes_role(&header.grants, role, namespace)
}

/// Converts planned outputs, and withholds the sensitive ones unless `reads_secrets` is set.
pub(super) fn decode(source: &v1::PlannedSource, reads_secrets: bool) -> SourceOutputs {
    let decode = |output: &v1::PlannedOutput| match serde_json::from_str(&output.json) {
        _ if output.sensitive && !reads_secrets => SourceOutput::Withheld,
        _ if !output.error.is_empty() => SourceOutput::Unavailable(output.error.clone()),
        Err(error) => SourceOutput::Unavailable(error.to_string()),
        Ok(value) => SourceOutput::Known(OutputValue {
            value,
            ty: serde_json::from_str(&output.type_json).unwrap_or_default(),
            is_sensitive: output.sensitive,
            unknown: output.unknown_paths.clone(),
        }),
    };
    let outputs = source.outputs.iter();
    outputs.map(|it| (it.name.clone(), decode(it))).collect()
}

/// Returns the planned outputs of the stack that `reference` will name once it is created.
fn planned_new_stack(header: &v1::SubmitHeader, reference: &str) -> Option<SourceStack> {
    let mut new = header.planned_sources.iter().filter(|it| it.stack_id == 0);
    let planned = new.find(|it| it.references.iter().any(|it| it == reference))?;
    let v1::SourceName { namespace, name } = planned.name.clone()?;
    let outputs = decode(planned, has_role(header, Role::Operator, &namespace));
    Some(SourceStack::new(namespace, name, 0, outputs))
}

impl OutputReader for Api {
    fn read(
        &self,
        header: &v1::SubmitHeader,
        selector: SourceSelector<'_>,
    ) -> Result<Option<SourceStack>, String> {
        let (SourceSelector::Reference(text) | SourceSelector::Backend(text)) = selector;
        if header.sealed_sources.is_empty()
            && let Some(source) = planned_new_stack(header, text)
        {
            return Ok(Some(source));
        }
        let found = match selector {
            SourceSelector::Reference(reference) => self.find_by_reference(header, reference),
            SourceSelector::Backend(backend) => self.find_by_backend(header, backend)?,
        };
        let Some(found) = found else {
            return Ok(None);
        };
        if found.is_deleting {
            return Err(format!("stack {} is being deleted", found.name));
        }
        let (namespace, name) = (&found.namespace, &found.name);
        // A stack that reads itself must be able to resolve its own conflict.
        let is_reader = (namespace, name) == (&header.namespace, &header.name);
        if !is_reader && (self.replica).read(|state| publication::has_conflict(state, found.id)) {
            return Err(format!(
                "the outputs of stack {namespace}/{name} may be out of date, because someone else \
                 has written to its Terraform backend; resolve that conflict first, as `anneal \
                 plan` in that stack's directory explains"
            ));
        }
        let reads_secrets = has_role(header, Role::Operator, namespace);
        let mut planned = header.planned_sources.iter();
        let mut outputs = match planned.find(|planned| found.is_planned_by(planned)) {
            Some(planned) if planned.is_destroyed => {
                return Err(format!("stack {name} would be destroyed"));
            }
            Some(planned) => decode(planned, reads_secrets),
            None => {
                let declared = self.declared_outputs(found.id);
                let declared = declared.ok_or_else(|| format!("cannot read stack {name}"))?;
                self.permitted_outputs(found.id, &declared, reads_secrets)
            }
        };
        let source = v1::SourceName {
            namespace: found.namespace,
            name: found.name,
        };
        (self.keep_secrets(header, &source, &mut outputs)).map_err(|it| it.message().to_owned())?;
        let source = SourceStack::new(source.namespace, source.name, found.id.0, outputs);
        Ok(Some(source))
    }

    fn added_outputs(&self, id: u64) -> Vec<String> {
        let head = self.head(StackId(id)).unwrap_or_default();
        let names = head.outputs.iter().map(|output| output.name.clone());
        let is_added = |name: &String| {
            last_output(&self.replica, StackId(id), &head, name)
                .is_some_and(|it| it.body.is_empty())
        };
        names.filter(is_added).collect()
    }

    fn imported_state(&self, id: u64) -> Option<String> {
        self.links.imported_state(StackId(id))
    }

    fn is_imported(&self, fingerprint: &str) -> bool {
        !self.links.importers_of(fingerprint).is_empty()
    }

    fn is_outdated(&self, published: PublishedRevision<'_>) -> bool {
        let cluster_id = &self.replica.addressee().cluster_id;
        (self.replica).read(|state| publication::is_outdated(state, cluster_id, published))
    }
}

impl Api {
    fn find_by_reference(&self, header: &v1::SubmitHeader, reference: &str) -> Option<Candidate> {
        let cluster_id = &self.replica.addressee().cluster_id;
        let uuid = || anneal_definition::stack_uuid::stack_id_from_uuid(cluster_id, reference);
        let id = reference.parse::<u64>().ok().or_else(uuid).map(StackId);
        let own = (header.namespace.as_str(), reference);
        let (namespace, name) = reference.split_once('/').unwrap_or(own);
        let found = self.replica.read(|state| {
            let id = state.stack_named(namespace, name).or(id)?;
            Candidate::of(state, id)
        });
        let found = found.or_else(|| {
            let mut sealed = sealed_sources(header).iter();
            Candidate::of_plan(sealed.find(|it| is_named(it, namespace, name))?)
        });
        found.filter(|it| has_role(header, Role::Viewer, &it.namespace))
    }

    /// Finds the stack that declares the Terraform backend `backend`, among those that the caller
    /// may view. A match in the submission's own namespace wins, so that a stack in another
    /// namespace cannot take its place by declaring the same backend.
    fn find_by_backend(
        &self,
        header: &v1::SubmitHeader,
        backend: &str,
    ) -> Result<Option<Candidate>, String> {
        let matches = self.links.with_backend(backend).into_iter();
        let matches = matches.filter_map(|id| self.replica.read(|it| Candidate::of(it, id)));
        let mut matches = Vec::from_iter(matches);
        // A plan may create a stack with this backend, or move a stack here or away.
        for planned in sealed_sources(header) {
            if let Some(next) = planned.references.first() {
                matches.retain(|it| !it.is_planned_by(planned));
                if next == backend {
                    matches.extend(Candidate::of_plan(planned));
                }
            }
        }
        matches.retain(|it| has_role(header, Role::Viewer, &it.namespace));
        matches.sort_by(|a, b| (&a.namespace, &a.name).cmp(&(&b.namespace, &b.name)));
        if matches.iter().any(|it| it.namespace == header.namespace) {
            matches.retain(|it| it.namespace == header.namespace);
        }
        if matches.len() <= 1 {
            return Ok(matches.pop());
        }
        let name = |it: &Candidate| format!("{}/{}", it.namespace, it.name);
        let names: Vec<_> = matches.iter().map(name).collect();
        Err(format!(
            "several stacks use the state backend {backend}: {}; select one with backend = \
             \"anneal\" and config = {{ stack = \"NAME\" }}",
            names.join(", ")
        ))
    }

    /// Returns the outputs of stack `id`, withholding sensitive outputs unless `reads_secrets` is
    /// set.
    fn permitted_outputs(
        &self,
        id: StackId,
        declared: &[stored::Output],
        reads_secrets: bool,
    ) -> SourceOutputs {
        let outputs = self.output_renderer(id, Disclosure::Full).outputs(declared);
        let permitted = declared.iter().zip(outputs).map(|(declared, mut output)| {
            // An error may quote a secret.
            if !output.error.is_empty() {
                let renderer = self.output_renderer(id, Disclosure::Redacted);
                let redacted = renderer.outputs([declared]).pop();
                output.error = redacted.map_or(output.error, |redacted| redacted.error);
            }
            let name = output.name.clone();
            if output.sensitive && !reads_secrets {
                return (name, SourceOutput::Withheld);
            }
            (name, source_output(output))
        });
        permitted.collect()
    }

    /// Returns all outputs of stack `id`, with their secrets.
    pub(super) fn current_outputs(&self, id: StackId) -> SourceOutputs {
        self.permitted_outputs(id, &self.declared_outputs(id).unwrap_or_default(), true)
    }

    /// Like [`Self::current_outputs`], but an output is unavailable while a resource that it refers
    /// to is unsettled, because its value may be partly old and partly new. Returns `None` if the
    /// stack cannot be read, or moves on during the call.
    pub(super) fn settled_outputs(&self, id: StackId) -> Option<SourceOutputs> {
        let revision = (self.replica).read(|state| Some(state.stack(id)?.row.revision))?;
        let head = self.head(id)?;
        let unsettled = |state: &StateMachine| {
            let stack = state.stack(id)?;
            if stack.row.revision != revision || state.has_pending_changes(id) {
                return None;
            }
            let is_settled = |name: &str| {
                let resource = state.resource_named(id, name);
                let resource = resource.and_then(|resource| state.resource(resource));
                resource.is_some_and(|it| it.phase == Some(Phase::Settled))
            };
            let outputs = head.outputs.iter().filter(|output| {
                stack.status != Status::Converged
                    && !output.references.iter().all(|it| is_settled(&it.resource))
            });
            Some(Vec::from_iter(outputs.map(|output| output.name.clone())))
        };
        let before = self.replica.read(unsettled)?;
        let mut outputs = self.permitted_outputs(id, &self.declared_outputs(id)?, true);
        for name in before.into_iter().chain(self.replica.read(unsettled)?) {
            let reason = "its resources are changing".to_owned();
            outputs.insert(name, SourceOutput::Unavailable(reason));
        }
        Some(outputs)
    }

    /// Returns the stacks whose outputs have changed since the stack `id` read them.
    pub(crate) fn changed_sources(&self, id: StackId) -> Vec<v1::ChangedSource> {
        if self.links.sources_of(id).is_empty() {
            return Vec::new();
        }
        let Ok(Some((_, values))) = links::parameters(&self.replica, id) else {
            return Vec::new();
        };
        merge_changes(SourceStack::load_all(&values).filter_map(|it| self.source_change(&it)))
    }

    fn source_change(&self, source: &SourceStack) -> Option<v1::ChangedSource> {
        let current = self.replica.read(|state| {
            let id = state.stack_named(&source.namespace, &source.name)?;
            Candidate::of(state, id)
        });
        let (change, outputs) = match current.filter(|it| !it.is_deleting) {
            None => ("deleted", Vec::new()),
            Some(current) if current.id.0 != source.id => ("recreated", Vec::new()),
            Some(current) => {
                let declared = self.declared_outputs(current.id)?;
                let used = declared.iter().filter(|it| source.is_used(&it.name));
                let renderer = self.output_renderer(current.id, Disclosure::Full);
                let outputs = renderer.outputs(used).into_iter();
                let outputs = outputs.map(|it| (it.name.clone(), source_output(it)));
                ("changed", source.changes(&outputs.collect())?)
            }
        };
        Some(v1::ChangedSource {
            namespace: source.namespace.clone(),
            name: source.name.clone(),
            change: change.to_owned(),
            outputs,
        })
    }

    fn head(&self, id: StackId) -> Option<stored::Head> {
        let bytes = self.replica.read_then(
            |state| state.stack(id)?.row.head,
            |digest, rows| rows.blob(digest?).ok()?,
        )?;
        read_head(&bytes).ok()
    }

    /// As in a Terraform state, an output that a failed apply could not compute has its last value.
    fn declared_outputs(&self, id: StackId) -> Option<Vec<stored::Output>> {
        let head = self.head(id)?;
        let readable = head.outputs.iter().map(|output| {
            let has_error = || {
                let rendered = self.output_renderer(id, Disclosure::Full).outputs([output]);
                rendered.iter().any(|it| !it.error.is_empty())
            };
            let last = last_output(&self.replica, id, &head, &output.name);
            last.filter(|last| !last.body.is_empty() && has_error())
                .unwrap_or(output)
        });
        Some(readable.cloned().collect())
    }
}

/// Lists each stack once, because a configuration can refer to the same stack in several ways.
pub(super) fn merge_changes(
    changes: impl Iterator<Item = v1::ChangedSource>,
) -> Vec<v1::ChangedSource> {
    let mut merged = Vec::<v1::ChangedSource>::new();
    for change in changes {
        let mut listed = merged.iter_mut();
        match listed.find(|it| it.namespace == change.namespace && it.name == change.name) {
            Some(listed) => {
                listed.outputs.extend(change.outputs);
                listed.outputs.sort();
                listed.outputs.dedup();
            }
            None => merged.push(change),
        }
    }
    merged
}

fn source_output(output: v1::Output) -> SourceOutput {
    if !output.error.is_empty() {
        return SourceOutput::Unavailable(output.error);
    }
    match serde_json::from_str(&output.json) {
        Ok(value) => SourceOutput::Known(OutputValue {
            value,
            ty: serde_json::from_str(&output.type_json).unwrap_or_default(),
            is_sensitive: output.sensitive,
            unknown: Vec::new(),
        }),
        Err(error) => SourceOutput::Unavailable(error.to_string()),
    }
}
