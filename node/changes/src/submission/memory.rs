//! Limits the memory that submissions use to the machine's free memory, minus headroom for the
//! member's other work.
//!
//! During its upload, a submission holds only the bytes that have arrived. It reserves nothing and
//! never waits, so a stalled upload cannot delay other requests.
//!
//! Just before compilation, the submission reserves its working memory, and it can reserve more
//! later. If other submissions hold that memory, it waits for a limited time. A submission that
//! could never fit is rejected.

use std::{
    collections::BTreeMap,
    fmt,
    sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError},
    time::Duration,
};

use anneal_definition::{Allowance, Budget, Limits};
use tokio::{
    sync::Notify,
    time::{Instant, sleep},
};

use crate::submission::error::{ByteSize, SubmitError, Unavailable};
use anneal_memory::{Memory, MemoryMonitor};
use anneal_provider_core::activity::{self, Activity, Cancelled};

/// How long a submission waits for memory before the client is asked to retry. Most submissions
/// finish within a second.
const WAIT_TIMEOUT: Duration = Duration::from_secs(30);
/// How long it takes for memory released by a submission to be reported as free.
const RELEASE_DELAY: Duration = Duration::from_secs(2);
/// Interval for polling free memory. Other components release memory without notifying the pool.
const POLL_INTERVAL: Duration = Duration::from_millis(200);
/// Determines how much memory is set aside for work other than submissions: the memory limit
/// divided by this number.
const HEADROOM_DIVISOR: u64 = 8;
/// Upper limit on the memory that is set aside for work other than submissions, in bytes.
const MAX_HEADROOM_BYTES: u64 = 256 << 20;
/// A submission of at most this many bytes counts as small. Small submissions may use the memory
/// that is set aside for other work (see [`MAX_HEADROOM_BYTES`]), so they never wait for a large
/// submission to release memory.
const SMALL_BYTES: u64 = 2 << 20;
/// Maximum total memory of a namespace's small submissions, in bytes. This memory comes out of the
/// headroom, which is otherwise kept free for other work.
const SMALL_TOTAL_BYTES: u64 = 32 << 20;
/// Memory needed to process a document, as a multiple of its size. Covers the source, its syntax
/// tree and the compiled definitions, which are held until the change is in the log.
const WORKING_FACTOR: u64 = 4;

/// A member's memory pool for submissions. Clones share the pool.
#[derive(Clone)]
pub struct Pool {
    shared: Arc<Shared>,
}

struct Shared {
    machine: Box<dyn Fn() -> Option<Memory> + Send + Sync>,
    wait_timeout: Duration,
    table: Mutex<ClaimTable>,
    released: Notify,
}

/// The memory reservations of all submissions in progress, oldest first.
#[derive(Debug, Default)]
struct ClaimTable {
    next_id: u64,
    claims: BTreeMap<u64, Reservation>,
    /// The namespace of each submission, by claim id. Submissions without a namespace have no
    /// entry.
    namespaces: BTreeMap<u64, String>,
    released_at: Option<Instant>,
}

/// Memory accounting of one submission, in bytes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct Reservation {
    /// Bytes known to be in use.
    used: u64,
    /// Expected peak memory usage, including `used`.
    expected: u64,
    /// Whether the submission has started compiling. Until then, `expected` equals `used`.
    is_working: bool,
}

impl Reservation {
    fn unused(self) -> u64 {
        self.expected.saturating_sub(self.used)
    }
}

/// The outcome of a request for memory.
#[derive(Debug, PartialEq, Eq)]
enum Admission {
    Granted,
    /// The request can be granted once other submissions finish.
    Later,
    /// The requested memory would not be available even if no other submission were running.
    Never {
        needed: u64,
        available: u64,
    },
}

impl ClaimTable {
    /// Returns whether `RELEASE_DELAY` has passed since a submission last released memory. Until
    /// then, the system may still report that memory as used.
    fn is_settled(&self) -> bool {
        let released = self.released_at;
        released.is_none_or(|at| at.elapsed() > RELEASE_DELAY)
    }

