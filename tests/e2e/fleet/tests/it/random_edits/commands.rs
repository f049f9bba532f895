//! Runs the commands of a trial, each in a fresh checkout.

use std::collections::BTreeMap;

use anneal_test_fleet::{self as fleet, Finished, Fleet, Job, Role, Team, in_parallel};
use anneal_test_harness::cloud::{JournalEvent, Record};
use serde_json::Value;

use super::Trial;
use super::judge::SeparatePlans;
use super::model::{Root, WEB_VARIABLES};
use crate::RUNNERS;

/// Creates a token for each role that is valid in the namespaces of both teams.
pub(super) fn create_tokens(fleet: &Fleet) -> BTreeMap<Role, String> {
    let create = |(role, name)| {
        let namespaces = ["--namespace=web", "--namespace=shop"];
        let arguments = [&["token", "create", "--role", name], &namespaces[..]].concat();
        (role, fleet.admin().ok(&arguments).out.trim().to_owned())
    };
    let roles = [(Role::Planner, "planner"), (Role::Operator, "operator")];
    roles.map(create).into()
}

fn parse(finished: &Finished) -> Value {
    serde_json::from_str(&finished.out).unwrap_or_else(|error| panic!("{error}: {finished}"))
}

fn variable_file(root: &Root) -> String {
    match root.team() {
        Team::Web => format!("--var-file={WEB_VARIABLES}"),
        Team::Shop => "--var-file=../../common.tfvars".to_owned(),
    }
}

impl Trial {
    /// Returns a job that has selected the namespace of `team`.
    pub(super) fn job(&self, role: Role, team: Team) -> Job {
        let mut job = self.fleet.job(&fleet::Root::plain(team, 0), role);
        job.set_variable("ANNEAL_TOKEN", &self.tokens[&role]);
        job.set_variable("TF_VAR_image", &self.head().image.to_string());
        job
    }

    /// Runs `command` with `--all`. Returns the report, and whether the command has succeeded.
    pub(super) fn run_all(&self, role: Role, command: &[&str]) -> (Value, bool) {
        let others = self.head().present().filter(|it| it.team() == Team::Shop);
        let others = Vec::from_iter(others.map(|it| format!("--pass-to=shop/{}", it.name())));
        let mut arguments = [command, &["--all", "-o", "json"]].concat();
        arguments.extend(others.iter().map(String::as_str));
        let finished = self.job(role, Team::Web).run_in(".", &arguments);
        assert!(matches!(finished.code, Some(0 | 1)), "{finished}");
        (parse(&finished), finished.code == Some(0))
    }

    /// Plans each root in its directory, and reads all of its objects.
    pub(super) fn plan_separately(&self) -> SeparatePlans {
        let jobs = Team::ALL.map(|team| (team, self.job(Role::Planner, team)));
        let jobs = BTreeMap::from(jobs);
        let roots = Vec::from_iter(self.head().present());
        let plans = in_parallel(&roots, RUNNERS, |root| {
            let arguments = ["plan", "--refresh", "-o", "json", &variable_file(root)];
            let finished = jobs[&root.team()].run_in(&root.directory(), &arguments);
            let plan = match finished.code {
                Some(0) => Ok(parse(&finished)),
                _ => Err(finished.to_string()),
            };
            (root.index, plan)
        });
        plans.into_iter().collect()
    }

    pub(super) fn apply_separately(&mut self, root: &Root, flags: &[&str]) {
        println!("  apply {} {flags:?}", root.name());
        self.require_no_changes();
        let variables = variable_file(root);
        let arguments = [&["apply", "--yes", &variables], flags].concat();
        let job = self.job(Role::Operator, root.team());
        job.run_in(&root.directory(), &arguments).succeeded();
        self.take_records();
    }

    /// Returns the cloud's records since the last call.
    pub(super) fn take_records(&mut self) -> Vec<Record> {
        let records = self.fleet.cloud.journal().split_off(self.judged_records);
        self.judged_records += records.len();
        records
    }

    /// Asserts that neither a plan nor work in the background has changed the cloud.
    pub(super) fn require_no_changes(&mut self) {
        for record in self.take_records() {
            if let JournalEvent::In { operation, .. } = &record.what {
                assert!(operation.is_read_only(), "outside an apply: {record:?}");
            }
        }
    }
}
