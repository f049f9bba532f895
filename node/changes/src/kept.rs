//! Keeps the result of a preview, so that its apply need not plan a second time.
//!
//! An apply uses a kept result only if a second plan would have the same inputs: the request, the
//! stack's rows, and the namespace's policy and secrets. In every other case the apply plans again,
//! and that plan reports why the reviewed plan is stale, if it is. This module does not know what a
//! result contains, which depends on the language.

use std::{
    any::Any,
    collections::VecDeque,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::{Duration, Instant},
};

use crate::submission::{CurrentStack, PAGE, ReceivedSubmission, StackReader as _, predecessor};
use anneal_policy::{Policy, PolicyScope};
use anneal_proto::v1;
use anneal_resource::credentials;
use anneal_statemachine::row::{InstanceConsent, InstanceExtras, InstanceRow, Role};
use anneal_store::replica::Replica;
use prost::Message as _;
use tokio::{runtime::Handle, task::AbortHandle};

use crate::isolation::{is_part_of_apply, isolation};

/// Maximum estimated size of all kept changes in bytes, which is enough to create about 50,000
/// resources. The oldest changes are dropped first.
const MAX_BYTES: usize = 128 << 20;
/// Estimated memory usage of a kept change in bytes, without its resources.
const CHANGE_BYTES: usize = 64 << 10;
/// Estimated memory usage of a resource or an action in bytes, without its definition and source.
pub(crate) const ITEM_BYTES: usize = 512;
/// How long a change is kept after its preview has ended: the time in which a user reads a plan.
const MAX_IDLE: Duration = Duration::from_secs(120);
/// Maximum time from the start of a preview to the use of its change. Limits the age of the reads.
const MAX_AGE: Duration = Duration::from_secs(300);

/// The changes of recent previews, newest first. Holds at most one change per stack.
#[derive(Default)]
pub(crate) struct KeptPreviews(Mutex<VecDeque<KeptPreview>>);

struct KeptPreview {
    /// The namespace and the name of the stack.
    stack: (String, String),
    plan_id: String,
    snapshot: Snapshot,
    result: Box<dyn Any + Send + Sync>,
    bytes: usize,
    expiry: Instant,
    /// Set by [`KeptPreviews::insert`].
    timer: Option<Timer>,
}

/// The inputs of a preview.
pub(crate) struct Snapshot {
    started: Instant,
    request: blake3::Hash,
    conditions: Conditions,
    /// The [`applied_index`] from before `instances` was computed.
    index: u64,
    /// The [`instances_digest`].
    instances: blake3::Hash,
}

/// The task that frees a [`KeptPreview`] when it expires.
struct Timer(AbortHandle);

impl Drop for Timer {
    fn drop(&mut self) {
        self.0.abort();
    }
}

/// What a plan reads from the cluster, besides the rows of the stack's resources.
#[derive(PartialEq)]
struct Conditions {
    base: Option<CurrentStack>,
    /// Whether the stack has no work, which could change its objects at any time.
    is_idle: bool,
    predecessor: Option<u64>,
    feature_level: u32,
    policy: Policy,
    /// The digest of the namespace's secrets, and the version of its credentials.
    credentials: (blake3::Hash, Option<u64>),
    host: String,
}

impl Snapshot {
    /// Call this before the preview reads anything.
    pub(crate) fn take(replica: &Replica, received: &ReceivedSubmission, host: &str) -> Self {
        let (started, conditions) = (Instant::now(), conditions(replica, &received.header, host));
        Self {
            started,
            request: digest(received),
            index: applied_index(replica),
            instances: instances_digest(replica, conditions.base.as_ref()),
            conditions,
        }
    }

    /// Fails with the reason if a new plan of `received` could differ from the preview.
    fn check(
        &self,
        replica: &Replica,
        received: &ReceivedSubmission,
        host: &str,
    ) -> Result<(), &'static str> {
        if self.request != digest(received) {
            Err("another request")
        } else if self.conditions != conditions(replica, &received.header, host) {
            Err("changed stack or namespace")
        } else if applied_index(replica) != self.index
            && instances_digest(replica, self.conditions.base.as_ref()) != self.instances
        {
            Err("changed resources")
        } else {
            Ok(())
        }
    }
}

fn conditions(replica: &Replica, header: &v1::SubmitHeader, host: &str) -> Conditions {
    let namespace = &header.namespace;
    let (policy, sandbox) = replica.read(|state| isolation(state, PolicyScope::of(header)));
    let version = replica.read(|state| Some(credentials::last_change(state, namespace)?.version));
    let mut secrets = blake3::Hasher::new();
    for (name, value) in sandbox.secrets() {
        add(&mut secrets, name.as_bytes());
        add(&mut secrets, value.as_bytes());
    }
    let base = replica.stack(namespace, &header.name);
    Conditions {
        is_idle: (base.as_ref()).is_none_or(|base| replica.is_converged(base.id)),
        predecessor: base
            .is_none()
            .then(|| predecessor(replica, header))
            .flatten(),
        base,
        feature_level: replica.read(|state| state.feature_level()),
        policy,
        credentials: (secrets.finalize(), version),
        host: host.to_owned(),
    }
}

