//! The context of a provider call: the target instance, the engine's lease and the deadline.
//!
//! This module does not depend on Raft, assignments or lease renewal.

use std::fmt;
use std::path::{Path, PathBuf};
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use anneal_seal::Seals;
use rustix::time::clock_gettime;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

use crate::failure::Failure;
use crate::identity::ObjectClaim;
use crate::lost_create::{LostCreateConsent, LostCreateFinding, Recovery};
use crate::os::BOOT_CLOCK;
use crate::request::ObjectState;

/// A point in time on `CLOCK_BOOTTIME`, the monotonic clock that keeps running while the machine is
/// suspended.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(transparent)]
pub struct BootTime {
    /// Milliseconds since boot.
    pub boot_ms: u64,
}

impl BootTime {
    /// A deadline that never expires.
    pub const NEVER: Self = Self { boot_ms: u64::MAX };

    /// Returns the current time.
    pub fn now() -> Self {
        let now = clock_gettime(BOOT_CLOCK);
        let (seconds, nanos) = (now.tv_sec.unsigned_abs(), now.tv_nsec.unsigned_abs());
        Self {
            boot_ms: seconds * 1_000 + nanos / 1_000_000,
        }
    }

    /// Returns this time plus `wait`, saturating at [`NEVER`](Self::NEVER).
    #[must_use]
    pub fn after(self, wait: Duration) -> Self {
        let wait_ms = u64::try_from(wait.as_millis()).unwrap_or(u64::MAX);
        Self {
            boot_ms: self.boot_ms.saturating_add(wait_ms),
        }
    }

    /// Returns this time minus `wait`, saturating at zero. [`NEVER`](Self::NEVER) is returned
    /// unchanged.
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

    /// Returns the duration from now until this time, or zero if this time is in the past.
    pub fn remaining(self) -> Duration {
        Duration::from_millis(self.boot_ms.saturating_sub(Self::now().boot_ms))
    }

    /// Returns `true` if the clock has reached this time.
    pub fn has_passed(self) -> bool {
        Self::now() >= self
    }
}

/// Receives progress updates from a running provider call.
pub trait Progress: Send + Sync {
    /// Reports the physical id of the object being created, so that the object can be found even if
    /// the call is lost.
    fn physical_id(&self, physical_id: &str);

    /// Reports whether the call is idle while it waits for an external operation, such as a server
    /// build. A waiting call needs no connection and does not count against the engine's
    /// concurrency limit.
    fn waiting(&self, _waiting: bool) {}

    /// Reports a warning for the operator. The call may still succeed.
    fn remark(&self, _remark: &str) {}

    /// Reports that the object may have existed before its create, so that a rollback spares it.
    #[doc(hidden)]
    fn may_be_adopted(&self) {}

    /// Reports that the object which this create returns as left behind may have existed before
    /// the create. Anneal then deletes the object only if a user agrees.
    #[doc(hidden)]
    fn leftover_is_unproven(&self) {}

    /// Returns the [`HostLease`](crate::host_lease::HostLease) file that says when to cancel this
    /// call, if another host may take the call over.
    #[doc(hidden)]
    fn host_lease(&self) -> Option<&Path> {
        None
    }

    /// Returns whether another host may have to settle this create, which then needs
    /// [`Self::record_absence`].
    #[doc(hidden)]
    fn wants_absence_record(&self) -> bool {
        false
    }

    /// Records in the log that no object has the identity that this create is about to use.
    /// Finishes once the record is committed, or the assignment has ended.
    #[doc(hidden)]
    fn record_absence(&self) -> Pin<Box<dyn Future<Output = ()> + Send + '_>> {
        Box::pin(async {})
    }

    /// Returns whether the create that this call probes had recorded the absence of its object.
    #[doc(hidden)]
    fn was_absent(&self) -> bool {
        false
    }

    /// Reports that the object which this probe returns comes from a create that may not have
    /// finished. The object is then treated as the leftover of a failed create.
    #[doc(hidden)]
    fn create_is_unfinished(&self) {}

    /// Suggests an object to the operator who will resolve this inconclusive probe.
    #[doc(hidden)]
    fn candidate(&self, _physical_id: &str) {}

    /// See [`CallContext::lost_create_consent`].
    #[doc(hidden)]
    fn lost_create_consent(&self) -> LostCreateConsent {
        LostCreateConsent::None
    }

    /// Lowers [`LostCreateConsent::Replace`] to [`LostCreateConsent::TokenOnly`] for this call.
    #[doc(hidden)]
    fn disable_replacement(&self) {}

    /// See [`CallContext::declare_recovery`].
    #[doc(hidden)]
    fn declare_recovery(&self, _recovery: Recovery) {}

    /// Returns the recovery that this create has declared, if its stack's plan permits one.
    #[doc(hidden)]
    fn recovery(&self) -> Option<Recovery> {
        None
    }

    /// See [`CallContext::report_lost_create`].
    #[doc(hidden)]
    fn report_lost_create(&self, _finding: LostCreateFinding) {}

    /// Commits the private data of `object`, and for a create also its id, as what a probe gets if
    /// this call is lost. After an error, the call must go no further.
    #[doc(hidden)]
    fn record_state<'a>(
        &'a self,
        _object: &'a ObjectState,
    ) -> Pin<Box<dyn Future<Output = Result<(), Failure>> + Send + 'a>> {
        Box::pin(async { Ok(()) })
    }

    /// Returns whether the resource or its stack has `protect` set.
    #[doc(hidden)]
    fn is_protected(&self) -> bool {
        false
    }

    /// Returns whether the value of the top-level `property` contains a secret.
    #[doc(hidden)]
    fn has_secret(&self, _property: &str) -> bool {
        false
    }

    /// Returns whether the call undoes a change without a plan.
    #[doc(hidden)]
    fn is_rollback(&self) -> bool {
        false
    }

    /// Returns `true` if this call may destroy another resource's object as a side effect, such as
    /// a file inside a directory that is being deleted. The argument is the other resource's
    /// [`CallContext::instance_id`].
    ///
    /// The object must be stateless, and neither protected nor retained. The object must also
    /// belong to the same stack as this call, so that the stack can recreate it.
    fn is_disposable(&self, _instance_id: &str) -> bool {
        false
    }

    /// Returns whether another resource manages the object with this type and physical id.
    fn claim_on(&self, _type_name: &str, _physical_id: &str) -> ObjectClaim {
        ObjectClaim::Unclaimed
    }
}

