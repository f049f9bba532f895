//! Measures small applies beside the hung plans of another namespace, and the end of those plans.

use std::time::{Duration, Instant};

use anneal_test_harness::poll;
use rustix::process::Signal;

use super::figure::{Figure, Unit, median};
use crate::{Edit, Fleet, Hold, Role, Root, Team};

const PLANS: usize = 20;
/// The number of applies of which the median is taken.
const APPLIES: usize = 9;
const TARGET_RATIO: f64 = 2.0;
const TARGET_FREED_SECONDS: f64 = 15.0;
/// How long the scenario waits for plans to hang or to end.
const LIMIT: Duration = Duration::from_secs(60);

/// Returns the root of the small applies, followed by the roots of the plans.
pub(super) fn roots() -> Vec<Root> {
    let mut roots = vec![Root::plain(Team::Shop, 0)];
    roots.extend((0..PLANS).map(|number| Root::plain(Team::Web, number)));
    roots
}

pub(super) fn measure(fleet: &Fleet) -> Vec<Figure> {
    let (small, others) = fleet.repository.roots().split_first().expect("a root");
    let usual = median_apply_seconds(fleet, small);

    let jobs = Vec::from_iter(others.iter().map(|root| fleet.job(root, Role::Planner)));
    let tokens = Vec::from_iter(jobs.iter().map(|job| job.cloud_token()));
    let hold = (fleet.gate).hold(move |call| call.is_lookup() && tokens.contains(&call.token));
    let mut plans = Vec::from_iter(jobs.iter().map(|job| job.start(&["plan"])));
    // Plans that the cluster keeps in a queue never reach the provider. The table shows how many
    // do.
    let _ = poll(LIMIT, || hold.calls().len() == PLANS);
    let beside = median_apply_seconds(fleet, small);

    let hanging = hold.calls().len();
    let ended = plans.iter_mut().map(|plan| plan.has_exited());
    let ended = ended.filter(|has_exited| *has_exited).count();
    let killed = Instant::now();
    for plan in &mut plans {
        plan.signal(Signal::KILL);
    }
    if let Err(left) = poll(LIMIT, || require_freed(fleet, &hold)) {
        eprintln!("still held after {LIMIT:?}: {left}");
    }
    let freed = killed.elapsed().as_secs_f64();
    vec![
        Figure::new("a small apply", usual, Unit::Seconds),
        Figure::new(
            format!("the same, beside {PLANS} hung plans"),
            beside,
            Unit::Seconds,
        ),
        Figure::new("ratio", beside / usual, Unit::Ratio).at_most(TARGET_RATIO),
        Figure::count("plans that hung in the provider", hanging).at_least(1.0),
        Figure::none("plans that ended by themselves", ended),
        Figure::new("from `kill -9` until all is freed", freed, Unit::Seconds)
            .at_most(TARGET_FREED_SECONDS),
    ]
}

fn median_apply_seconds(fleet: &Fleet, root: &Root) -> f64 {
    median::<APPLIES>(|| {
        fleet.repository.push(root, &[Edit::ResizeApp]);
        let job = fleet.job(root, Role::Operator);
        job.ok(&["apply", "--yes"]).elapsed
    })
}

/// Fails while a plan is listed, or the plugin of a hung call is still running.
fn require_freed(fleet: &Fleet, hold: &Hold) -> Result<(), String> {
    match (hold.calls().len(), fleet.plans()?.len()) {
        (0, 0) => Ok(()),
        (calls, plans) => Err(format!("{calls} calls and {plans} plans")),
    }
}
