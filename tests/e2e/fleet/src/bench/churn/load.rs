//! The random jobs of the churn scenario.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{Mutex, MutexGuard, PoisonError},
    thread,
    time::{Duration, Instant},
};

use anneal_test_harness::{SeededRng, poll};
use rustix::process::Signal;

use crate::{Edit, Finished, Fleet, Job, Outcome, Role, Root};

const APPLY: &[&str] = &["apply", "--yes"];
/// The key of every review. Each root thus has a single pull request, to which commits are pushed.
const REVIEW_KEY: &str = "pull-request";
/// How long a job may take to reach the call at which it is cancelled or overtaken.
const CALL_LIMIT: Duration = Duration::from_secs(30);
/// The latest moment, after its start, at which a job is cancelled at random.
const MAX_CANCEL_DELAY_MS: u64 = 1500;
/// How long an overtaken apply is held, so that the second apply can commit.
const OVERLAP: Duration = Duration::from_secs(10);
/// The time between the signal of a cancellation and `SIGKILL`, as on GitHub's runners.
const KILL_DELAY: Duration = Duration::from_secs(10);

#[derive(Default)]
struct State {
    is_stopped: bool,
    /// The roots that have a job. As in the guide's pipelines, the jobs of a root run in turn.
    busy: BTreeSet<Root>,
    /// The reviews that no job has tried to apply yet.
    reviews: Vec<(Root, String)>,
    outcomes: BTreeMap<Outcome, usize>,
}

/// The jobs of all runners.
pub(super) struct Load<'a> {
    fleet: &'a Fleet,
    started: Instant,
    state: Mutex<State>,
}

impl<'a> Load<'a> {
    pub(super) fn new(fleet: &'a Fleet) -> Self {
        Self {
            fleet,
            started: Instant::now(),
            state: Mutex::default(),
        }
    }

    /// Runs jobs one after another, until the load is stopped.
    pub(super) fn run_jobs(&self, mut rng: SeededRng) {
        while !self.state().is_stopped {
            let (root, review) = self.choose(&mut rng);
            if !self.state().busy.insert(root.clone()) {
                self.state().reviews.extend(review.map(|id| (root, id)));
                thread::sleep(Duration::from_millis(10));
                continue;
            }
            match review {
                Some(id) => self.merge(&root, &id),
                None => self.push(&root, &mut rng),
            }
            self.state().busy.remove(&root);
        }
    }

    pub(super) fn stop(&self) {
        self.state().is_stopped = true;
    }

    /// Merges the remaining pull requests, because an open review keeps its files. Also resolves
    /// the held creates of cancelled jobs, which no job may have noticed.
    pub(super) fn finish(&self) {
        let reviews = std::mem::take(&mut self.state().reviews);
        for (root, id) in reviews {
            self.merge(&root, &id);
        }
        let stacks = self
            .fleet
            .admin()
            .json(&["stack", "list", "--all-namespaces"]);
        let stacks = stacks.expect("the stacks can be listed");
        for root in self.fleet.repository.roots() {
            let mut all = stacks.as_array().into_iter().flatten();
            if all.any(|it| it["name"] == root.name && it["counts"]["on_hold"] != 0) {
                self.count_outcome(Outcome::Interrupted);
                self.resolve(root);
            }
        }
    }

    pub(super) fn count(&self, outcome: Outcome) -> usize {
        self.state().outcomes.get(&outcome).copied().unwrap_or(0)
    }

    /// Chooses a review to merge, or else a root to push to.
    fn choose(&self, rng: &mut SeededRng) -> (Root, Option<String>) {
        let mut state = self.state();
        if !state.reviews.is_empty() && rng.per_mille(200) {
            let position = rng.between(0, state.reviews.len() as u64);
            let (root, id) = state.reviews.swap_remove(position as usize);
            return (root, Some(id));
        }
        let root = rng.choose(self.fleet.repository.roots()).expect("a root");
        (root.clone(), None)
    }

    /// Pushes a random edit, and runs a random pipeline.
    fn push(&self, root: &Root, rng: &mut SeededRng) {
        if rng.per_mille(20) {
            self.fleet.repository.push_module_change();
        }
        let edit = *rng.choose(&Edit::ALL).expect("an edit");
        self.fleet.repository.push(root, &[edit]);
        match rng.between(0, 100) {
            0..35 => self.run(root, Role::Operator, APPLY),
            35..50 => self.run(root, Role::Planner, &["plan"]),
            50..73 => self.request_review(root),
            73..85 => self.cancel(root, Role::Planner, &["plan"], rng),
            85..95 => self.cancel(root, Role::Operator, APPLY, rng),
            _ => self.overtake(root),
        }
    }