/// Receives notifications from [`Provider::watch`](crate::Provider::watch) about instances that
/// changed outside of a provider call.
pub trait ChangeListener: Send + Sync {
    /// Requests an immediate refresh of the instance with this [`CallContext::instance_id`], ahead
    /// of the next periodic drift check. The refresh determines whether the instance has drifted.
    fn look_at(&self, instance_id: &str);

    /// Reports that the provider cannot detect some or all changes. `reason` explains the cause and
    /// how the operator can fix the problem.
    fn cannot_watch(&self, reason: &str);
}

/// The context of a single provider call. Cheap to construct, because shared data is
/// reference-counted.
#[derive(Clone)]
pub struct CallContext {
    /// The instance id, unique across all clusters on this host. Providers use this id as the
    /// ownership tag of an object.
    pub instance_id: String,
    /// The key that identifies an action's intended effect. All retries of the action use the same
    /// key, which is unique across clusters.
    pub idempotency_key: String,
    /// A token that increases with every assignment for this instance. Reads without an assignment,
    /// such as background refreshes, use 0.
    pub fencing_token: u64,
    /// Whether earlier work on this instance is known to have run on this host. Set if the instance
    /// is pinned to this host, or when recovering from a call that was interrupted on this host.
    ///
    /// Some providers write a local file before they act. If this flag is set, a missing file
    /// proves that the action never started.
    pub host_bound: bool,
    /// The stack name, for messages and human-readable object names.
    pub stack: Arc<str>,
    /// The resource name, for messages and human-readable object names.
    pub resource: Arc<str>,
    /// The deadline of the call. The call must have no effect after this time, and a waiting
    /// provider must return by then.
    pub not_after: BootTime,
    /// The expiry time of the engine's lease. Advances with every lease renewal.
    pub lease: watch::Receiver<BootTime>,
    /// Cancelled when the call is no longer needed. Providers should stop early if they can.
    pub cancel: CancellationToken,
    /// The directory for the records and locks shared by all engines on this host. See
    /// [`default_host_dir`].
    pub host_dir: Arc<Path>,
    /// The keys that encrypt the records in `host_dir`. Clones share their keys. The default value
    /// disables encryption.
    pub seals: Seals,
    /// The base URL (`https://HOST:PORT`) at which external agents reach the cluster to signal
    /// resources.
    pub signal_url: Arc<str>,
    /// This provider's configuration from the stack's `providers` section, with secrets resolved.
    /// Null if the stack has no such configuration.
    pub config: Arc<Value>,
    /// The value that `get_resource` should return if the resource represents a nested stack.
    pub nested_id: Option<String>,
    /// Receives progress updates, such as a physical id that is known before the call returns.
    pub progress: Option<Arc<dyn Progress>>,
}

impl CallContext {
    /// Returns `true` if `instance_id`, taken from an object's ownership tag, was issued by another
    /// cluster.
    ///
    /// Only such an object can be left over from a cluster whose state was lost. An object tagged
    /// by the current cluster already has an owner here.
    pub fn is_of_another_cluster(&self, instance_id: &str) -> bool {
        let cluster = |id: &str| id.rsplit_once('-').map(|(cluster, _)| cluster.to_owned());
        cluster(instance_id) != cluster(&self.instance_id)
    }

    /// Returns `true` if an ownership tag (an instance id or idempotency key) was issued by this
    /// cluster.
    #[doc(hidden)]
    pub fn is_of_this_cluster(&self, tag: &str) -> bool {
        let cluster = self
            .instance_id
            .rsplit_once('-')
            .map(|(cluster, _)| cluster);
        let rest = cluster.and_then(|cluster| tag.strip_prefix(cluster));
        rest.is_some_and(|rest| rest.starts_with('-'))
    }

