//! Defines a kind of fault.
//!
//! To add a fault, add an entry with its name, requirements and injection function to `kinds` in
//! the matching module. A new module must also be listed in [`all`].

use std::{borrow::Cow, fmt, pin::Pin, sync::Arc, time::Duration};

use super::{
    super::run::Run, Failure, builds, clock, copies, credentials, disasters, disks, drift, lies,
    members, network, openstack, operator, points, processes, teams,
};

/// Describes what the harness observed to confirm that a fault took effect.
pub(in crate::chaos) type FaultEvidence = String;

/// The future of a fault injection in progress.
pub(in crate::chaos) type FaultFuture<'a> =
    Pin<Box<dyn Future<Output = Result<FaultEvidence, Failure>> + Send + 'a>>;

/// A function that injects a fault, verifies the effect, waits for the given duration
/// ([`Run::hold`]), and reverts the fault.
type InjectFn = dyn for<'a> Fn(&'a mut Run, Duration) -> FaultFuture<'a> + Send + Sync;

/// A precondition for injecting a kind of fault.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Requirement {
    /// An isolated network, which requires root.
    Network,
    /// At least this many voters.
    Voters(usize),
    /// A cluster with at least one Raft learner (non-voting member).
    Learner,
    /// A member binary built with failpoints.
    Failpoints,
    /// Disks that can be corrupted and filled, which requires root.
    Disks,
    /// The previous release's binary, for faults that upgrade or downgrade members.
    Released,
    /// A run in which every member keeps the current build. Disaster recovery raises the feature
    /// level, after which no member could run the previous release.
    CurrentBuild,
    /// The fake OpenStack cloud, which supports fault injection.
    FakeOpenStack,
}

/// A named fault, with its requirements and injection function.
#[derive(Clone)]
pub struct FaultKind {
    name: Cow<'static, str>,
    needs: &'static [Requirement],
    act: Arc<InjectFn>,
}

impl FaultKind {
    /// Creates a kind of fault. `act` injects the fault, and usually has the form `|run, hold|
    /// Box::pin(run.some_fault(hold))`.
    pub(in crate::chaos) fn new<D>(
        name: impl Into<Cow<'static, str>>,
        needs: &'static [Requirement],
        act: D,
    ) -> Self
    where
        D: for<'a> Fn(&'a mut Run, Duration) -> FaultFuture<'a> + Send + Sync + 'static,
    {
        Self {
            name: name.into(),
            needs,
            act: Arc::new(act),
        }
    }

    /// Returns the name used in reports and on the command line.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Returns the preconditions for injecting this fault.
    pub fn needs(&self) -> &'static [Requirement] {
        self.needs
    }

    pub(super) fn act<'a>(&self, run: &'a mut Run, hold: Duration) -> FaultFuture<'a> {
        (self.act)(run, hold)
    }
}

impl PartialEq for FaultKind {
    fn eq(&self, other: &Self) -> bool {
        self.name == other.name
    }
}

impl Eq for FaultKind {}

impl fmt::Debug for FaultKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {:?}", self.name, self.needs)
    }
}

/// Returns every kind of fault. Reordering this list changes the fault schedule that each seed
/// produces.
pub fn all() -> Vec<FaultKind> {
    [
        processes::kinds(),
        drift::kinds(),
        members::kinds(),
        network::kinds(),
        points::kinds(),
        disks::kinds(),
        clock::kinds(),
        copies::kinds(),
        credentials::kinds(),
        builds::kinds(),
        openstack::kinds(),
        operator::kinds(),
        lies::kinds(),
        teams::kinds(),
        disasters::kinds(),
    ]
    .concat()
}
