//! The phase of a resource, and the number of resources in each phase.

/// Where a resource stands.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Phase {
    /// Something else comes first.
    Waiting,
    /// It could start, as far as it and what it requires go: its stack may be paused, or no engine there.
    Ready,
    /// An action on its current instance runs.
    InFlight,
    /// It is as it should be.
    Settled,
    /// Its attempts are used up, and it is tried again less and less often; or what it requires lives on different hosts.
    Failed,
    /// A person must decide.
    OnHold,
    /// It should not be any more, and something of it is left.
    Unwanted,
}

impl Phase {
    /// The word that listings show.
    pub fn word(self) -> &'static str {
        match self {
            Phase::Waiting => "waiting",
            Phase::Ready => "ready",
            Phase::InFlight => "in_flight",
            Phase::Settled => "settled",
            Phase::Failed => "failed",
            Phase::OnHold => "on_hold",
            Phase::Unwanted => "unwanted",
        }
    }
}

/// Resources per phase.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Counts {
    /// See [`Phase::Waiting`].
    pub waiting: u64,
    /// See [`Phase::Ready`].
    pub ready: u64,
    /// See [`Phase::InFlight`].
    pub in_flight: u64,
    /// See [`Phase::Settled`].
    pub settled: u64,
    /// See [`Phase::Failed`].
    pub failed: u64,
    /// See [`Phase::OnHold`].
    pub on_hold: u64,
    /// See [`Phase::Unwanted`].
    pub unwanted: u64,
}

impl Counts {
    /// How many are in each phase.
    pub fn by_phase(&self) -> [(Phase, u64); 7] {
        [
            (Phase::Waiting, self.waiting),
            (Phase::Ready, self.ready),
            (Phase::InFlight, self.in_flight),
            (Phase::Settled, self.settled),
            (Phase::Failed, self.failed),
            (Phase::OnHold, self.on_hold),
            (Phase::Unwanted, self.unwanted),
        ]
    }

    /// The sum over all phases.
    pub fn total(&self) -> u64 {
        self.waiting
            + self.ready
            + self.in_flight
            + self.settled
            + self.failed
            + self.on_hold
            + self.unwanted
    }

    /// How many are in one phase.
    pub fn of_mut(&mut self, phase: Phase) -> &mut u64 {
        match phase {
            Phase::Waiting => &mut self.waiting,
            Phase::Ready => &mut self.ready,
            Phase::InFlight => &mut self.in_flight,
            Phase::Settled => &mut self.settled,
            Phase::Failed => &mut self.failed,
            Phase::OnHold => &mut self.on_hold,
            Phase::Unwanted => &mut self.unwanted,
        }
    }
}