    fn others(&self, id: u64) -> impl Iterator<Item = (u64, Reservation)> {
        let claims = self.claims.iter().map(|(other, share)| (*other, *share));
        claims.filter(move |(other, _)| *other != id)
    }

    /// Returns the memory reservations of the other submissions in the same namespace as submission
    /// `id`.
    fn same_namespace(&self, id: u64) -> impl Iterator<Item = (u64, Reservation)> {
        let namespace = self.namespaces.get(&id);
        let others = self.others(id);
        others.filter(move |(other, _)| self.namespaces.get(other) == namespace)
    }

    /// Returns whether a submission of `bytes` may use the headroom set aside for small
    /// submissions.
    fn fits_as_small(&self, id: u64, bytes: u64) -> bool {
        let small =
            |(_, share): (u64, Reservation)| Some(share.expected).filter(|it| *it <= SMALL_BYTES);
        bytes <= SMALL_BYTES
            && bytes + self.same_namespace(id).filter_map(small).sum::<u64>() <= SMALL_TOTAL_BYTES
            && bytes + self.others(id).filter_map(small).sum::<u64>() <= MAX_HEADROOM_BYTES
    }

    /// Returns `Never` if `needed` more bytes would not be free even after all other submissions
    /// finish.
    fn check_never_fits(&self, id: u64, needed: u64, free: u64) -> Option<Admission> {
        let available = free + self.others(id).map(|(_, share)| share.used).sum::<u64>();
        (needed > available).then_some(Admission::Never { needed, available })
    }

    /// Decides whether submission `id` may reserve the memory in `wanted` for its compilation.
    fn admit(
        &self,
        id: u64,
        wanted: Reservation,
        memory: impl FnOnce() -> Option<Memory>,
    ) -> Admission {
        if self.fits_as_small(id, wanted.expected) {
            return Admission::Granted;
        }
        let Some(memory) = memory() else {
            return Admission::Granted;
        };
        let free = memory.free.saturating_sub(headroom(memory.limit));
        let reserved: u64 = self.others(id).map(|(_, share)| share.unused()).sum();
        if wanted.unused().saturating_add(reserved) <= free {
            Admission::Granted
        } else {
            self.check_never_fits(id, wanted.unused(), free)
                .unwrap_or(Admission::Later)
        }
    }

    /// Decides whether an upload may continue after `received` of its `announced` bytes.
    fn admit_upload(
        &self,
        id: u64,
        (received, announced): (u64, u64),
        memory: impl FnOnce() -> Option<Memory>,
    ) -> Admission {
        let working = announced.saturating_mul(WORKING_FACTOR);
        if self.fits_as_small(id, working) {
            return Admission::Granted;
        }
        let Some(memory) = memory() else {
            return Admission::Granted;
        };
        let free = memory.free.saturating_sub(headroom(memory.limit));
        if let Some(never) = self.check_never_fits(id, working.saturating_sub(received), free) {
            return never;
        }
        // Keep a single namespace from filling memory with uploads. Admit this upload only if there
        // is enough memory to compile it together with the namespace's waiting submissions.
        // Compiling needs `WORKING_FACTOR` times the upload size, so the uploads themselves leave
        // most memory free.
        //
        // Count only older submissions, so that a newer upload never blocks an older upload.
        let older = self.same_namespace(id);
        let older = older.filter(|(other, share)| *other < id && !share.is_working);
        let older: u64 = older.map(|(_, share)| share.used).sum();
        let held_bytes = older + received;
        let fits = match older {
            0 => announced.saturating_sub(received) < free,
            _ => held_bytes * WORKING_FACTOR <= free + held_bytes,
        };
        if fits {
            Admission::Granted
        } else {
            Admission::Later
        }
    }
}

fn busy(message: String) -> SubmitError {
    SubmitError::Unavailable(Unavailable {
        reason: "busy",
        message,
        ..Unavailable::default()
    })
}

