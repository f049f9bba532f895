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

/// The last measured size of a namespace, plus what has been admitted since.
#[derive(Default)]
struct Estimate {
    bytes: u64,
    /// Why the last measurement failed.
    error: Option<String>,
    is_measuring: bool,
    valid_until: Option<Instant>,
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
            self.admit_to_namespace(&Policy::new(namespace, rules), bytes)?;
        }
        if bytes > 0 {
            self.admit_to_disk(bytes * DISK_COPIES)?;
        }
        Ok(())
    }

    fn admit_to_namespace(self: &Arc<Self>, policy: &Policy, bytes: u64) -> Result<(), String> {
        let mut namespaces = lock(&self.namespaces);
        let estimate = namespaces.entry(policy.namespace().to_owned()).or_default();
        if !estimate.is_measuring
            && estimate
                .valid_until
                .is_none_or(|until| until < Instant::now())
        {
            estimate.is_measuring = true;
            let (gate, namespace, before) = (
                Arc::clone(self),
                policy.namespace().to_owned(),
                estimate.bytes,
            );
            tokio::task::spawn_blocking(move || gate.measure(&namespace, before));
        }
        if let Some(error) = &estimate.error {
            return Err(format!("cannot measure the namespace's storage: {error}"));
        }
        let checked = policy.check_storage(estimate.bytes + bytes);
        checked.map_err(|violation| violation.to_string())?;
        estimate.bytes += bytes;
        Ok(())
    }

    /// Replaces the part of the estimate that was known `before` the measurement.
    fn measure(&self, namespace: &str, before: u64) {
        let started = Instant::now();
        let measured = self.meter.measure(&self.replica, namespace);
        let mut namespaces = lock(&self.namespaces);
        let estimate = namespaces.entry(namespace.to_owned()).or_default();
        *estimate = Estimate {
            bytes: estimate.bytes - before + measured.as_ref().unwrap_or(&before),
            error: measured.err().map(|error| error.to_string()),
            is_measuring: false,
            valid_until: Some(Instant::now() + MIN_AGE.max(started.elapsed() * AGE_PER_DURATION)),
        };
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
