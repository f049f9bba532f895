//! Memory for what is submitted: as much as the machine gives beside what this member needs for all else.
//!
//! An upload holds only the bytes that have arrived. An upload reserves nothing and never waits, so
//! stalling cannot delay other requests. A submission reserves its working memory just before
//! compilation, and can reserve more later. If other submissions hold that memory, the submission
//! waits for a limited time. A submission that could never fit is rejected.

use std::{
    collections::BTreeMap,
    fmt,
    sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError},
    time::Duration,
};

use anneal_definition::{Allowance, Budget, Limits};
use tokio::{
    runtime::Handle,
    sync::Notify,
    time::{Instant, sleep, timeout},
};

use super::refusal::{Bytes, Refused, Unavailable};
use crate::machine::{Machine, Memory};

/// Who finds no room for this long is told to come again. Most submissions take less than a second.
const PATIENCE: Duration = Duration::from_secs(30);
/// Memory that others gave back is free again within this.
const GIVEN_BACK_WITHIN: Duration = Duration::from_secs(2);
/// Others than submissions give memory back too, and do not say so.
const LOOK_AGAIN: Duration = Duration::from_millis(200);
/// A part of all memory is kept for what goes on beside submissions: so much of it,
const KEPT_PART: u64 = 8;
/// and no more than this.
const KEPT_BYTES: u64 = 256 << 20;
/// Maximum size of a small submission, in bytes. Small submissions use the headroom
/// ([`KEPT_BYTES`]), so they never wait for the memory of a large one.
const SMALL_BYTES: u64 = 2 << 20;
/// Total bytes of headroom that the small submissions of one namespace may use.
const SMALL_TOGETHER_BYTES: u64 = 32 << 20;
/// Memory that a text needs until it is in the log, as a multiple of its size: the text, its syntax
/// tree, and the compiled definitions.
const WORKING_FACTOR: u64 = 4;

/// The memory for submissions of a member; clones share it.
#[derive(Clone)]
pub struct Pool {
    shared: Arc<Shared>,
}

struct Shared {
    machine: Box<dyn Fn() -> Option<Memory> + Send + Sync>,
    patience: Duration,
    held: Mutex<Held>,
    given_back: Notify,
}

/// All claims, oldest first.
#[derive(Debug, Default)]
struct Held {
    next: u64,
    claims: BTreeMap<u64, Share>,
    /// The namespace of each claim that has one.
    namespaces: BTreeMap<u64, String>,
    given_back_at: Option<Instant>,
}

/// What one submission has, in bytes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct Share {
    /// So much it uses, as far as that is known.
    used: u64,
    /// So much it will use, that included.
    expected: u64,
    /// Whether compilation has begun. Until then, `expected` equals `used`.
    is_working: bool,
}

impl Share {
    fn ahead(self) -> u64 {
        self.expected.saturating_sub(self.used)
    }
}

/// Whether more can be had.
#[derive(Debug, PartialEq, Eq)]
enum Verdict {
    Granted,
    /// When others have ended.
    Later,
    /// Not even alone: so much more would be needed, and so much could be had.
    Never {
        needed: u64,
        there: u64,
    },
}

impl Held {
    /// Whether the memory released by finished submissions has had time to show up as free.
    fn is_settled(&self) -> bool {
        let given_back = self.given_back_at;
        given_back.is_none_or(|at| at.elapsed() > GIVEN_BACK_WITHIN)
    }

    fn others(&self, id: u64) -> impl Iterator<Item = (u64, Share)> {
        let claims = self.claims.iter().map(|(other, share)| (*other, *share));
        claims.filter(move |(other, _)| *other != id)
    }

    /// Returns the other claims of the same namespace.
    fn neighbours(&self, id: u64) -> impl Iterator<Item = (u64, Share)> {
        let namespace = self.namespaces.get(&id);
        let others = self.others(id);
        others.filter(move |(other, _)| self.namespaces.get(other) == namespace)
    }

