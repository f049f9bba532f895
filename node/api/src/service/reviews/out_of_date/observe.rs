//! Finds out whether a reader needs a review, and with which roles to plan the reader. These
//! functions block.

use anneal_changes::{
    configuration::{ReplicaStacks, StoredStacks as _},
    submission::{OutputReader as _, SourceSelector, SubmitError},
};
use anneal_definition::source_stack::{SourceOutput, SourceStack};
use anneal_proto::v1;
use anneal_statemachine::{
    StateMachine,
    access::Role,
    id::StackId,
    view::{StackView, Status},
};
use anneal_telemetry::clock::now_ms;
use serde_json::json;

use super::decision::{Cause, Need};
use crate::service::{
    Api,
    reviews::store::credentials_version,
    standing_reads::{Expiry, needed_role},
};

/// The context of the digest in a [`Cause`]. Changing it would replace all open reviews.
const CAUSE_CONTEXT: &str = "anneal review cause 1";

pub(super) enum Observation {
    Current,
    Applying,
    OutOfDate(Box<OutOfDate>),
}

impl Observation {
    pub(super) fn need(&self) -> Need {
        match self {
            Self::Current => Need::Nothing,
            Self::Applying => Need::Unknown,
            Self::OutOfDate(reader) => Need::Review(reader.inputs.cause),
        }
    }
}

pub(super) struct OutOfDate {
    /// Submits the reader's stored source.
    pub(super) header: v1::SubmitHeader,
    pub(super) sources: Vec<v1::ChangedSource>,
    /// Why the cluster may not plan the reader, if a standing read has ended or gets nothing new.
    pub(super) refusal: Option<String>,
    /// The namespaces whose changed secrets the plan does not get.
    pub(super) withheld: Vec<String>,
    /// When the first of the roles in `header` expires.
    pub(super) expires_ms: Option<u64>,
    pub(super) inputs: Inputs,
}

/// What a reader's plan depends on, as far as the log knows.
#[derive(Clone, PartialEq, Eq)]
pub(super) struct Inputs {
    pub(super) cause: Cause,
    /// The ids and revisions of the reader, and then of the sources that exist.
    revisions: Vec<(StackId, u64)>,
    credentials_version: u64,
    /// The namespaces whose standing reads get no new secret.
    expired: Vec<String>,
}

impl Inputs {
    pub(super) fn reader_revision(&self) -> u64 {
        self.revisions.first().map_or(0, |(_, revision)| *revision)
    }
}

pub(super) fn wants_reviews(stack: &StackView<'_>) -> bool {
    stack.row.options.reviews_when_out_of_date && stack.row.owns_name && !stack.row.deleting
}

/// Returns whether a change of the stack is under way. A paused change has not ended.
pub(super) fn is_applying(state: &StateMachine, stack: &StackView<'_>) -> bool {
    match stack.status {
        Status::Converging => true,
        Status::Deleting => stack.can_progress,
        Status::Paused => state.is_applying(stack.id),
        Status::Converged | Status::Failed | Status::Deleted => false,
    }
}

/// Returns [`Inputs::revisions`], or `None` if one of the stacks is applying.
fn settled_revisions(
    state: &StateMachine,
    reader: StackId,
    sources: &[SourceStack],
) -> Option<Vec<(StackId, u64)>> {
    let sources = sources.iter();
    let sources = sources.filter_map(|it| state.stack_named(&it.namespace, &it.name));
    let revision = |id| {
        let stack = state.stack(id).filter(|it| !is_applying(state, it))?;
        Some((id, stack.row.revision.0))
    };
    std::iter::once(reader)
        .chain(sources)
        .map(revision)
        .collect()
}

/// Returns the roles that the reader's last apply needed, but only that of a viewer in the `expired`
/// namespaces.
fn grants(namespace: &str, sources: &[SourceStack], expired: &[String]) -> Vec<v1::Grant> {
    let grant = |role: Role, namespace: &str| v1::Grant {
        role: role.as_str().to_owned(),
        namespace: Some(namespace.to_owned()),
    };
    let of_source = |source: &SourceStack| {
        let role = if expired.contains(&source.namespace) {
            Role::Viewer
        } else {
            needed_role(source)
        };
        grant(role, &source.namespace)
    };
    let own = std::iter::once(grant(Role::Operator, namespace));
    own.chain(sources.iter().map(of_source)).collect()
}

/// Returns the `expired` reads of the namespaces in which a secret among the reader's `records` has
/// `changed`, or may have.
fn with_changed_secrets(
    mut expired: Vec<Expiry>,
    records: &[SourceStack],
    changed: &[v1::ChangedSource],
) -> Vec<Expiry> {
    let has_changed_secret = |record: &SourceStack| {
        let mut changes = changed.iter();
        let change = changes.find(|it| it.namespace == record.namespace && it.name == record.name);
        let is_secret = |name: &String| matches!(record.outputs().get(name), Some(SourceOutput::Known(it)) if it.is_sensitive);
        // A stack that was recreated, or that has a new output, names no output.
        change.is_some_and(|it| it.outputs.is_empty() || it.outputs.iter().any(is_secret))
    };
    expired.retain(|expiry| {
        (records.iter())
            .any(|record| record.namespace == expiry.source && has_changed_secret(record))
    });
    expired
}

