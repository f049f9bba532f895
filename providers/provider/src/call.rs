//! What one provider call is told about its surroundings: who asks, under which lease, and until when.
//!
//! Knows nothing about Raft, assignments or how a lease is kept.

use std::fmt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use anneal_seal::Seals;
use rustix::time::{ClockId, clock_gettime};
use serde::{Deserialize, Serialize};
use serde_json::Value;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

/// A moment on this machine's clock that counts suspend (CLOCK_BOOTTIME), in milliseconds since boot.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(transparent)]
pub struct BootTime {
    /// Milliseconds since boot.
    pub boot_ms: u64,
}

impl BootTime {
    /// Later than any moment: no end.
    pub const NEVER: Self = Self { boot_ms: u64::MAX };

    /// This moment.
    pub fn now() -> Self {
        let now = clock_gettime(ClockId::Boottime);
        let (seconds, nanos) = (now.tv_sec.unsigned_abs(), now.tv_nsec.unsigned_abs());
        Self {
            boot_ms: seconds * 1_000 + nanos / 1_000_000,
        }
    }

    /// The moment `wait` from this one.
    #[must_use]
    pub fn after(self, wait: Duration) -> Self {
        let wait_ms = u64::try_from(wait.as_millis()).unwrap_or(u64::MAX);
        Self {
            boot_ms: self.boot_ms.saturating_add(wait_ms),
        }
    }

    /// The moment `wait` before this one; an end that never comes stays so.
    #[must_use]
    pub fn before(self, wait: Duration) -> Self {
        let wait_ms = u64::try_from(wait.as_millis()).unwrap_or(u64::MAX);
        if self == Self::NEVER {
            self
        } else {
            Self {
                boot_ms: self.boot_ms.saturating_sub(wait_ms),
            }
        }
    }

    /// How long it is until this moment; zero if it has passed.
    pub fn remaining(self) -> Duration {
        Duration::from_millis(self.boot_ms.saturating_sub(Self::now().boot_ms))
    }

    /// Whether this moment has passed.
    pub fn has_passed(self) -> bool {
        Self::now() >= self
    }
}

/// Told as soon as a provider knows the physical id of what it is making, so that a lost call can be found again.
pub trait Progress: Send + Sync {
    /// The object being made will be known by this id.
    fn physical_id(&self, physical_id: &str);

    /// Whether the call only waits from here on: it needs neither a place among the engine's calls nor a connection.
    fn waiting(&self, _waiting: bool) {}

    /// Something that a person should know, although the call may end well.
    fn remark(&self, _remark: &str) {}
}

/// Told by a provider, at once, of what has happened to instances without a call.
pub trait Attention: Send + Sync {
    /// Something has happened to the instance that calls know by this [`CallContext::instance_id`]: it is looked at now, and
    /// not only at the next observation. Whether anything is wrong with it, that look finds out.
    fn look_at(&self, instance_id: &str);

    /// What happens is not noticed, or not all of it. Says why, and what a person can do.
    fn cannot_watch(&self, why: &str);
}

/// What one call is told about its surroundings. Cheap to make: shared parts are shared.
#[derive(Clone)]
pub struct CallContext {
    /// The instance, as text that no other cluster on this host uses too: objects are marked with it.
    pub instance_id: String,
    /// The name of the one intended effect, the same over all attempts at it, in no other cluster the same.
    pub idempotency_key: String,
    /// Larger than that of any earlier holder of this instance. 0 for a look that nobody was assigned.
    pub fencing_token: u64,
    /// The instance lives on this host and on no other, or the lost call that is looked for was made from here: what this host has no
    /// record of never began.
    pub host_bound: bool,
    /// The stack's name, for messages and for names that people read.
    pub stack: Arc<str>,
    /// The resource's name, for the same.
    pub resource: Arc<str>,
    /// The call must have no effect after this; a provider that waits ends by then.
    pub not_after: BootTime,
    /// The end of the engine's lease as last known. Grows while the engine lives.
    pub lease: watch::Receiver<BootTime>,
    /// Set when the call is no longer wanted. A provider that can, stops.
    pub cancel: CancellationToken,
    /// Where the records and locks are that all engines of this host share; see [`default_host_dir`].
    pub host_dir: Arc<Path>,
    /// With what the records there are sealed. Clones share their keys; the default seals nothing.
    pub seals: Seals,
    /// Where what runs elsewhere reaches the cluster, to signal resources: `https://HOST:PORT`.
    pub signal_url: Arc<str>,
    /// What the stack's `providers` say of the one that carries this out, secrets put in; null if they say nothing.
    pub config: Arc<Value>,
    /// What `get_resource` is to give for the nested stack that the resource stands for.
    pub nested_id: Option<String>,
    /// Told of an early physical id.
    pub progress: Option<Arc<dyn Progress>>,
}