    /// Whether a submission of `bytes` may use the memory that is kept for small ones.
    fn fits_as_small(&self, id: u64, bytes: u64) -> bool {
        let small = |(_, share): (u64, Share)| Some(share.expected).filter(|it| *it <= SMALL_BYTES);
        bytes <= SMALL_BYTES
            && bytes + self.neighbours(id).filter_map(small).sum::<u64>() <= SMALL_TOGETHER_BYTES
            && bytes + self.others(id).filter_map(small).sum::<u64>() <= KEPT_BYTES
    }

    /// Returns `Never` if `needed` more bytes would not be free even after all others have ended.
    fn never(&self, id: u64, needed: u64, free: u64) -> Option<Verdict> {
        let there = free + self.others(id).map(|(_, share)| share.used).sum::<u64>();
        (needed > there).then_some(Verdict::Never { needed, there })
    }

    /// Decides whether a submission may have this share for its compilation.
    fn judge(&self, id: u64, wanted: Share, memory: impl FnOnce() -> Option<Memory>) -> Verdict {
        if self.fits_as_small(id, wanted.expected) {
            return Verdict::Granted;
        }
        let Some(memory) = memory() else {
            return Verdict::Granted;
        };
        let free = memory.free.saturating_sub(kept(memory.limit));
        let reserved: u64 = self.others(id).map(|(_, share)| share.ahead()).sum();
        match wanted.ahead().saturating_add(reserved) <= free {
            true => Verdict::Granted,
            false => self
                .never(id, wanted.ahead(), free)
                .unwrap_or(Verdict::Later),
        }
    }

    /// Decides whether an upload may continue after `received` of its `announced` bytes.
    fn judge_upload(
        &self,
        id: u64,
        (received, announced): (u64, u64),
        memory: impl FnOnce() -> Option<Memory>,
    ) -> Verdict {
        let working = announced.saturating_mul(WORKING_FACTOR);
        if self.fits_as_small(id, working) {
            return Verdict::Granted;
        }
        let Some(memory) = memory() else {
            return Verdict::Granted;
        };
        let free = memory.free.saturating_sub(kept(memory.limit));
        if let Some(never) = self.never(id, working.saturating_sub(received), free) {
            return never;
        }
        // A namespace's uploads and queued submissions may hold only as many bytes as could be
        // compiled at once, which leaves most memory to other namespaces. The oldest goes first.
        let older = self.neighbours(id);
        let older = older.filter(|(other, share)| *other < id && !share.is_working);
        let older: u64 = older.map(|(_, share)| share.used).sum();
        let held = older + received;
        let fits = match older {
            0 => announced.saturating_sub(received) < free,
            _ => held * WORKING_FACTOR <= free + held,
        };
        if fits {
            Verdict::Granted
        } else {
            Verdict::Later
        }
    }
}

fn busy(message: String) -> Refused {
    Refused::Unavailable(Unavailable {
        reason: "busy",
        message,
        ..Unavailable::default()
    })
}

fn no_memory(needed: u64, there: u64) -> Refused {
    Refused::NoMemory {
        needed: Bytes(needed),
        there: Bytes(there),
    }
}

fn kept(limit: u64) -> u64 {
    (limit / KEPT_PART).min(KEPT_BYTES)
}

impl Pool {
    /// What this machine gives.
    pub fn of(machine: Machine) -> Self {
        Self::asking(move || machine.memory(), PATIENCE)
    }

    fn asking(
        machine: impl Fn() -> Option<Memory> + Send + Sync + 'static,
        patience: Duration,
    ) -> Self {
        let shared = Shared {
            machine: Box::new(machine),
            patience,
            held: Mutex::default(),
            given_back: Notify::new(),
        };
        Self {
            shared: Arc::new(shared),
        }
    }

    /// The claim of a new submission: nothing yet.
    pub fn claim(&self) -> Claim {
        let mut held = self.shared.held();
        let id = held.next;
        held.next += 1;
        held.claims.insert(id, Share::default());
        Claim(Some(Arc::new(Place {
            shared: self.shared.clone(),
            id,
            refused: Mutex::default(),
            budget: OnceLock::new(),
        })))
    }
}

