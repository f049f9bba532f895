//! Measures `plan --all` against the plan of a single root, and against OpenTofu.

mod tofu;

use std::{collections::BTreeMap, thread, time::Duration};

use serde_json::Value;

use self::tofu::Tofu;
use super::{
    Flags, aws,
    figure::{Figure, Unit, largest, median},
};
use crate::{Edit, Finished, Fleet, Job, Role, Root, Team, Usage};

/// The number of roots with the AWS provider, unless `--roots` is smaller.
const AWS_ROOTS: u16 = 20;
/// The number of plans of which the median is taken. Each plan has a new commit and a new job.
const REPETITIONS: usize = 5;
/// `plan --all` may take this multiple of a single plan, plus [`TARGET_EXTRA_SECONDS`].
const TARGET_MULTIPLE: f64 = 3.0;
const TARGET_EXTRA_SECONDS: f64 = 1.0;
const TARGET_SPEEDUP: f64 = 10.0;
const SAMPLE_INTERVAL: Duration = Duration::from_millis(20);

const PLAN_ALL: [&str; 4] = ["plan", "--all", "-o", "json"];
const ROOTS_FILE: &str = "[[roots]]\npath = \"teams/web/*\"\n";
const AWS_VERSIONS: &str = r#"terraform {
  required_providers {
    aws = { source = "registry.terraform.io/hashicorp/aws" }
  }
}
"#;

/// A repository whose roots are all applied.
struct Bench<'a> {
    fleet: &'a Fleet,
    /// The roots that call the shared module.
    callers: &'a [Root],
    /// The address of moto, if the roots use the AWS provider.
    moto: Option<&'a str>,
}

pub(super) fn roots(count: u16) -> Vec<Root> {
    Vec::from_iter((0..count.into()).map(|number| Root::plain(Team::Web, number)))
}

pub(super) fn aws_roots(flags: &Flags) -> Vec<Root> {
    roots(flags.roots.min(AWS_ROOTS))
}

pub(super) fn measure(fleet: &Fleet, flags: &Flags) -> Vec<Figure> {
    let roots = fleet.repository.roots();
    let (callers, others) = roots.split_at(roots.len() - roots.len() / 4);
    let standalone = |_: &Root| include_str!("repository/standalone.tf").to_owned();
    fleet.repository.push_file(others, "main.tf", standalone);
    let bench = Bench {
        fleet,
        callers,
        moto: None,
    };
    bench.apply();
    let mut figures = bench.change_one_root();
    figures.extend(bench.change_module(flags, Some(TARGET_SPEEDUP)));
    figures
}

pub(super) fn measure_aws(fleet: &Fleet, flags: &Flags) -> Vec<Figure> {
    let (_moto, url) = aws::start_moto(fleet, flags);
    let repository = &fleet.repository;
    let callers = repository.roots();
    let module = include_str!("repository/aws_service.tf");
    push(fleet, "modules/service/main.tf", module);
    push(fleet, "modules/service/versions.tf", AWS_VERSIONS);
    repository.push_file(callers, "versions.tf", |_| AWS_VERSIONS.to_owned());
    fleet.lock_providers(callers);
    let bench = Bench {
        fleet,
        callers,
        moto: Some(&url),
    };
    bench.apply();
    bench.change_module(flags, None)
}

