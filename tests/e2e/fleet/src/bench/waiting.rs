//! Measures plans of a single namespace that all wait for their provider.

use std::time::{Duration, Instant};

use super::figure::{Figure, Unit};
use crate::{Call, Fleet, Job, Role, Root, Team, in_parallel};

const PLANS: usize = 48;
/// How long each plan waits for the provider.
const WAIT: Duration = Duration::from_secs(10);
const TARGET_SECONDS: f64 = 25.0;

pub(super) fn roots() -> Vec<Root> {
    Vec::from_iter((0..PLANS).map(|number| Root::plain(Team::Web, number)))
}

pub(super) fn measure(fleet: &Fleet) -> Vec<Figure> {
    let roots = fleet.repository.roots().iter();
    let jobs = Vec::from_iter(roots.map(|root| fleet.job(root, Role::Planner)));
    let without_wait = plan_at_once(&jobs);
    let _hold = fleet.gate.delay(WAIT, Call::is_lookup);
    let with_wait = plan_at_once(&jobs);
    let name = format!("the same, if each waits {WAIT:?}");
    vec![
        Figure::new(
            format!("{PLANS} plans at once"),
            without_wait,
            Unit::Seconds,
        ),
        Figure::new(name, with_wait, Unit::Seconds).at_most(TARGET_SECONDS),
    ]
}

/// Starts a plan in each job, and returns the seconds until all plans have succeeded.
pub(super) fn plan_at_once(jobs: &[Job]) -> f64 {
    let started = Instant::now();
    in_parallel(jobs, jobs.len(), |job| job.ok(&["plan"]));
    started.elapsed().as_secs_f64()
}