impl Shared {
    fn held(&self) -> MutexGuard<'_, Held> {
        self.held.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// The memory that a submission may use, until the last clone is dropped.
#[derive(Clone, Default)]
pub struct Claim(Option<Arc<Place>>);

struct Place {
    shared: Arc<Shared>,
    id: u64,
    /// Why there was no more.
    refused: Mutex<Option<Refused>>,
    /// The budget that all jobs of the submission share.
    budget: OnceLock<Budget>,
}

impl Drop for Place {
    fn drop(&mut self) {
        let mut held = self.shared.held();
        let share = held.claims.remove(&self.id).unwrap_or_default();
        held.namespaces.remove(&self.id);
        if share.used > SMALL_BYTES {
            held.given_back_at = Some(Instant::now());
            anneal_telemetry::debug!(
                share.used,
                share.expected,
                "a submission gives its memory back"
            );
        }
        drop(held);
        self.shared.given_back.notify_waiters();
    }
}

impl fmt::Debug for Claim {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.0 {
            None => f.write_str("unbounded"),
            Some(place) => write!(f, "{:?}", place.share()),
        }
    }
}

impl Claim {
    /// For whoever has the process to himself.
    pub fn unbounded() -> Self {
        Self(None)
    }

    /// Records the namespace of the submission.
    pub(crate) fn belongs_to(&self, namespace: &str) {
        if let Some(place) = &self.0 {
            let namespaces = &mut place.shared.held().namespaces;
            namespaces.insert(place.id, namespace.to_owned());
        }
    }

    /// Returns the submission's budget, which is created from `limits` on first use.
    pub(crate) fn budget(&self, limits: &Limits) -> Budget {
        match &self.0 {
            Some(place) => place.budget.get_or_init(|| Budget::new(limits)).clone(),
            None => Budget::new(limits),
        }
    }

    /// Accounts for an upload that has `received` bytes so far, and will have `announced`.
    ///
    /// Does not wait for other submissions: an unread upload would block all calls that share its
    /// connection, such as those that another member forwards.
    ///
    /// # Errors
    /// Unavailable: there is no room now. Too large: there never will be.
    pub(crate) async fn upload(&self, received: usize, announced: usize) -> Result<(), Refused> {
        let Some(place) = &self.0 else { return Ok(()) };
        let sizes = (received as u64, announced as u64);
        place.put(|share| (share.used, share.expected) = (sizes.0, sizes.0));
        let judge = || {
            let held = place.shared.held();
            let verdict = held.judge_upload(place.id, sizes, &place.shared.machine);
            (verdict, held.is_settled())
        };
        let given_up = Instant::now() + GIVEN_BACK_WITHIN;
        loop {
            match judge() {
                (Verdict::Granted, _) => return Ok(()),
                (Verdict::Never { needed, there }, true) => return Err(no_memory(needed, there)),
                (Verdict::Never { .. }, false) if Instant::now() < given_up => {
                    sleep(LOOK_AGAIN).await
                }
                _ => {
                    let message = "this member has no memory for another upload in this namespace; \
                                   try again when the earlier ones have ended";
                    return Err(busy(message.to_owned()));
                }
            }
        }
    }

    /// Reserves the working memory for the uploaded texts, before they are first compiled.
    ///
    /// # Errors
    /// As [`Self::expect`].
    pub(crate) async fn reserve(&self) -> Result<(), Refused> {
        let Some(place) = &self.0 else { return Ok(()) };
        let now = place.share();
        if now.is_working {
            return Ok(());
        }
        let wanted = Share {
            expected: now.used.saturating_mul(WORKING_FACTOR),
            is_working: true,
            ..now
        };
        place.grow(wanted).await
    }

    /// The submission uses so much by now, and will use so much in all: waits until there is as much.
    ///
    /// # Errors
    /// Unavailable: there was no room for too long. Too large: there never will be.
    pub(crate) async fn expect(&self, used: usize, expected: usize) -> Result<(), Refused> {
        let Some(place) = &self.0 else { return Ok(()) };
        let now = place.share();
        let wanted = Share {
            used: now.used.max(used as u64),
            expected: now.expected.max(expected as u64),
            ..now
        };
        if wanted.expected == now.expected {
            place.put(|share| *share = wanted);
            return Ok(());
        }
        place.grow(wanted).await
    }