impl KeptPreviews {
    /// Keeps `result`, which needs about `bytes` of memory, unless the stack was changing. Also
    /// drops a result of the plan user, which the programs of another plan may have altered.
    pub(crate) fn keep(
        self: &Arc<Self>,
        (header, plan_id): (&v1::SubmitHeader, &str),
        snapshot: Snapshot,
        result: impl Any + Send + Sync,
        bytes: usize,
    ) {
        let is_trusted = snapshot.conditions.policy.plan_user.is_none() || is_part_of_apply(header);
        if snapshot.conditions.is_idle && is_trusted {
            self.insert(KeptPreview {
                stack: (header.namespace.clone(), header.name.clone()),
                plan_id: plan_id.to_owned(),
                expiry: (snapshot.started + MAX_AGE).min(Instant::now() + MAX_IDLE),
                snapshot,
                result: Box::new(result),
                bytes: CHANGE_BYTES + bytes,
                timer: None,
            });
        }
    }

    /// Returns the result of the preview that `received` applies, or why the apply must plan again.
    pub(crate) fn reuse<T: Any>(
        &self,
        replica: &Replica,
        received: &ReceivedSubmission,
        host: &str,
    ) -> Result<T, &'static str> {
        let preview = self.take(&received.header).ok_or("no kept preview")?;
        preview.snapshot.check(replica, received, host)?;
        if Instant::now() >= preview.expiry {
            return Err("expired");
        }
        let result = preview.result.downcast().map_err(|_| "another language")?;
        Ok(*result)
    }

    fn insert(self: &Arc<Self>, mut preview: KeptPreview) {
        let mut previews = self.previews();
        previews.retain(|other| other.stack != preview.stack);
        if preview.bytes > MAX_BYTES {
            return;
        }
        preview.timer = Some(self.expire_at(preview.expiry));
        previews.push_front(preview);
        let mut total = 0;
        previews.retain(|preview| {
            total += preview.bytes;
            total <= MAX_BYTES
        });
    }

    /// Removes the stack's preview, which any apply outdates. Returns that preview if `header`
    /// applies its plan.
    fn take(&self, header: &v1::SubmitHeader) -> Option<KeptPreview> {
        let mut previews = self.previews();
        let position = previews.iter().position(|preview| {
            (&preview.stack.0, &preview.stack.1) == (&header.namespace, &header.name)
        })?;
        (previews.remove(position)).filter(|preview| preview.plan_id == header.plan_id())
    }

    fn expire_at(self: &Arc<Self>, time: Instant) -> Timer {
        let kept = Arc::downgrade(self);
        let task = Handle::current().spawn(async move {
            tokio::time::sleep_until(time.into()).await;
            if let Some(kept) = kept.upgrade() {
                kept.previews().retain(|preview| preview.expiry > time);
            }
        });
        Timer(task.abort_handle())
    }

    fn previews(&self) -> MutexGuard<'_, VecDeque<KeptPreview>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Hashes what a preview and its apply must have in common, which includes the caller's name and
/// roles.
fn digest(received: &ReceivedSubmission) -> blake3::Hash {
    let mut header = received.header.clone();
    (header.request_id, header.plan_id) = (String::new(), None);
    (header.reports_progress, header.returns_outputs) = (false, false);
    header.downstream = None;
    header.returns_inputs = false;
    header.seals_outputs = false;
    header.accepted_conflicts.clear();
    if let Some(settings) = &mut header.configuration {
        (settings.color, settings.terraform_json) = (false, false);
        settings.extra_documents.clear();
        settings.allows_partial_json = false;
        settings.is_part_of_apply = false;
    }
    let mut hasher = blake3::Hasher::new();
    add(&mut hasher, &header.encode_to_vec());
    add(
        &mut hasher,
        &[u8::from(received.exported.terraform_state.is_some())],
    );
    // The document of a configuration is the plan's record, which only the apply has.
    if header.configuration.is_none() {
        for file in std::iter::once(&received.document).chain(&received.environments) {
            add(&mut hasher, &file.data);
        }
    }
    let credentials = received.credentials.as_ref().map(|it| it.encode_to_vec());
    add(&mut hasher, &credentials.unwrap_or_default());
    add(&mut hasher, received.requested_by.as_bytes());
    for (path, content) in &received.files {
        add(&mut hasher, path.as_bytes());
        add(&mut hasher, content);
    }
    hasher.finalize()
}

fn add(hasher: &mut blake3::Hasher, bytes: &[u8]) {
    hasher.update(&(bytes.len() as u64).to_le_bytes());
    hasher.update(bytes);
}

