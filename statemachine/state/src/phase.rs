//! The phase of a resource, and the number of resources in each phase.

/// The convergence phase of a resource.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Phase {
    /// The resource is waiting for a dependency or another precondition.
    Waiting,
    /// An action is ready to start, although the stack may be paused or no engine may be available.
    Ready,
    /// An action is running on the current instance.
    InFlight,
    /// The resource matches its desired state.
    Settled,
    /// The resource has failed too many times, or its dependencies are on different hosts. In the
    /// first case, retries continue at increasing intervals.
    Failed,
    /// The object's state is unknown and must be specified by an operator.
    OnHold,
    /// The resource is no longer desired but still has instances.
    Unwanted,
}

impl Phase {
    /// Returns the phase's name as shown in listings.
    pub fn as_str(self) -> &'static str {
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

/// The number of resources in each [`Phase`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct PhaseCounts {
    pub waiting: u64,
    pub ready: u64,
    pub in_flight: u64,
    pub settled: u64,
    pub failed: u64,
    pub on_hold: u64,
    pub unwanted: u64,
}

impl PhaseCounts {
    /// Returns `(phase, count)` pairs for all phases.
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

    /// Returns the sum over all phases.
    pub fn total(&self) -> u64 {
        self.waiting
            + self.ready
            + self.in_flight
            + self.settled
            + self.failed
            + self.on_hold
            + self.unwanted
    }

    pub fn count_mut(&mut self, phase: Phase) -> &mut u64 {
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
