//! Runs the guide's workflow for a whole repository, with a stand-in for `gh`.

mod actions;

use std::collections::BTreeMap;
use std::fs;
use std::path::PathBuf;

use anneal_test_fleet::{Edit, Finished, Fleet, Job, Role};
use anneal_test_harness::write_executable;
use serde_json::{Value, json};

use self::actions::Event;

const GUIDE: &str = include_str!("../../../../../docs/guides/ci-pipelines.md");
const MARKER: &str = "<!-- anneal-repository-report -->";
/// A person's comment, which starts like the workflow's own.
const QUOTATION: &str = "<!-- anneal-repository-report -->\nWhy is this replaced?";

#[test]
fn guide_keeps_one_comment_current_and_applies_on_merge() {
    let mut fleet = crate::start(3);
    fleet.issue_credentials();
    let github = GitHub::new(&fleet);
    let repository = &fleet.repository;
    let [source, reader, other] = repository.roots() else {
        unreachable!("the fleet has three roots");
    };
    let push = |path: &str, content: &str| {
        let files = BTreeMap::from([(path.to_owned(), content.to_owned())]);
        repository.push_files(&BTreeMap::new(), &files);
    };
    // No checkout has this module until a command installs it.
    push("modules/remote/main.tf", "output \"size\" { value = 1 }\n");
    let remote = format!("git::file://{}//modules/remote", repository.dir().display());
    let call = format!("module \"remote\" {{ source = \"{remote}\" }}\n");
    push(&format!("{}/remote.tf", source.directory()), &call);
    push("anneal-roots.toml", "[[roots]]\npath = \"teams/web/*\"\n");
    github.succeeds(Event::Push);
    assert_eq!(fleet.differences(), [""; 0]);

    repository.push(reader, &[Edit::ResizeApp]);
    github.succeeds(Event::PullRequest);
    let first = github.report();
    assert!(first.contains(&reader.directory()), "{first}");
    assert!(first.contains("2 skipped"), "{first}");
    assert!(!first.contains("replaced"), "{first}");
    let outdated = github.runner();

    repository.push(other, &[Edit::MoveApp]);
    github.succeeds(Event::PullRequest);
    let second = github.report();
    assert!(second.contains("replaced"), "{second}");

    let broken = format!("{}/broken.tf", other.directory());
    push(&broken, "output \"broken\" { value = local.undeclared }\n");
    github.fails(Event::PullRequest, 1);
    let failed = github.report();
    assert!(failed.contains("undeclared"), "{failed}");

    // This error ends the command before it has a report.
    push(&broken, "");
    push("anneal-roots.toml", "[[roots");
    github.fails(Event::PullRequest, 1);
    assert!(github.report().contains("The plan failed"));

    push("anneal-roots.toml", "");
    github.fails(Event::Schedule, 2);
    github.succeeds(Event::Push);
    github.succeeds(Event::Schedule);
    let rerun = github.run(Event::Push, outdated).unwrap_err();
    assert!(rerun.to_string().contains("behind commit"), "{rerun}");
    assert_eq!(fleet.differences(), [""; 0]);
}

/// The settings of a repository on GitHub, and the comments of a pull request.
struct GitHub<'a> {
    fleet: &'a Fleet,
    workflow: Value,
    context: BTreeMap<&'static str, String>,
    comments: PathBuf,
}

impl<'a> GitHub<'a> {
    fn new(fleet: &'a Fleet) -> Self {
        let comments = fleet.dir().join("comments");
        fs::create_dir(&comments).unwrap();
        let quotation = json!({"id": 1, "body": QUOTATION, "user": {"login": "reviewer"}});
        fs::write(comments.join("1.json"), quotation.to_string()).unwrap();
        write_executable(fleet.dir().join("gh"), include_str!("workflow/gh.sh"));
        let variable = |role, name| {
            let mut job = fleet.job(&fleet.repository.roots()[0], role);
            job.take_variable(name).unwrap()
        };
        let authority = fs::read_to_string(variable(Role::Planner, "ANNEAL_TLS_CA")).unwrap();
        let context = [
            ("vars.CLUSTER_CA", authority),
            (
                "secrets.PLAN_TOKEN",
                variable(Role::Planner, "ANNEAL_TOKEN"),
            ),
            (
                "secrets.APPLY_TOKEN",
                variable(Role::Operator, "ANNEAL_TOKEN"),
            ),
            ("github.token", "token".to_owned()),
            ("github.event.number", "42".to_owned()),
        ];
        Self {
            fleet,
            workflow: actions::parse(GUIDE, "## A whole repository\n"),
            context: context.into(),
            comments,
        }
    }

    /// Returns a fresh checkout, without the settings that the workflow has to provide.
    fn runner(&self) -> Job {
        let mut job = (self.fleet).job(&self.fleet.repository.roots()[0], Role::Planner);
        for name in ["TOKEN", "TLS_CA", "NAMESPACE", "CLEAN_WORKDIR"] {
            job.take_variable(&format!("ANNEAL_{name}")).unwrap();
        }
        job.set_variable("GITHUB_REPOSITORY", "acme/infrastructure");
        job.set_variable("COMMENTS", self.comments.to_str().unwrap());
        job
    }

    fn run(&self, event: Event, runner: Job) -> Result<(), Finished> {
        actions::run(&self.workflow, event, &self.context, runner)
    }

    #[track_caller]
    fn succeeds(&self, event: Event) {
        if let Err(step) = self.run(event, self.runner()) {
            panic!("{step}");
        }
    }

    #[track_caller]
    fn fails(&self, event: Event, code: i32) {
        let step = self.run(event, self.runner()).unwrap_err();
        assert_eq!(step.code, Some(code), "{step}");
    }

    /// Returns the workflow's comment, which must be the only one beside the person's.
    #[track_caller]
    fn report(&self) -> String {
        let body = |name: &str| {
            let text = fs::read_to_string(self.comments.join(name)).unwrap();
            let comment: Value = serde_json::from_str(&text).unwrap();
            comment["body"].as_str().unwrap().to_owned()
        };
        assert_eq!(fs::read_dir(&self.comments).unwrap().count(), 2);
        assert_eq!(body("1.json"), QUOTATION);
        let report = body("2.json");
        assert!(report.starts_with(MARKER), "{report}");
        report
    }
}
