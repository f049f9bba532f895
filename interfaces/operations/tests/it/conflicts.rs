//! Tests that only the user's answer accepts a conflict that a member has found.

use anneal_client::conflict::{Conflict, ConflictCode};
use anneal_operations::options::GeneratedFiles;

use crate::fakes::{
    COMMIT, MAIN, NONE, Project, Reply, SHOP, argument, assert_contains, assert_fails, changes,
};

const REFUSAL: &str = "conflict[remote_changed]: the fact; nothing was changed\n  the way out";

/// The first file of each project, with the argument that selects it.
const SOURCES: [((&str, &str), &str); 2] =
    [(("main.tf", MAIN), "."), (("shop.yaml", SHOP), "shop.yaml")];

fn conflict() -> Conflict {
    Conflict::new(ConflictCode::RemoteChanged, "the fact", "the way out")
}

fn plan_with(conflict: Conflict, actions: &[&str]) -> Reply {
    let mut plan = changes("p1", actions);
    if !conflict.is_acceptable {
        plan.summary.plan_id.clear();
    }
    plan.summary.warnings.push(conflict.into());
    Reply::Plan(Ok(plan))
}

#[tokio::test(flavor = "multi_thread")]
async fn conflict_stops_every_command_that_asks_nobody() {
    for (file, target) in SOURCES {
        let mut project = Project::deployed(&[file]).await;
        let reply = plan_with(conflict(), &["update data"]);
        project.cluster.script(vec![reply; 4]);
        project.plan(argument(target)).await.unwrap();
        assert_fails(project.plan(argument(target).out("saved")).await, REFUSAL);
        assert!(!project.path("saved").exists());
        assert_fails(project.apply(argument(target)).await, REFUSAL);
        project.terminal.is_attended = true;
        assert_fails(project.apply(argument(target).yes()).await, REFUSAL);
        assert_eq!(project.terminal.take_questions(), NONE);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn answer_accepts_the_conflict_even_of_a_plan_without_changes() {
    for (file, target) in SOURCES {
        let mut project = Project::deployed(&[file]).await;
        let reply = plan_with(conflict(), &[]);
        project.cluster.script([reply.clone(), reply, COMMIT]);
        project.terminal.answer(&["no", "yes"]);
        assert_fails(project.apply(argument(target)).await, "cancelled");
        assert_contains(&project.terminal.take_notices(), "the way out");
        project.apply(argument(target)).await.unwrap();
        let accepted = match target {
            "." => (project.cluster.last_configuration().header).accepted_conflicts,
            _ => project.cluster.last_template().1.accepted_conflicts,
        };
        assert_eq!(accepted, ["remote_changed"]);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn unacceptable_conflict_is_shown_with_its_plan_but_asks_nothing() {
    for (file, target) in SOURCES {
        let mut project = Project::deployed(&[file]).await;
        project.terminal.is_attended = true;
        let reply = plan_with(conflict().unacceptable(), &["update data"]);
        project.cluster.script([reply]);
        assert_fails(project.apply(argument(target)).await, REFUSAL);
        assert_eq!(project.terminal.take_shown().len(), 1);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn only_the_choice_to_keep_generated_files_accepts_orphans() {
    for (choice, expected) in [
        (GeneratedFiles::Check, ""),
        (GeneratedFiles::Clean, ""),
        (GeneratedFiles::Keep, "orphaned_file"),
    ] {
        let project = Project::deployed(&[("main.tf", MAIN)]).await;
        let plan = Reply::Plan(Ok(changes("p1", &["update data"])));
        project.cluster.script([plan, COMMIT]);
        let arguments = argument(".").with(|it| it.terraform.generated_files = choice);
        project.apply(arguments.yes()).await.unwrap();
        let header = project.cluster.last_configuration().header;
        assert_eq!(header.accepted_conflicts.concat(), expected);
    }
}