    /// It will use so much more than it does by now: waits until there is as much.
    ///
    /// # Errors
    /// As [`Self::expect`].
    pub(crate) async fn expect_more(&self, bytes: usize) -> Result<(), Refused> {
        let used = self.0.as_ref().map_or(0, |place| place.share().used);
        let used = usize::try_from(used).unwrap_or(usize::MAX);
        self.expect(used, used.saturating_add(bytes)).await
    }

    /// It uses so much more; blocks until it can be had.
    ///
    /// # Errors
    /// As [`Self::expect`].
    pub(crate) fn take(&self, bytes: usize) -> Result<(), Refused> {
        match &self.0 {
            Some(place) if !place.takes(bytes as u64, &Handle::current()) => self.check(),
            _ => Ok(()),
        }
    }

    /// Who is to be asked when more turns out to be needed; blocks until it can be had.
    pub(crate) fn allowance(&self) -> Allowance {
        // Weak, because the claim owns the budget that owns this allowance.
        let Some(place) = self.0.as_ref().map(Arc::downgrade) else {
            return Allowance::default();
        };
        let runtime = Handle::current();
        Allowance::asked_of(move |bytes| {
            let place = place.upgrade();
            place.is_some_and(|place| place.takes(bytes as u64, &runtime))
        })
    }

    /// What an allowance said no to, if it did.
    ///
    /// # Errors
    /// That.
    pub(crate) fn check(&self) -> Result<(), Refused> {
        let Some(place) = &self.0 else { return Ok(()) };
        match &*place.refused() {
            Some(refused) => Err(refused.clone()),
            None => Ok(()),
        }
    }
}

impl Place {
    fn refused(&self) -> MutexGuard<'_, Option<Refused>> {
        self.refused.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn share(&self) -> Share {
        let held = self.shared.held();
        held.claims.get(&self.id).copied().unwrap_or_default()
    }

    fn put(&self, change: impl FnOnce(&mut Share)) {
        if let Some(share) = self.shared.held().claims.get_mut(&self.id) {
            change(share);
        }
    }

    /// Uses so much more. Whether there was as much.
    fn takes(&self, bytes: u64, runtime: &Handle) -> bool {
        let now = self.share();
        let used = now.used.saturating_add(bytes);
        // Reserve in large increments, so that not every small allocation queries free memory.
        let wanted = Share {
            expected: used.saturating_add(used / 8),
            ..now
        };
        let granted = match used <= now.expected {
            true => Ok(()),
            false => runtime.block_on(self.grow(wanted)),
        };
        match granted {
            Ok(()) => {
                self.put(|share| share.used = used);
                true
            }
            Err(refused) => {
                *self.refused() = Some(refused);
                false
            }
        }
    }

    async fn grow(&self, wanted: Share) -> Result<(), Refused> {
        let granted = async {
            loop {
                let given_back = self.shared.given_back.notified();
                let (verdict, is_settled) = self.ask(wanted);
                match verdict {
                    Verdict::Granted => return Ok(()),
                    Verdict::Never { needed, there } if is_settled => {
                        return Err(no_memory(needed, there));
                    }
                    Verdict::Never { .. } | Verdict::Later => {
                        // Whoever gives back says so before that can be seen.
                        tokio::select! {
                            () = given_back => {}
                            () = sleep(LOOK_AGAIN) => {}
                        }
                    }
                }
            }
        };
        let patience = self.shared.patience;
        timeout(patience, granted).await.unwrap_or_else(|_| {
            Err(busy(format!(
                "this member is taking in as much as it can hold, and had no room for {} s",
                patience.as_secs()
            )))
        })
    }

    /// Grants it if it can be; and whether what is free now is all that will be.
    fn ask(&self, wanted: Share) -> (Verdict, bool) {
        let mut held = self.shared.held();
        let verdict = held.judge(self.id, wanted, &self.shared.machine);
        if verdict == Verdict::Granted
            && let Some(share) = held.claims.get_mut(&self.id)
        {
            *share = wanted;
        }
        (verdict, held.is_settled())
    }
}

#[cfg(test)]
mod tests;