fn no_memory(needed: u64, available: u64) -> SubmitError {
    SubmitError::NoMemory {
        needed: ByteSize(needed),
        there: ByteSize(available),
    }
}

fn headroom(limit: u64) -> u64 {
    (limit / HEADROOM_DIVISOR).min(MAX_HEADROOM_BYTES)
}

impl Pool {
    /// Creates a pool that asks `machine` how much memory is available.
    pub fn of(machine: MemoryMonitor) -> Self {
        Self::with_memory_source(move || machine.memory(), WAIT_TIMEOUT)
    }

    fn with_memory_source(
        machine: impl Fn() -> Option<Memory> + Send + Sync + 'static,
        wait_timeout: Duration,
    ) -> Self {
        let shared = Shared {
            machine: Box::new(machine),
            wait_timeout,
            table: Mutex::default(),
            released: Notify::new(),
        };
        Self {
            shared: Arc::new(shared),
        }
    }

    /// Registers a new submission with the pool. The returned `Claim` tracks the submission's
    /// memory, starting at zero bytes.
    pub fn claim(&self) -> Claim {
        let mut table = self.shared.table();
        let id = table.next_id;
        table.next_id += 1;
        table.claims.insert(id, Reservation::default());
        Claim(Some(Arc::new(ClaimState {
            shared: self.shared.clone(),
            id,
            denial: Mutex::default(),
            budget: OnceLock::new(),
        })))
    }
}

impl Shared {
    fn table(&self) -> MutexGuard<'_, ClaimTable> {
        self.table.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// A submission's memory reservation, released when the last clone is dropped.
#[derive(Clone, Default)]
pub struct Claim(Option<Arc<ClaimState>>);

struct ClaimState {
    shared: Arc<Shared>,
    id: u64,
    /// The error from the submission's most recently denied memory request, if any.
    denial: Mutex<Option<SubmitError>>,
    /// The limits on evaluation steps and memory, shared by all work on this submission.
    budget: OnceLock<Budget>,
}

impl Drop for ClaimState {
    fn drop(&mut self) {
        let mut table = self.shared.table();
        let share = table.claims.remove(&self.id).unwrap_or_default();
        table.namespaces.remove(&self.id);
        if share.used > SMALL_BYTES {
            table.released_at = Some(Instant::now());
            anneal_telemetry::debug!(
                share.used,
                share.expected,
                "released the memory of a submission"
            );
        }
        drop(table);
        self.shared.released.notify_waiters();
    }
}

impl fmt::Debug for Claim {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.0 {
            None => f.write_str("unbounded"),
            Some(state) => write!(f, "{:?}", state.reservation()),
        }
    }
}

impl Claim {
    /// Returns a memory claim whose requests are always granted. For callers that have the whole
    /// process to themselves.
    pub fn unbounded() -> Self {
        Self(None)
    }

    /// Records the namespace of the submission.
    pub fn set_namespace(&self, namespace: &str) {
        if let Some(state) = &self.0 {
            let namespaces = &mut state.shared.table().namespaces;
            namespaces.insert(state.id, namespace.to_owned());
        }
    }

    /// Returns the submission's budget, which is created from `limits` on first use.
    pub fn budget(&self, limits: &Limits) -> Budget {
        match &self.0 {
            Some(state) => state.budget.get_or_init(|| Budget::new(limits)).clone(),
            None => Budget::new(limits),
        }
    }

    /// Returns the memory that the submission has reserved for its compilation, or is going to.
    pub(crate) fn working_bytes(&self) -> u64 {
        let Some(state) = &self.0 else { return 0 };
        match state.reservation() {
            reservation if reservation.is_working => reservation.expected,
            reservation => reservation.used.saturating_mul(WORKING_FACTOR),
        }
    }