    fn run(&self, root: &Root, role: Role, arguments: &[&str]) {
        let job = self.fleet.job(root, role);
        self.record(&job, &job.run(arguments), None);
    }

    fn request_review(&self, root: &Root) {
        let job = self.fleet.job(root, Role::Planner);
        match job.request_review(REVIEW_KEY) {
            Ok(id) => {
                self.count_outcome(Outcome::Succeeded);
                // Whoever merges the pull request sees only its newest review.
                let mut state = self.state();
                state.reviews.retain(|(other, _)| other != root);
                state.reviews.push((root.clone(), id));
            }
            Err(finished) => self.record(&job, &finished, None),
        }
    }

    fn merge(&self, root: &Root, review: &str) {
        let job = self.fleet.job(root, Role::Operator);
        self.record(&job, &job.merge(review), Some(review));
    }

    /// Sends a job a signal, either while its provider hangs or at a random moment.
    fn cancel(&self, root: &Root, role: Role, arguments: &[&str], rng: &mut SeededRng) {
        let job = self.fleet.job(root, role);
        let token = job.cloud_token();
        let hangs = rng.per_mille(500);
        let hold = (self.fleet.gate).hold(move |call| hangs && call.token == token);
        let delay = Duration::from_millis(rng.between(0, MAX_CANCEL_DELAY_MS));
        let mut running = job.start(arguments);
        let limit = if hangs { CALL_LIMIT } else { delay };
        let _ = poll(limit, || running.has_exited() || !hold.calls().is_empty());
        if running.has_exited() {
            return self.record(&job, &running.wait(), None);
        }
        let signals = [Signal::INT, Signal::TERM, Signal::KILL];
        running.signal(*rng.choose(&signals).expect("a signal"));
        let _ = poll(KILL_DELAY, || running.has_exited());
        drop(running);
        self.count_outcome(Outcome::Cancelled);
    }

    /// Holds an apply at the database, while a second apply redefines the app that comes next.
    fn overtake(&self, root: &Root) {
        let edits = [Edit::ResizeDatabase, Edit::ResizeApp];
        self.fleet.repository.push(root, &edits);
        let first = self.fleet.job(root, Role::Operator);
        let token = first.cloud_token();
        let hold = (self.fleet.gate).hold(move |call| call.is_change() && call.token == token);
        let mut overtaken = first.start(APPLY);
        let _ = poll(CALL_LIMIT, || {
            overtaken.has_exited() || !hold.calls().is_empty()
        });
        self.fleet.repository.push(root, &[Edit::ResizeApp]);
        let mut second = self.fleet.job(root, Role::Operator);
        // An apply that cleans the working directory would wait for the first apply.
        second.set_variable("ANNEAL_CLEAN_WORKDIR", "false");
        let overtaking = second.start(APPLY);
        let _ = poll(OVERLAP, || overtaken.has_exited());
        drop(hold);
        self.record(&first, &overtaken.wait(), None);
        self.record(&second, &overtaking.wait(), None);
    }

    fn record(&self, job: &Job, finished: &Finished, review: Option<&str>) {
        let outcome = job.classify(finished, review);
        self.count_outcome(outcome);
        if matches!(outcome, Outcome::Failed | Outcome::Interrupted) {
            self.log(&format!("{outcome:?}: {finished}"));
        }
        if outcome == Outcome::Interrupted {
            self.resolve(job.root());
        }
    }

    fn resolve(&self, root: &Root) {
        let operator = self.fleet.job(root, Role::Operator);
        if let Err(finished) = operator.resolve_creates(&self.fleet.cloud) {
            self.count_outcome(Outcome::Failed);
            self.log(&format!("Failed: {finished}"));
        }
    }

    fn count_outcome(&self, outcome: Outcome) {
        *self.state().outcomes.entry(outcome).or_default() += 1;
    }

    /// Prints `text` with the time since the first job.
    pub(super) fn log(&self, text: &str) {
        eprintln!("[{:.0?}] {text}", self.started.elapsed());
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