impl Api {
    pub(super) fn observe_reader(&self, id: StackId) -> Result<Observation, SubmitError> {
        let found = self.replica.read(|state| {
            let row = state.stack(id).filter(wants_reviews)?.row;
            let header = v1::SubmitHeader {
                namespace: row.namespace.to_string(),
                name: row.name.to_string(),
                verb: v1::Verb::Update.into(),
                stored_source: true,
                configuration: row.is_configuration().then(Default::default),
                ..Default::default()
            };
            let credentials = credentials_version(state, &row.namespace);
            Some((header, row.revision.0, credentials))
        });
        let Some((mut header, revision, credentials_version)) = found else {
            return Ok(Observation::Current);
        };
        let parameters = ReplicaStacks::new(self.replica.clone()).parameters(id.0)?;
        let records = Vec::from_iter(SourceStack::load_all(&parameters));
        let settled = || (self.replica).read(|state| settled_revisions(state, id, &records));
        let Some(revisions) = settled().filter(|it| it.first() == Some(&(id, revision))) else {
            return Ok(Observation::Applying);
        };
        let now_ms = now_ms();
        let expiries = self.read_expiries(id, &records).into_iter();
        let (expired, valid): (Vec<_>, Vec<_>) = expiries.partition(|it| it.at_ms <= now_ms);
        header.keeps_secrets_of = expired.iter().map(|it| it.source.clone()).collect();
        header.grants = grants(&header.namespace, &records, &header.keeps_secrets_of);
        let sources = self.changed_sources(id);
        let lapsed = self.lapsed_read(id, &records);
        let withheld = with_changed_secrets(expired, &records, &sources);
        let refusal = match (lapsed, withheld.first()) {
            (Some((source, lapse)), _) => Some(lapse.explain(&header.name, &source)),
            (None, Some(expiry)) if !self.gets_changes(&header, &records) => {
                Some(expiry.explain(&header.name))
            }
            (None, _) => None,
        };
        // The refusal takes the place of the outputs, which closes an open review.
        let cause = match &refusal {
            Some(refusal) => Cause(blake3::derive_key(CAUSE_CONTEXT, refusal.as_bytes())),
            None => self.cause(&header, &records, &sources),
        };
        // The reads above are consistent only if no change has started in the meantime.
        if settled().as_ref() != Some(&revisions) {
            return Ok(Observation::Applying);
        }
        if sources.is_empty() {
            return Ok(Observation::Current);
        }
        Ok(Observation::OutOfDate(Box::new(OutOfDate {
            sources,
            refusal,
            withheld: withheld.into_iter().map(|it| it.source).collect(),
            expires_ms: valid.iter().map(|it| it.at_ms).min(),
            inputs: Inputs {
                cause,
                revisions,
                credentials_version,
                expired: header.keeps_secrets_of.clone(),
            },
            header,
        })))
    }

    /// Returns whether a plan with `header` would read anything else than the reader's `records`.
    fn gets_changes(&self, header: &v1::SubmitHeader, records: &[SourceStack]) -> bool {
        records.iter().any(|record| {
            let reference = format!("{}/{}", record.namespace, record.name);
            let current = self.read(header, SourceSelector::Reference(&reference));
            let Ok(Some(current)) = current else {
                return true;
            };
            current.id != record.id || record.changes(current.outputs()).is_some()
        })
    }

    /// Hashes the used outputs of the `changed` sources, as a plan with `header` would read them.
    fn cause(
        &self,
        header: &v1::SubmitHeader,
        records: &[SourceStack],
        changed: &[v1::ChangedSource],
    ) -> Cause {
        let mut hasher = blake3::Hasher::new_derive_key(CAUSE_CONTEXT);
        let mut add = |entry: serde_json::Value| {
            hasher.update(entry.to_string().as_bytes());
        };
        let is_changed = |record: &&SourceStack| {
            (changed.iter()).any(|it| it.namespace == record.namespace && it.name == record.name)
        };
        for record in records.iter().filter(is_changed) {
            let reference = format!("{}/{}", record.namespace, record.name);
            let current = self.read(header, SourceSelector::Reference(&reference));
            let current = current.ok().flatten();
            add(json!([reference, current.as_ref().map(|it| it.id)]));
            let outputs = current.iter().flat_map(SourceStack::outputs);
            for (name, output) in outputs.filter(|(name, _)| record.is_used(name)) {
                add(match output {
                    SourceOutput::Known(output) => json!([name, output.ty, output.value]),
                    SourceOutput::Withheld | SourceOutput::Unavailable(_) => json!([name]),
                });
            }
        }
        Cause(hasher.finalize().into())
    }
}

#[cfg(test)]
mod tests {
    use anneal_definition::source_stack::OutputValue;

    use super::*;

    #[test]
    fn operator_role_is_granted_only_where_a_sensitive_output_was_read() {
        let known = |is_sensitive| {
            SourceOutput::Known(OutputValue {
                value: "a".into(),
                ty: "string".into(),
                is_sensitive,
                unknown: Vec::new(),
            })
        };
        let sources = [
            ("public", known(false)),
            ("withheld", SourceOutput::Withheld),
            ("secret", known(true)),
            ("expired", known(true)),
        ];
        let sources = sources.map(|(namespace, output)| {
            let outputs = [("value".to_owned(), output)].into();
            SourceStack::new(namespace.to_owned(), "net".to_owned(), 1, outputs)
        });
        let grants = grants("own", &sources, &["expired".to_owned()]).into_iter();
        assert_eq!(
            Vec::from_iter(grants.map(|it| format!("{} in {}", it.role, it.namespace()))),
            [
                "operator in own",
                "viewer in public",
                "viewer in withheld",
                "operator in secret",
                "viewer in expired"
            ]
        );
    }
}
