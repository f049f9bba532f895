//! Model parameters: timing constants, fault budgets and injectable protocol bugs.

/// Lease duration after a successful heartbeat, in ticks.
pub(crate) const LEASE_TICKS: u8 = 2;
/// Number of ticks during which an aborted call may still take effect.
pub(crate) const LATE_EFFECT_TICKS: u8 = 1;
/// Limits clock drift: a slow clock misses at most one out of every `SLOW_WINDOW` ticks.
pub(crate) const SLOW_WINDOW: u8 = 4;

/// How many times each fault may occur. These limits keep the state space finite.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Faults {
    /// How many times the leader may propose to expire an engine that has missed its heartbeats.
    pub(crate) expiries: u8,
    /// How many times an engine may crash and register again as a new process.
    pub(crate) crashes: u8,
    /// How many times an engine may retry a timed-out registration that could still be committed.
    pub(crate) registration_retries: u8,
    /// How many times the leader may be partitioned and replaced by the second leader.
    pub(crate) elections: u8,
    /// How many ticks the engines' clocks may miss.
    pub(crate) slow_ticks: u8,
    /// How many times a report may be delivered again after being applied.
    pub(crate) duplicate_reports: u8,
    /// How many calls may be interrupted while the engine's lease is still valid.
    pub(crate) interrupted_calls: u8,
}

/// A deliberately disabled protocol rule. Each bug must yield a counterexample, which shows that
/// the model can detect errors.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum InjectedBug {
    /// The leader keeps renewing a lease after proposing its expiry.
    RenewAfterProposedExpiry,
    /// The engine starts its lease when the heartbeat response arrives, instead of when the request
    /// was sent.
    LeaseFromReceipt,
    /// A new leader immediately expires engines that have not contacted it yet.
    NoFullPeriodForNewLeader,
    /// The leader renews leases without a recent acknowledgement from a quorum.
    NoQuorumCheck,
    /// The engine starts and continues calls without a valid lease.
    SkipOwnLeaseCheck,
    /// When an engine is lost, its instances are recorded as absent instead of unknown, as if its
    /// calls had had no effect.
    UnknownAsAbsent,
    /// A single probe that finds no object is treated as conclusive, even while a lost call may
    /// still take effect.
    SingleProbeConfirmsAbsence,
    /// An instance's create may start before its dependency is known to exist.
    RequiredMayBeUnknown,
    /// The leader adds no margin for clock drift before expiring a lease.
    NoMargin,
    /// An expiry command does not check which registration of the engine it was meant for. A
    /// delayed command can then expire an engine that has since registered again.
    ExpiryOfAnyIncarnation,
    /// When an engine registers again, the work assigned under its previous registration stays
    /// active instead of being marked as lost.
    RegistrationKeepsAssignments,
    /// A report is applied regardless of its fencing token.
    LateReportCounts,
    /// A lost report is not resent.
    ReportSentOnce,
    /// A registration is accepted even if a newer registration of the engine has been committed.
    RegistrationIgnoresPredecessor,
}

/// The configuration of a model run.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Params {
    /// Number of instances. The second instance depends on the first.
    pub(crate) instances: usize,
    /// Whether the second engine is reliable: it always holds its lease and never crashes.
    pub(crate) second_engine_reliable: bool,
    pub(crate) faults: Faults,
    /// Whether an aborted call can take effect at any later time.
    pub(crate) effects_outlive_lease: bool,
    /// Whether the provider rejects calls with a stale fencing token.
    pub(crate) provider_fences: bool,
    pub(crate) bug: Option<InjectedBug>,
}

impl Params {
    pub(crate) fn has_bug(&self, bug: InjectedBug) -> bool {
        self.bug == Some(bug)
    }

    /// Returns whether the engine is assumed to always hold its lease.
    pub(crate) fn is_reliable(&self, engine: usize) -> bool {
        self.second_engine_reliable && engine == 1
    }

    /// Returns `false` if an injected bug affects the lease that an engine derives from a heartbeat
    /// response.
    pub(crate) fn computes_lease_correctly(&self) -> bool {
        !self.has_bug(InjectedBug::LeaseFromReceipt) && !self.has_bug(InjectedBug::NoQuorumCheck)
    }

    /// Returns the safety margin for clock drift: the extra ticks that the leader waits after a
    /// lease has run out before expiring the engine.
    pub(crate) fn margin(&self) -> u8 {
        u8::from(!self.has_bug(InjectedBug::NoMargin))
    }

    /// Returns the number of ticks without a renewal after which the leader may propose an expiry.
    pub(crate) fn expiry_ticks(&self) -> u8 {
        LEASE_TICKS + self.margin()
    }
}
