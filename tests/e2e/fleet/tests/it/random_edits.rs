//! Checks `plan --all` and `apply --all` over random edits, without outside changes.
//!
//! After each edit, the report must have the actions that separate plans of all roots find. Some
//! edits are then applied, and the cloud's journal must have no change that the report lacked.
//! `ANNEAL_FLEET_SEED` selects other edits.

mod commands;
mod edits;
mod judge;
mod model;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::{env, fs};

use anneal_test_fleet::{self as fleet, Fleet, Role, Team};
use anneal_test_harness::{SeededRng, cloud::Body, repetitions};
use serde_json::Value;
use tokio::{net::TcpListener, runtime::Runtime};

use self::edits::{Change, Kind};
use self::judge::{SeparatePlans, entry, rows};
use self::model::{Commit, Files, Read, Root};

/// The share of edits after which all roots are applied, in thousandths.
const APPLIED_PER_MILLE: u64 = 400;

#[test]
fn reports_cover_separate_plans_and_applies_over_random_edits() {
    let edits = repetitions(8, 200);
    let seed = env::var("ANNEAL_FLEET_SEED").map_or(1, |seed| seed.parse().unwrap());
    let mut trial = Trial::start(seed);
    let mut deck = VecDeque::new();
    let mut kinds = BTreeSet::new();
    for number in 1..=edits {
        println!("seed {seed}, edit {number}");
        let kind = trial.edit_somehow(&mut deck);
        println!("  {kind:?}");
        kinds.insert(kind);
        let report = trial.plan_all(kind);
        if !trial.is_faulty() && trial.rng.per_mille(APPLIED_PER_MILLE) {
            trial.converge(&report);
        }
    }
    if trial.is_faulty() {
        trial.revert();
    }
    let report = trial.plan_all(Kind::Revert);
    trial.converge(&report);
    let unrelated = Kind::Commit(Change::Unrelated);
    trial.edit(unrelated);
    trial.plan_all(unrelated);

    let counts = &trial.counts;
    println!("{edits} edits of {} kinds: {counts:#?}", kinds.len());
    assert!(kinds.len() >= Kind::ALL.len().min(edits / 2), "{kinds:?}");
    assert!(counts.skipped_roots * 4 > counts.reported_roots);
    assert!(counts.compared_actions > edits / 2);
    assert!(counts.cloud_changes > edits / 2);
}

struct Trial {
    fleet: Fleet,
    rng: SeededRng,
    tokens: BTreeMap<Role, String>,
    lock_file: String,
    /// The address of an `http` backend in which Terraform has no state.
    backend: String,
    /// The commits that are not reverted, with the newest last.
    history: Vec<Commit>,
    files: Files,
    separate_plans: SeparatePlans,
    /// The ids of the objects that `state rm` has left behind.
    forgotten: Vec<String>,
    /// The number of records in the cloud's journal that are accounted for.
    judged_records: usize,
    /// Whether only unrelated edits have followed the last complete apply.
    is_settled: bool,
    counts: Counts,
    /// Serves the backend.
    _runtime: Runtime,
}

#[derive(Debug, Default)]
struct Counts {
    reports: usize,
    reported_roots: usize,
    skipped_roots: usize,
    /// Plans in a report that have used the planned outputs of a source.
    plans_with_planned_outputs: usize,
    failed_separate_plans: usize,
    compared_actions: usize,
    complete_applies: usize,
    failed_applies: usize,
    cloud_changes: usize,
}

impl Trial {
    /// Starts a fleet, and applies the first commit.
    fn start(seed: u64) -> Self {
        let fleet = crate::start(0);
        let runtime = Runtime::new().unwrap();
        let listener = runtime.block_on(TcpListener::bind("127.0.0.1:0")).unwrap();
        let backend = format!("http://{}", listener.local_addr().unwrap());
        runtime.spawn(async { axum::serve(listener, axum::Router::new()).await });
        let mut trial = Self {
            rng: SeededRng::from_seed(seed),
            tokens: commands::create_tokens(&fleet),
            lock_file: lock_file(&fleet),
            backend,
            history: Vec::new(),
            files: Files::new(),
            separate_plans: SeparatePlans::new(),
            forgotten: Vec::new(),
            judged_records: fleet.cloud.journal().len(),
            is_settled: true,
            counts: Counts::default(),
            _runtime: runtime,
            fleet,
        };
        let commit = Commit::first();
        trial.push(commit.clone());
        for root in commit.present() {
            trial.apply_separately(root, &["--start-empty", "--publish-state=false"]);
            trial.separate_plans.insert(root.index, Ok(Value::Null));
        }
        trial
    }

    fn head(&self) -> &Commit {
        self.history.last().unwrap()
    }

    fn is_faulty(&self) -> bool {
        self.head().present().any(|root| root.is_faulty)
    }

    fn push(&mut self, commit: Commit) {
        let files = commit.files(&self.lock_file, &self.backend);
        self.fleet.repository.push_files(&self.files, &files);
        self.files = files;
        self.history.push(commit);
    }

    fn revert(&mut self) -> Option<()> {
        let previous = self.history.len().checked_sub(2)?;
        let commit = self.history.split_off(previous).swap_remove(0);
        self.push(commit);
        Some(())
    }

    /// Makes the first edit in `deck` that is possible. Unlike dice, a deck misses no kind.
    fn edit_somehow(&mut self, deck: &mut VecDeque<Kind>) -> Kind {
        if self.is_faulty() {
            self.revert();
            return Kind::Revert;
        }
        for position in 0.. {
            if position == deck.len() {
                let mut kinds = Kind::ALL;
                self.rng.shuffle(&mut kinds);
                deck.extend(kinds);
            }
            if self.edit(deck[position]).is_some() {
                return deck.remove(position).unwrap();
            }
        }
        unreachable!("an unrelated edit is always possible")
    }

