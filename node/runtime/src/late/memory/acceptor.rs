//! This process's copies of the registers, and the promises that this process has made for them.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Instant;

use anneal_proto::peer::v1::{
    MemoryAcceptRequest, MemoryBallot, MemoryCopy, MemoryGroup, MemoryHolder, MemoryPromiseRequest,
    MemoryResponse,
};

/// A request to an acceptor.
#[derive(Clone)]
pub(super) enum Message {
    Promise(MemoryPromiseRequest),
    Accept(MemoryAcceptRequest),
    Probe,
}

pub(super) struct Acceptor {
    pub(super) holder: MemoryHolder,
    is_stopping: AtomicBool,
    /// The highest round that this process has seen in any ballot.
    round: AtomicU64,
    registers: Mutex<BTreeMap<String, Register>>,
}

struct Register {
    promised: MemoryBallot,
    copy: Option<MemoryCopy>,
    /// The time of the last granted request.
    touched: Instant,
    is_committed: bool,
}

/// A description of a register, for deciding whether the register is still needed.
pub(in crate::late) struct HeldRun {
    pub(in crate::late) run: String,
    /// The namespace and the name of the run's stack. `None` if this process has only made a
    /// promise.
    pub(in crate::late) stack: Option<(String, String)>,
    /// When a member last used the register.
    pub(in crate::late) touched: Instant,
    /// Whether the run is known to have been committed. A change of this field is remembered.
    pub(in crate::late) is_committed: bool,
}

fn rank(ballot: MemoryBallot) -> (u64, u64, u64) {
    (ballot.round, ballot.member_id, ballot.process)
}

/// Orders the copies of a register from oldest to newest.
pub(super) fn version(copy: &MemoryCopy) -> ((u64, u64, u64), u32) {
    (rank(copy.ballot.unwrap_or_default()), copy.step)
}

impl Acceptor {
    pub(super) fn new(member_id: u64, process: u64) -> Self {
        Self {
            holder: MemoryHolder { member_id, process },
            is_stopping: AtomicBool::new(false),
            round: AtomicU64::new(0),
            registers: Mutex::default(),
        }
    }

    pub(super) fn handle(&self, message: Message) -> MemoryResponse {
        let granted = match message {
            Message::Probe => Ok(None),
            Message::Promise(MemoryPromiseRequest { run, ballot }) => {
                self.grant(run, ballot, |own| own.clone())
            }
            Message::Accept(MemoryAcceptRequest { run, copy }) => {
                self.grant(run, copy.as_ref().and_then(|it| it.ballot), |own| {
                    // The steps of a ballot can overtake each other.
                    if copy.as_ref().map(version) > own.as_ref().map(version) {
                        *own = copy;
                    }
                    None
                })
            }
        };
        MemoryResponse {
            process: self.holder.process,
            is_stopping: self.is_stopping.load(Ordering::Relaxed),
            refused_for: granted.as_ref().err().copied(),
            copy: granted.unwrap_or_default(),
        }
    }

    /// Promises `ballot` and passes the register's copy to `visit`, or returns the higher ballot
    /// that was promised earlier.
    fn grant(
        &self,
        run: String,
        ballot: Option<MemoryBallot>,
        visit: impl FnOnce(&mut Option<MemoryCopy>) -> Option<MemoryCopy>,
    ) -> Result<Option<MemoryCopy>, MemoryBallot> {
        let ballot = ballot.unwrap_or_default();
        self.observe(ballot);
        let mut registers = self.lock();
        let register = registers.entry(run).or_insert_with(|| Register {
            promised: ballot,
            copy: None,
            touched: Instant::now(),
            is_committed: false,
        });
        if rank(ballot) < rank(register.promised) {
            return Err(register.promised);
        }
        (register.promised, register.touched) = (ballot, Instant::now());
        Ok(visit(&mut register.copy))
    }

    pub(super) fn observe(&self, ballot: MemoryBallot) {
        self.round.fetch_max(ballot.round, Ordering::Relaxed);
    }

    /// Returns a unique ballot that is higher than all observed ballots.
    pub(super) fn next_ballot(&self) -> MemoryBallot {
        MemoryBallot {
            round: self.round.fetch_add(1, Ordering::Relaxed) + 1,
            member_id: self.holder.member_id,
            process: self.holder.process,
        }
    }

    /// Asks the other members not to make this process a holder again.
    pub(super) fn announce_stop(&self) {
        self.is_stopping.store(true, Ordering::Relaxed);
    }

    /// Returns the run and the holders of each copy.
    pub(super) fn groups(&self) -> Vec<(String, Vec<MemoryGroup>)> {
        let registers = self.lock();
        let copies = registers.iter();
        copies
            .filter_map(|(run, it)| Some((run.clone(), it.copy.as_ref()?.groups.clone())))
            .collect()
    }

    /// Drops the registers for which `is_needed` returns `false`. No request waits for `is_needed`,
    /// and a register that is used meanwhile stays.
    pub(super) fn retain(&self, is_needed: impl Fn(&mut HeldRun) -> bool) {
        let describe = |(run, register): (&String, &Register)| HeldRun {
            run: run.clone(),
            stack: (register.copy.as_ref()).map(|it| (it.namespace.clone(), it.stack.clone())),
            touched: register.touched,
            is_committed: register.is_committed,
        };
        let runs: Vec<_> = self.lock().iter().map(describe).collect();
        for mut held in runs {
            let is_needed = is_needed(&mut held);
            let mut registers = self.lock();
            let Some(register) = registers.get_mut(&held.run) else {
                continue;
            };
            register.is_committed = held.is_committed;
            if !is_needed && register.touched == held.touched {
                registers.remove(&held.run);
            }
        }
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<String, Register>> {
        self.registers
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
    }
}
