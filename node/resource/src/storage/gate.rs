//! Stops actions that would store more than a namespace's quota or the disk allows.
//!
//! A submission is checked when it arrives, but its size can depend on values that are known only
//! during the apply.

use std::{
    collections::BTreeMap,
    path::PathBuf,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::{Duration, Instant},
};

use anneal_memory::DiskSpace;
use anneal_policy::Policy;
use anneal_proto::v1::NamespacePolicy;
use anneal_statemachine::id::{InstanceId, Token};
use anneal_store::replica::Replica;

use super::StorageMeter;

/// Growth below this size is not counted. It is typical for ids and addresses.
const NEGLIGIBLE_BYTES: u64 = 1 << 10;
/// A value is stored as a property, and usually as one or two attributes.
const STORED_COPIES: u64 = 3;
/// The log, the database's own log and its tables each hold a stored byte for a while.
const DISK_COPIES: u64 = 3;
/// Minimum age of a measurement before it is repeated.
const MIN_AGE: Duration = Duration::from_secs(2);
/// A measurement is reused for this many times as long as it took, which bounds its share of a core.
const AGE_PER_DURATION: u32 = 20;

/// Admits the creates and updates of a member's engines.
pub struct StorageGate {
    replica: Replica,
    data_dir: PathBuf,
    meter: Arc<StorageMeter>,
    namespaces: Mutex<BTreeMap<String, Estimate>>,
    /// Bytes that were admitted since the given time, and may not have reached the disk yet.
    unwritten: Mutex<(Instant, u64)>,
}

/// Identifies an assignment.
type ActionId = (InstanceId, Token);

/// The last measured size of a namespace, plus what that measurement may have missed.
#[derive(Default)]
struct Estimate {
    bytes: u64,
    /// The part of `bytes` that was admitted for each action. An action stores its values only when
    /// it ends, which can be many measurements later.
    reserved: BTreeMap<ActionId, u64>,
    /// Why the last measurement failed.
    error: Option<String>,
    is_measuring: bool,
    valid_until: Option<Instant>,
}

impl Estimate {
    fn reserve(&mut self, action: ActionId, bytes: u64) {
        if bytes > 0 {
            self.bytes += bytes;
            *self.reserved.entry(action).or_default() += bytes;
        }
    }

    /// Records a measurement that began after the actions in `ended` had ended.
    fn record(&mut self, measured: u64, ended: &[ActionId]) {
        for action in ended {
            self.reserved.remove(action);
        }
        self.bytes = measured + self.reserved.values().sum::<u64>();
    }
}

impl StorageGate {
    pub fn new(replica: Replica, data_dir: PathBuf, meter: Arc<StorageMeter>) -> Arc<Self> {
        Arc::new(Self {
            replica,
            data_dir,
            meter,
            namespaces: Mutex::default(),
            unwritten: Mutex::new((Instant::now(), 0)),
        })
    }

    /// Checks an action whose evaluated properties exceed what is declared or stored by `growth`
    /// bytes. Never waits for a measurement.
    ///
    /// # Errors
    ///
    /// Returns the reason for which the action must fail. The estimate may be outdated, so the
    /// action should be retried.
    pub fn admit(
        self: &Arc<Self>,
        (namespace, quota): (&str, Option<u64>),
        action: ActionId,
        is_create: bool,
        growth: u64,
    ) -> Result<(), String> {
        let bytes = if growth < NEGLIGIBLE_BYTES {
            0
        } else {
            growth * STORED_COPIES
        };
        // A create also stores the provider's result, whose size is unknown.
        if quota.is_some() && (is_create || bytes > 0) {
            let rules = NamespacePolicy {
                max_storage_bytes: quota,
                ..NamespacePolicy::default()
            };
            self.admit_to_namespace(&Policy::new(namespace, rules), action, bytes)?;
        }
        if bytes > 0 {
            self.admit_to_disk(bytes * DISK_COPIES)?;
        }
        Ok(())
    }

    fn admit_to_namespace(
        self: &Arc<Self>,
        policy: &Policy,
        action: ActionId,
        bytes: u64,
    ) -> Result<(), String> {
        let mut namespaces = lock(&self.namespaces);
        let estimate = namespaces.entry(policy.namespace().to_owned()).or_default();
        if !estimate.is_measuring
            && estimate
                .valid_until
                .is_none_or(|until| until < Instant::now())
        {
            estimate.is_measuring = true;
            let (gate, namespace, admitted) = (
                Arc::clone(self),
                policy.namespace().to_owned(),
                estimate.reserved.keys().copied().collect(),
            );
            tokio::task::spawn_blocking(move || gate.measure(&namespace, admitted));
        }
        if let Some(error) = &estimate.error {
            return Err(format!("cannot measure the namespace's storage: {error}"));
        }
        let checked = policy.check_storage(estimate.bytes + bytes);
        checked.map_err(|violation| violation.to_string())?;
        estimate.reserve(action, bytes);
        Ok(())
    }

    /// Measures the namespace, and releases the reservations of those `actions` that have ended.
    fn measure(&self, namespace: &str, mut actions: Vec<ActionId>) {
        let started = Instant::now();
        actions.retain(|(instance, token)| {
            let running = self.replica.read(|state| state.assignment(*instance));
            running.is_none_or(|running| running.token != *token)
        });
        let measured = self.meter.measure(&self.replica, namespace);
        let mut namespaces = lock(&self.namespaces);
        let estimate = namespaces.entry(namespace.to_owned()).or_default();
        if let Ok(bytes) = &measured {
            estimate.record(*bytes, &actions);
        }
        estimate.error = measured.err().map(|error| error.to_string());
        estimate.is_measuring = false;
        estimate.valid_until =
            Some(Instant::now() + MIN_AGE.max(started.elapsed() * AGE_PER_DURATION));
    }

    fn admit_to_disk(&self, bytes: u64) -> Result<(), String> {
        let mut unwritten = lock(&self.unwritten);
        if unwritten.0.elapsed() > MIN_AGE {
            *unwritten = (Instant::now(), 0);
        }
        let space = DiskSpace::at(&self.data_dir)
            .map_err(|error| format!("cannot measure a member's free disk space: {error}"))?;
        if space.after(unwritten.1 + bytes).is_nearly_full() {
            return Err("the evaluated properties do not fit on a member's nearly full disk: free some space, \
                        or delete resources".to_owned());
        }
        unwritten.1 += bytes;
        Ok(())
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn measurement_keeps_the_reservations_of_running_actions() {
        let [fast, slow] = [1, 2].map(|id| (InstanceId(id), Token(id)));
        let mut estimate = Estimate::default();
        estimate.reserve(fast, 300);
        estimate.reserve(slow, 600);
        estimate.record(200, &[fast]);
        assert_eq!(estimate.bytes, 800);
        estimate.record(500, &[slow]);
        assert_eq!(estimate.bytes, 500);
    }
}