    /// Runs `plan --all` after an edit of `kind`, and compares the report with separate plans.
    fn plan_all(&mut self, kind: Kind) -> Value {
        self.is_settled &= kind == Kind::Commit(Change::Unrelated);
        let (report, is_ok) = self.run_all(Role::Planner, &["plan"]);
        assert!(is_ok, "{report:#}");
        self.separate_plans = self.plan_separately();
        let commit = self.head().clone();
        assert_eq!(rows(&report["roots"]).count(), commit.present().count());
        for root in commit.present() {
            let reported = entry(&report, root);
            let counts = &mut self.counts;
            counts.compared_actions +=
                judge::compare(&commit, root, reported, &self.separate_plans);
            counts.reported_roots += 1;
            counts.skipped_roots += usize::from(reported["status"] == "source_unchanged");
            counts.failed_separate_plans += usize::from(self.separate_plans[&root.index].is_err());
            let sources = rows(&reported["plan"]["planned_sources"]);
            counts.plans_with_planned_outputs += usize::from(sources.count() > 0);
        }
        for root in commit.roots.iter().filter(|root| !root.is_present) {
            let is_listed = rows(&report["missing"]).any(|it| it["stack"] == root.name());
            assert!(is_listed || self.managed(root).is_empty(), "{report:#}");
        }
        if self.is_settled {
            require_all_skipped(&report);
        }
        self.counts.reports += 1;
        report
    }

    /// Runs `apply --all`, which must do no more than its report shows, and returns that report.
    fn apply_all(&mut self) -> (Value, bool) {
        self.require_no_changes();
        let (report, is_ok) = self.run_all(Role::Operator, &["apply", "--yes"]);
        let records = self.take_records();
        self.counts.cloud_changes += judge::require_reported(&report, &records);
        (report, is_ok)
    }

    /// Applies all roots, of which `failing` must fail. That may block only its readers.
    fn fail_apply(&mut self, failing: &Root) {
        println!("  apply --all, which fails in {}", failing.name());
        let (report, is_ok) = self.apply_all();
        assert!(!is_ok, "{report:#}");
        let mut affected = BTreeSet::from([failing.index]);
        for root in self.head().present() {
            if root.reads.iter().any(|it| affected.contains(&it.source)) {
                affected.insert(root.index);
            }
            let status = entry(&report, root)["status"].as_str().unwrap();
            let is_expected = match status {
                _ if root.index == failing.index => status == "apply_failed",
                "blocked" => affected.contains(&root.index),
                _ => ["applied", "no_changes", "source_unchanged"].contains(&status),
            };
            assert!(is_expected, "{} is {status}: {report:#}", root.name());
        }
        self.counts.failed_applies += 1;
    }

    /// Applies all roots, as the report of `plan --all` has `promised`. One apply must suffice.
    fn converge(&mut self, promised: &Value) {
        println!("  apply --all");
        let (report, is_ok) = self.apply_all();
        assert!(is_ok, "{report:#}");
        let commit = self.head().clone();
        for root in commit.present() {
            let [planned, applied] = [promised, &report].map(|it| &entry(it, root)["plan"]);
            assert_eq!(judge::actions(planned), judge::actions(applied));
            self.require_applied(root);
            self.separate_plans.insert(root.index, Ok(Value::Null));
        }
        require_all_skipped(&self.apply_all().0);
        self.is_settled = true;
        self.counts.complete_applies += 1;
    }

    /// Asserts that the cloud has the objects that the newest commit declares for `root`.
    fn require_applied(&self, root: &Root) {
        let objects = self.managed(root);
        let mut found = Vec::from_iter(objects.iter().map(|it| (it.name.clone(), it.value)));
        found.sort();
        let expected = Vec::from_iter(self.head().objects(root));
        assert_eq!(found, expected, "{}", root.name());
        let body = |name: &str| objects.iter().find(|it| it.name == name).unwrap();
        assert_eq!(body("app").place, Some(format!("zone-{}", root.zone)));
        let all = self.fleet.cloud.objects();
        for read in root.reads.iter().filter(|read| read.output == Read::APP) {
            let is_read = |id: &String| body(&read.object()).refs == [id.as_str()];
            let app = all.iter().find(|it| is_read(&it.id)).map(|it| &it.body);
            let source = self.managed(&self.head().roots[read.source]);
            assert_eq!(app, source.iter().find(|it| it.name == "app"));
        }
    }

    /// Returns the objects of `root` in the cloud, without those that its stack has forgotten.
    fn managed(&self, root: &Root) -> Vec<Body> {
        let mut objects = self.fleet.cloud.objects();
        objects.retain(|it| it.body.stack == root.name() && !self.forgotten.contains(&it.id));
        objects.into_iter().map(|it| it.body).collect()
    }
}

fn require_all_skipped(report: &Value) {
    let is_skipped = |root: &Value| root["status"] == "source_unchanged";
    // A deletion may have taken dependent objects with it, so such an apply proves nothing.
    let is_checked = |root: &Value| {
        root["status"] == "no_changes"
            && root["reason"] == "the last apply removed an object on which other objects depend"
    };
    let is_settled = rows(&report["roots"]).all(|root| is_skipped(root) || is_checked(root));
    assert!(is_settled, "{report:#}");
}

/// Returns a lock file for the test provider.
fn lock_file(fleet: &Fleet) -> String {
    let job = fleet.job(&fleet::Root::plain(Team::Web, 0), Role::Planner);
    fs::write(job.checkout().join("versions.tf"), model::versions()).unwrap();
    job.run_in(".", &["init"]).succeeded();
    fs::read_to_string(job.checkout().join(".terraform.lock.hcl")).unwrap()
}
