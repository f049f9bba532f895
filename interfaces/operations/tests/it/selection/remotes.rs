//! Tests which stack a clone may select or create if its Git remote is not the stack's.

use std::fs;
use std::process::Command;

use anneal_operations::repository::{Options, discovery};

use crate::fakes::{
    COMMIT, MAIN, Project, SHOP, argument, assert_contains, assert_fails, no_argument, plan,
};

const WAY_OUT: &str = "apply --stack app --move-identity";

impl Project {
    fn git(&self, directory: &str, arguments: &str) -> String {
        let output = Command::new("git")
            .env_clear()
            .env("PATH", std::env::var_os("PATH").unwrap())
            .args(["-c", "user.name=a", "-c", "user.email=a@localhost"])
            .args(arguments.split(' '))
            .current_dir(self.path(directory))
            .output()
            .unwrap();
        assert!(output.status.success(), "{output:?}");
        String::from_utf8(output.stdout).unwrap().trim().to_owned()
    }

    /// Creates a repository in `name` that has a root `app` and a template, and returns its commit.
    fn add_repository(&self, name: &str) -> String {
        self.write(&format!("{name}/app/main.tf"), MAIN);
        self.write(&format!("{name}/shop.yaml"), SHOP);
        self.git(name, "init");
        self.git(name, "add .");
        self.git(name, &format!("commit -m {name}"));
        self.git(name, "rev-parse HEAD")
    }

    fn set_remote(&self, name: &str, repository: &str) {
        let url = format!("https://example.test/{repository}");
        self.git(name, &format!("config remote.origin.url {url}"));
    }

    fn clone_first(&self, name: &str, depth: u32, repository: &str) {
        let first = self.path("first");
        let first = first.display();
        self.git(".", &format!("clone --depth {depth} file://{first} {name}"));
        self.set_remote(name, repository);
    }

    /// Returns the problem of each root that `--all` finds in `directory`.
    async fn problems_below(&self, directory: &str) -> Vec<Option<String>> {
        let options = Options {
            directory: directory.into(),
            ..Options::default()
        };
        let note = self.note();
        let ctx = self.context(&note);
        let found = discovery::discover(&ctx, &*self.cluster, &options).await;
        let roots = found.unwrap().roots.into_iter();
        roots.map(|root| root.problem).collect()
    }
}

/// Applies `first/app` as the stack `app`, and then adds a commit to the repository.
async fn applied() -> Project {
    let mut project = Project::new(&[]);
    project.set_variable("PATH", &std::env::var("PATH").unwrap());
    let commit = project.add_repository("first");
    project.set_remote("first", "team/infra");
    project.deploy(argument("first/app")).await;
    {
        let stack = &mut project.cluster.state().stacks[0];
        stack.commit = commit;
        stack.directory = "infra/app".to_owned();
    }
    project.git("first", "commit --allow-empty -m later");
    project
}

#[tokio::test(flavor = "multi_thread")]
async fn clone_with_another_remote_makes_no_second_stack() {
    let mut project = applied().await;
    for (name, depth, repository) in [
        ("renamed", 9, "team/platform"),
        ("transferred", 9, "owner/infra"),
        ("shallow", 1, "team/platform"),
    ] {
        project.clone_first(name, depth, repository);
        let root = || argument(&format!("{name}/app"));
        assert_fails(project.apply(root().yes()).await, WAY_OUT);
        assert_fails(project.destroy(root().yes()).await, WAY_OUT);
        let [Some(problem)] = &project.problems_below(name).await[..] else {
            panic!("{name} has no failing root");
        };
        assert_contains(problem, WAY_OUT);
        // A clone that has missed the rename must not move the stack back.
        assert_contains(problem, "git remote set-url");
    }

    // A fork names its own stack.
    project
        .deploy(argument("transferred/app").stack("fork"))
        .await;
    assert_eq!(project.problems_below("transferred").await, [None]);

    project.enter("renamed/app");
    let moving = no_argument().stack("app").move_identity();
    project.deploy(moving).await;
    assert_eq!(project.deploy(no_argument()).await, "app");
}

#[tokio::test(flavor = "multi_thread")]
async fn failing_git_rules_out_no_stack() {
    let project = applied().await;
    project.clone_first("broken", 9, "team/platform");
    fs::remove_dir_all(project.path("broken/.git/objects")).unwrap();
    let refusal = "`git` cannot tell";
    assert_fails(project.apply(argument("broken/app").yes()).await, refusal);
    let [Some(problem)] = &project.problems_below("broken").await[..] else {
        panic!("the clone has no failing root");
    };
    assert_contains(problem, refusal);
    project.deploy(argument("broken/app").stack("own")).await;

    // A repository without commits is an answer.
    project.write("new/app/main.tf", MAIN);
    project.git("new", "init");
    project.set_remote("new", "team/new");
    assert_ne!(project.deploy(argument("new/app")).await, "app");
}

#[tokio::test(flavor = "multi_thread")]
async fn root_of_the_same_name_without_the_commit_gets_its_own_stack() {
    let project = applied().await;
    project.add_repository("unrelated");
    project.set_remote("unrelated", "team/search");
    assert_eq!(project.problems_below("unrelated").await, []);
    assert_eq!(project.terminal.take_notices(), "");
    assert_ne!(project.deploy(argument("unrelated/app")).await, "app");

    project.git("first", "commit --allow-empty -m latest");
    project.clone_first("shallow", 1, "team/platform");
    project.cluster.script([plan("p1", &["create a"]), COMMIT]);
    project.apply(argument("shallow/app").yes()).await.unwrap();
    assert_contains(&project.terminal.take_notices(), "git fetch --unshallow");
}

#[tokio::test(flavor = "multi_thread")]
async fn template_of_another_repository_takes_over_no_stack() {
    let mut project = applied().await;
    project.deploy(argument("first/shop.yaml")).await;
    project.add_repository("second");
    project.set_remote("second", "team/second");
    let other = || argument("second/shop.yaml");
    let refusal = "conflict[other_repository]: stack shop belongs to";
    assert_fails(project.apply(other().yes()).await, refusal);
    assert_fails(project.destroy(other().yes()).await, refusal);
    assert_fails(project.up(other()).await, refusal);

    // The remote of this clone is the path of the first checkout.
    project.git(".", "clone first local");
    project.deploy(argument("local/shop.yaml")).await;

    project.terminal.answer(&["yes"]);
    project
        .cluster
        .script([plan("p1", &["delete data"]), COMMIT]);
    project.up(other()).await.unwrap();
    assert_eq!(
        project.cluster.take_requests(),
        ["plan shop", "apply shop p1"]
    );

    project.deploy(other().stack("shop").move_identity()).await;
    project.deploy(other()).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn repositories_without_remotes_are_told_apart_by_their_history() {
    let mut project = Project::new(&[]);
    project.set_variable("PATH", &std::env::var("PATH").unwrap());
    project.add_repository("first");
    project.add_repository("second");
    project.deploy(argument("first/shop.yaml")).await;
    let refused = project.apply(argument("second/shop.yaml").yes()).await;
    assert_fails(refused, "conflict[other_repository]");

    fs::remove_dir_all(project.path("second")).unwrap();
    project.git(".", "clone first second");
    project.git("second", "remote remove origin");
    project.deploy(argument("second/shop.yaml")).await;
}