impl CallContext {
    /// Whether an instance id is of another cluster: what carries one of this cluster is some other resource's.
    pub fn is_of_another_cluster(&self, instance_id: &str) -> bool {
        let cluster = |id: &str| id.rsplit_once('-').map(|(cluster, _)| cluster.to_owned());
        cluster(instance_id) != cluster(&self.instance_id)
    }

    /// Whether a mark on an object, an instance id or an idempotency key, is of this cluster.
    pub(crate) fn is_of_this_cluster(&self, mark: &str) -> bool {
        let cluster = self
            .instance_id
            .rsplit_once('-')
            .map(|(cluster, _)| cluster);
        let rest = cluster.and_then(|cluster| mark.strip_prefix(cluster));
        rest.is_some_and(|rest| rest.starts_with('-'))
    }

    /// Whether this cluster was restored from the state of another cluster. A restore appends `.`
    /// and a number to the cluster id.
    pub(crate) fn has_predecessor(&self) -> bool {
        self.instance_id.contains('.')
    }

    /// Whether an ownership tag is of a cluster from whose state this cluster was restored.
    pub(crate) fn is_of_predecessor(&self, mark: &str) -> bool {
        let dots = self.instance_id.match_indices('.');
        let mut predecessors = dots.map(|(at, _)| &self.instance_id[..at]);
        predecessors.any(|id| {
            mark.strip_prefix(id)
                .is_some_and(|rest| rest.starts_with('-'))
        })
    }

    /// Reports the physical id as soon as it is known.
    pub fn report_physical_id(&self, physical_id: &str) {
        if let Some(progress) = &self.progress {
            progress.physical_id(physical_id);
        }
    }

    /// Reports whether the call only waits from here on.
    pub fn report_waiting(&self, waiting: bool) {
        if let Some(progress) = &self.progress {
            progress.waiting(waiting);
        }
    }

    /// Reports what a person should know, although the call may end well.
    pub fn remark(&self, remark: &str) {
        if let Some(progress) = &self.progress {
            progress.remark(remark);
        }
    }

    /// Whether effects are still permitted now: neither the lease nor the call's time is over, and nobody cancelled.
    pub fn may_act(&self) -> bool {
        !self.cancel.is_cancelled() && !self.ends_at().has_passed()
    }

    /// The moment at which effects cease to be permitted, as far as is known now.
    pub fn ends_at(&self) -> BootTime {
        self.not_after.min(*self.lease.borrow())
    }
}

impl fmt::Debug for CallContext {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("CallContext")
            .field("instance_id", &self.instance_id)
            .field("idempotency_key", &self.idempotency_key)
            .field("fencing_token", &self.fencing_token)
            .field("not_after", &self.not_after)
            .finish_non_exhaustive()
    }
}

/// Overrides [`default_host_dir`].
pub const HOST_DIR_VARIABLE: &str = "ANNEAL_HOST_DIR";

/// The directory that all engines of this user on this host share: `$ANNEAL_HOST_DIR`, for root
/// `/var/lib/anneal/host`, else `$XDG_STATE_HOME/anneal` or `~/.local/state/anneal`.
pub fn default_host_dir() -> PathBuf {
    let given = |name: &str| {
        std::env::var_os(name)
            .filter(|value| !value.is_empty())
            .map(PathBuf::from)
    };
    if let Some(dir) = given(HOST_DIR_VARIABLE) {
        return dir;
    }
    if rustix::process::geteuid().is_root() {
        return PathBuf::from("/var/lib/anneal/host");
    }
    let state =
        given("XDG_STATE_HOME").or_else(|| given("HOME").map(|home| home.join(".local/state")));
    state.unwrap_or_else(std::env::temp_dir).join("anneal")
}