/// Returns the index of the last applied log entry. No row changes without a new entry.
fn applied_index(replica: &Replica) -> u64 {
    replica.read_then_at(|_, index| index, |index, _| index)
}

/// Returns a digest that changes with the rows of the stack's instances.
fn instances_digest(replica: &Replica, stack: Option<&CurrentStack>) -> blake3::Hash {
    let (mut hasher, mut after, mut bytes) = (blake3::Hasher::new(), None, Vec::new());
    while let Some(stack) = stack {
        after = replica.read(|state| {
            let mut last = None;
            let page = state.resources_after(stack.id, after.as_ref()).take(PAGE);
            for (id, resource) in page.filter_map(|id| Some((id, state.resource_brief(id)?))) {
                let current = resource.current().and_then(|id| state.instance(id));
                for view in current.into_iter().chain(state.deposed(id)) {
                    bytes.extend(view.id.0.to_le_bytes());
                    add_instance(&mut bytes, view.row);
                }
                last = Some(resource.name);
            }
            last.cloned()
        });
        // Hashing a whole page at once is several times faster than hashing each field.
        hasher.update(&bytes);
        bytes.clear();
        if after.is_none() {
            break;
        }
    }
    hasher.finalize()
}

/// The patterns name every field, so that a new field fails to compile until it is classified. Hash
/// the field if plans read it, and the state machine can change it without advancing `last_change`.
fn add_instance(bytes: &mut Vec<u8>, row: &InstanceRow) {
    let InstanceRow {
        last_change,
        drift,
        marked_healthy,
        on_hold,
        cascade_replace,
        // `outputs_changed` only passes permits on to dependents.
        consent:
            InstanceConsent {
                outputs_changed: _,
                extras: notes,
            },
        extras,
        // These fields change only together with `last_change`.
        origin: _,
        traits: _,
        physical_id: _,
        definition: _,
        fingerprint: _,
        outputs: _,
        observed: _,
        seen_present: _,
        delete_begun: _,
        tainted: _,
        had_lost_call: _,
        assignment: _,
        created_s: _,
        updated_s: _,
        // These fields follow a new revision, or an action on this or another instance of the stack.
        resource: _,
        requires: _,
        effect: _,
    } = row;
    let InstanceExtras {
        role,
        // These fields follow an action on the instance.
        host: _,
        id_scope: _,
        signal_wait: _,
        unfinished_create: _,
    } = &**extras;
    bytes.extend(last_change.to_le_bytes());
    let has_notes =
        drift.is_some() || *role != Role::Current || *notes != InstanceConsent::default().extras;
    bytes.extend([*marked_healthy, *on_hold, *cascade_replace, has_notes].map(u8::from));
    if has_notes {
        let notes = format!("{:?}", (drift, role, notes));
        bytes.extend(blake3::hash(notes.as_bytes()).as_bytes());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn keep(kept: &Arc<KeptPreviews>, name: &str, plan_id: &str, bytes: usize, expiry: Instant) {
        let nothing = blake3::hash(b"");
        kept.insert(KeptPreview {
            stack: (String::new(), name.to_owned()),
            plan_id: plan_id.to_owned(),
            snapshot: Snapshot {
                started: expiry,
                request: nothing,
                conditions: Conditions {
                    base: None,
                    is_idle: true,
                    predecessor: None,
                    feature_level: 0,
                    policy: Policy::default(),
                    credentials: (nothing, None),
                    host: String::new(),
                },
                index: 0,
                instances: nothing,
            },
            result: Box::new(()),
            bytes,
            expiry,
            timer: None,
        });
    }

    #[tokio::test]
    async fn previews_are_limited_in_number_size_and_time_and_used_once() {
        let (kept, later) = (Arc::<KeptPreviews>::default(), Instant::now() + MAX_IDLE);
        let ids = || String::from_iter(kept.previews().iter().map(|preview| &*preview.plan_id));
        keep(&kept, "web", "a", 1, later);
        keep(&kept, "db", "b", MAX_BYTES / 2, later);
        keep(&kept, "web", "c", 1, later);
        keep(&kept, "huge", "d", MAX_BYTES + 1, later);
        assert_eq!(ids(), "cb");
        keep(&kept, "dns", "e", MAX_BYTES / 2, Instant::now());
        assert_eq!(ids(), "ec");
        let expired = async {
            while ids() != "c" {
                tokio::time::sleep(Duration::from_millis(1)).await;
            }
        };
        tokio::time::timeout(MAX_IDLE / 2, expired).await.unwrap();

        let take = |name: &str, plan_id: &str| {
            let header = v1::SubmitHeader {
                name: name.to_owned(),
                plan_id: Some(plan_id.to_owned()),
                ..v1::SubmitHeader::default()
            };
            kept.take(&header).is_some()
        };
        assert!(!take("db", "c") && take("web", "c") && !take("web", "c"));
        keep(&kept, "web", "c", 1, later);
        assert!(!take("web", "a") && ids().is_empty());
    }
}