    /// Accounts for an upload that has delivered `received` of its `announced` bytes.
    ///
    /// Never waits for other submissions. Pausing an upload would block every call that shares its
    /// connection, such as calls forwarded by another member.
    ///
    /// # Errors
    ///
    /// Returns `Unavailable` if memory is temporarily short, and `NoMemory` if the upload can never
    /// fit.
    pub(crate) async fn upload(
        &self,
        received: usize,
        announced: usize,
    ) -> Result<(), SubmitError> {
        let Some(state) = &self.0 else { return Ok(()) };
        let sizes = (received as u64, announced as u64);
        state.update(|share| (share.used, share.expected) = (sizes.0, sizes.0));
        let admit = || {
            let table = state.shared.table();
            let admission = table.admit_upload(state.id, sizes, &state.shared.machine);
            (admission, table.is_settled())
        };
        let deadline = Instant::now() + RELEASE_DELAY;
        loop {
            match admit() {
                (Admission::Granted, _) => return Ok(()),
                (Admission::Never { needed, available }, true) => {
                    return Err(no_memory(needed, available));
                }
                (Admission::Never { .. }, false) if Instant::now() < deadline => {
                    sleep(POLL_INTERVAL).await
                }
                _ => {
                    let message = "this member does not have enough memory for another upload in \
                        this namespace; try again when the uploads in progress have finished";
                    return Err(busy(message.to_owned()));
                }
            }
        }
    }

    /// Reserves working memory for the uploaded documents before they are first compiled.
    ///
    /// # Errors
    ///
    /// Returns the same errors as `reserve_total`.
    pub async fn reserve(&self) -> Result<(), SubmitError> {
        let Some(state) = &self.0 else { return Ok(()) };
        let current = state.reservation();
        if current.is_working {
            return Ok(());
        }
        let wanted = Reservation {
            expected: current.used.saturating_mul(WORKING_FACTOR),
            is_working: true,
            ..current
        };
        state.grow(wanted).await
    }

    /// Records that the submission uses `used` bytes, and waits until `expected` bytes are reserved
    /// in total.
    ///
    /// # Errors
    /// Returns `Unavailable` if the wait times out, and `NoMemory` if the request can never fit.
    pub(crate) async fn reserve_total(
        &self,
        used: usize,
        expected: usize,
    ) -> Result<(), SubmitError> {
        let Some(state) = &self.0 else { return Ok(()) };
        let current = state.reservation();
        let wanted = Reservation {
            used: current.used.max(used as u64),
            expected: current.expected.max(expected as u64),
            ..current
        };
        if wanted.expected == current.expected {
            state.update(|share| *share = wanted);
            return Ok(());
        }
        state.grow(wanted).await
    }

    /// Waits until `bytes` are reserved in addition to the current usage.
    ///
    /// # Errors
    ///
    /// Returns the same errors as `reserve_total`.
    pub async fn reserve_additional(&self, bytes: usize) -> Result<(), SubmitError> {
        let used = self.0.as_ref().map_or(0, |state| state.reservation().used);
        let used = usize::try_from(used).unwrap_or(usize::MAX);
        self.reserve_total(used, used.saturating_add(bytes)).await
    }

    /// Adds `bytes` to the current usage, blocking until the memory is available.
    ///
    /// # Errors
    ///
    /// Returns the same errors as `reserve_total`.
    pub fn allocate(&self, bytes: usize) -> Result<(), SubmitError> {
        match &self.0 {
            Some(state) if !state.try_allocate(bytes as u64) => self.check(),
            _ => Ok(()),
        }
    }

    /// Returns a handle that the compiler calls to add memory to this reservation. Each call blocks
    /// until the memory is available.
    pub(crate) fn allowance(&self) -> Allowance {
        // Capture a weak reference to avoid a cycle: the returned `Allowance` is stored in
        // `ClaimState::budget`.
        let Some(state) = self.0.as_ref().map(Arc::downgrade) else {
            return Allowance::default();
        };
        Allowance::from_fn(move |bytes| {
            let state = state.upgrade();
            state.is_some_and(|state| state.try_allocate(bytes as u64))
        })
    }