    /// Returns `true` if this cluster was restored from the state of another cluster. A restore
    /// appends `.` and a number to the cluster id.
    #[doc(hidden)]
    pub fn has_predecessor(&self) -> bool {
        self.instance_id.contains('.')
    }

    /// Returns `true` if an ownership tag was issued by a cluster from which this cluster was
    /// restored.
    #[doc(hidden)]
    pub fn is_of_predecessor(&self, tag: &str) -> bool {
        let dots = self.instance_id.match_indices('.');
        let mut predecessors = dots.map(|(at, _)| &self.instance_id[..at]);
        predecessors.any(|id| {
            tag.strip_prefix(id)
                .is_some_and(|rest| rest.starts_with('-'))
        })
    }

    /// Reports the physical id before the call returns, so that the object can be found if the call
    /// is lost.
    pub fn report_physical_id(&self, physical_id: &str) {
        if let Some(progress) = &self.progress {
            progress.physical_id(physical_id);
        }
    }

    /// Reports whether the call is idle while it waits for an external operation. See
    /// [`Progress::waiting`].
    pub fn report_waiting(&self, waiting: bool) {
        if let Some(progress) = &self.progress {
            progress.waiting(waiting);
        }
    }

    /// Reports a warning for the operator. The call may still succeed.
    pub fn remark(&self, remark: &str) {
        if let Some(progress) = &self.progress {
            progress.remark(&anneal_mask::token::mask_text(remark));
        }
    }

    /// See [`Progress::record_state`].
    #[doc(hidden)]
    pub async fn record_state(&self, object: &ObjectState) -> Result<(), Failure> {
        match &self.progress {
            Some(progress) => progress.record_state(object).await,
            None => Ok(()),
        }
    }

    /// Returns `true` if the call may destroy another instance's object as a side effect. See
    /// [`Progress::is_disposable`].
    #[doc(hidden)]
    pub fn is_disposable(&self, instance_id: &str) -> bool {
        let progress = self.progress.as_ref();
        progress.is_some_and(|progress| progress.is_disposable(instance_id))
    }

    /// Returns whether another resource manages an object that this call would destroy as a side
    /// effect. See [`Progress::claim_on`].
    pub fn claim_on(&self, type_name: &str, physical_id: &str) -> ObjectClaim {
        match &self.progress {
            Some(progress) => progress.claim_on(type_name, physical_id),
            None => ObjectClaim::Unclaimed,
        }
    }

    /// Returns `true` if the call may still have side effects: the call is not cancelled, and
    /// neither the lease nor the deadline has expired.
    pub fn may_act(&self) -> bool {
        !self.cancel.is_cancelled() && !self.ends_at().has_passed()
    }

    /// Returns the earlier of the call's deadline and the current lease expiry. Every renewal moves
    /// this time, so it limits when an effect may start, and is no timeout for a request.
    pub fn ends_at(&self) -> BootTime {
        self.not_after.min(*self.lease.borrow())
    }

    /// Returns what may happen if this create, or the create that this call probes, is lost.
    #[doc(hidden)]
    pub fn lost_create_consent(&self) -> LostCreateConsent {
        let progress = self.progress.as_ref();
        progress.map_or_else(Default::default, |progress| progress.lost_create_consent())
    }

    /// Declares how this create can be recovered. With [`LostCreateConsent::Replace`], the call
    /// then gets a lease: a host that is cut off from the cluster cancels it.
    #[doc(hidden)]
    pub fn declare_recovery(&self, recovery: Recovery) {
        if let Some(progress) = &self.progress {
            progress.declare_recovery(recovery);
        }
    }

    /// Reports what this probe has proved. Has an effect only with [`LostCreateConsent::Replace`].
    #[doc(hidden)]
    pub fn report_lost_create(&self, finding: LostCreateFinding) {
        if let Some(progress) = &self.progress {
            progress.report_lost_create(finding);
        }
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

/// The environment variable that overrides [`default_host_dir`].
pub const HOST_DIR_VARIABLE: &str = "ANNEAL_HOST_DIR";

/// Returns the directory shared by all engines that this user runs on this host.
///
/// Uses `$ANNEAL_HOST_DIR` if set. Otherwise uses `/var/lib/anneal/host` for root, and
/// `$XDG_STATE_HOME/anneal` or `~/.local/state/anneal` for other users.
pub fn default_host_dir() -> PathBuf {
    let env_path = |name: &str| {
        std::env::var_os(name)
            .filter(|value| !value.is_empty())
            .map(PathBuf::from)
    };
    if let Some(dir) = env_path(HOST_DIR_VARIABLE) {
        return dir;
    }
    if rustix::process::geteuid().is_root() {
        return PathBuf::from("/var/lib/anneal/host");
    }
    let state = env_path("XDG_STATE_HOME")
        .or_else(|| env_path("HOME").map(|home| home.join(".local/state")));
    state.unwrap_or_else(std::env::temp_dir).join("anneal")
}