impl Bench<'_> {
    fn apply(&self) {
        push(self.fleet, "anneal-roots.toml", ROOTS_FILE);
        let job = self.job(Role::Operator);
        job.run_in(".", &["apply", "--all", "--yes"]).succeeded();
        self.plan_all(&[]);
    }

    fn change_one_root(&self) -> Vec<Figure> {
        let changed = &self.callers[..1];
        let push = || self.fleet.repository.push(&changed[0], &[Edit::ResizeApp]);
        let alone = median::<REPETITIONS>(|| {
            push();
            let job = self.job(Role::Planner);
            let plan = job.ok(&["plan", "-o", "json"]);
            assert!(parse(&plan)["has_changes"] == true, "{plan}");
            plan.elapsed
        });
        let all = median::<REPETITIONS>(|| {
            push();
            self.plan_all(changed)
        });
        let total = self.fleet.repository.roots().len();
        let name = format!("`plan --all` with that change, among {total} roots");
        vec![
            Figure::new("a plan of one changed root", alone, Unit::Seconds),
            Figure::new(name, all, Unit::Seconds)
                .at_most(TARGET_MULTIPLE * alone + TARGET_EXTRA_SECONDS),
        ]
    }

    fn change_module(&self, flags: &Flags, target: Option<f64>) -> Vec<Figure> {
        let repository = &self.fleet.repository;
        let tofu = Tofu::apply(flags, self.job(Role::Operator), self.callers);
        let anneal = median::<REPETITIONS>(|| {
            repository.push_module_change();
            self.plan_all(self.callers)
        });
        let memory = self.peak_memory();
        tofu.pull(repository);

        let count = self.callers.len();
        let name = format!("`plan --all` with a module change that reaches {count} roots");
        let mut figures = vec![Figure::new(name, anneal, Unit::Seconds)];
        let mut best = f64::INFINITY;
        for runners in Tofu::runner_counts() {
            let seconds = tofu.plan(runners).as_secs_f64();
            best = best.min(seconds);
            let name = format!("`tofu plan` in those roots, {runners} at a time");
            figures.push(Figure::new(name, seconds, Unit::Seconds));
        }
        let ratio = Figure::new("ratio to OpenTofu's best", best / anneal, Unit::Ratio);
        figures.push(match target {
            Some(target) => ratio.at_least(target),
            None => ratio,
        });
        figures.extend(memory);
        figures
    }

    /// Plans a further module change, because sampling would slow down a plan that is timed.
    fn peak_memory(&self) -> [Figure; 3] {
        self.fleet.repository.push_module_change();
        let job = self.job(Role::Planner);
        let mut plan = job.start_in(".", &PLAN_ALL);
        let mut client = Vec::new();
        let mut hosts = Vec::new();
        // `wait` ends a plan that hangs.
        while !plan.has_exited() && !plan.is_overdue() {
            client.extend(Usage::process_memory_mib(plan.pid()));
            hosts.push(self.fleet.measure(Usage::memory_mib));
            thread::sleep(SAMPLE_INTERVAL);
        }
        self.require_changes(&plan.wait().succeeded(), self.callers);
        let totals = hosts.iter().map(|hosts| hosts.iter().sum());
        [
            Figure::new("peak memory of the client", largest(client), Unit::Mib),
            Figure::new("peak memory of all hosts", largest(totals), Unit::Mib),
            Figure::new("peak memory of a host", largest(hosts.concat()), Unit::Mib),
        ]
    }

    fn plan_all(&self, changed: &[Root]) -> Duration {
        let plan = self.job(Role::Planner).run_in(".", &PLAN_ALL).succeeded();
        self.require_changes(&plan, changed);
        plan.elapsed
    }

    /// Asserts that `plan` has found changes in the `changed` roots, and has skipped all others.
    fn require_changes(&self, plan: &Finished, changed: &[Root]) {
        let expected = self.fleet.repository.roots().iter().map(|root| {
            let status = if changed.contains(root) {
                "changes"
            } else {
                "source_unchanged"
            };
            (root.directory(), status.to_owned())
        });
        let report = parse(plan);
        let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
        let rows = report["roots"].as_array().into_iter().flatten();
        let found = rows.map(|row| (text(&row["directory"]), text(&row["status"])));
        assert!(
            BTreeMap::from_iter(found) == BTreeMap::from_iter(expected),
            "expected changes in {} roots, and no other plans: {plan}",
            changed.len()
        );
    }

    fn job(&self, role: Role) -> Job {
        let root = &self.callers[0];
        match self.moto {
            Some(url) => aws::job(self.fleet, root, role, url),
            None => self.fleet.job(root, role),
        }
    }
}

fn push(fleet: &Fleet, path: &str, content: &str) {
    let files = BTreeMap::from([(path.to_owned(), content.to_owned())]);
    fleet.repository.push_files(&BTreeMap::new(), &files);
}

fn parse(finished: &Finished) -> Value {
    serde_json::from_str(&finished.out).unwrap_or_else(|error| panic!("{error}: {finished}"))
}