    /// Returns a callback that raises the usage to an evaluation's measured peak, like `allowance`.
    pub(crate) fn peak_approver(&self) -> Option<Box<dyn Fn(usize) -> bool + Send + Sync>> {
        let state = Arc::downgrade(self.0.as_ref()?);
        Some(Box::new(move |peak| {
            state.upgrade().is_some_and(|state| {
                state.try_allocate((peak as u64).saturating_sub(state.reservation().used))
            })
        }))
    }

    /// Checks that all memory requests that the compiler made through `allowance` were granted.
    ///
    /// # Errors
    ///
    /// Returns the reason why the last denied request failed.
    pub fn check(&self) -> Result<(), SubmitError> {
        let Some(state) = &self.0 else { return Ok(()) };
        match &*state.denial() {
            Some(error) => Err(error.clone()),
            None => Ok(()),
        }
    }
}

impl ClaimState {
    fn denial(&self) -> MutexGuard<'_, Option<SubmitError>> {
        self.denial.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn reservation(&self) -> Reservation {
        let table = self.shared.table();
        table.claims.get(&self.id).copied().unwrap_or_default()
    }

    fn update(&self, change: impl FnOnce(&mut Reservation)) {
        if let Some(share) = self.shared.table().claims.get_mut(&self.id) {
            change(share);
        }
    }

    /// Adds `bytes` to the current usage. Returns `false` and records the error if the memory is
    /// unavailable.
    fn try_allocate(&self, bytes: u64) -> bool {
        let current = self.reservation();
        let used = current.used.saturating_add(bytes);
        // Reserve in large increments, to avoid querying free memory for every small allocation.
        let wanted = Reservation {
            expected: used.saturating_add(used / 8),
            ..current
        };
        let granted = if used <= current.expected {
            Ok(())
        } else {
            self.grow_blocking(wanted)
        };
        match granted {
            Ok(()) => {
                self.update(|share| share.used = used);
                true
            }
            Err(error) => {
                *self.denial() = Some(error);
                false
            }
        }
    }

    async fn grow(&self, wanted: Reservation) -> Result<(), SubmitError> {
        let started = Instant::now();
        loop {
            let released = self.shared.released.notified();
            if self.grant_or_give_up(wanted, started)? {
                return Ok(());
            }
            let _operation = activity::begin("waiting for other plans to free memory");
            // The notification alone is not enough, because the system reports released memory as
            // free only after a delay.
            tokio::select! {
                () = released => {}
                () = sleep(POLL_INTERVAL) => {}
            }
        }
    }

    /// Like `grow`, for evaluations. They can run inside `block_on`, which cannot be nested.
    fn grow_blocking(&self, wanted: Reservation) -> Result<(), SubmitError> {
        let started = Instant::now();
        while !self.grant_or_give_up(wanted, started)? {
            if Activity::current().is_cancelled() {
                return Err(busy(Cancelled.into()));
            }
            std::thread::sleep(POLL_INTERVAL);
        }
        Ok(())
    }

    /// Returns whether `wanted` was reserved, or an error if further waiting is pointless.
    fn grant_or_give_up(&self, wanted: Reservation, started: Instant) -> Result<bool, SubmitError> {
        let wait_timeout = self.shared.wait_timeout;
        match self.try_grant(wanted) {
            (Admission::Granted, _) => Ok(true),
            (Admission::Never { needed, available }, true) => Err(no_memory(needed, available)),
            _ if started.elapsed() < wait_timeout => Ok(false),
            _ => Err(busy(format!(
                "this member is busy with other submissions, and no memory became available \
                 within {} s",
                wait_timeout.as_secs()
            ))),
        }
    }

    /// Reserves `wanted` if enough memory is available.
    ///
    /// Returns the decision, and whether the system's free-memory figure is reliable. The figure
    /// can lag briefly after a submission releases memory.
    fn try_grant(&self, wanted: Reservation) -> (Admission, bool) {
        let mut table = self.shared.table();
        let admission = table.admit(self.id, wanted, &self.shared.machine);
        if admission == Admission::Granted
            && let Some(share) = table.claims.get_mut(&self.id)
        {
            *share = wanted;
        }
        (admission, table.is_settled())
    }
}

#[cfg(test)]
mod tests;
