//! One plugin process serves a stack's provider, although every member could run one.

use std::fs;

use super::*;
use crate::plugins::take_processes;

#[test]
fn one_process_runs_ten_calls_at_a_time_and_failover_moves_the_rest() {
    let project = Project::new("").with_provider();
    let hold = project.path("../hold");
    let source = format!(
        r#"resource "rehearsal_thing" "rule" {{
             count      = 15
             name       = "rule-${{count.index}}"
             fault      = "hang"
             while_file = {hold:?}
           }}"#
    );
    project.write("main.tf", &source);
    project.write("../hold", "");
    let mut cluster = Cluster::start(project);
    let wait_for_objects = |cluster: &Cluster, count: usize| {
        eventually("the creates have begun", TEST_TIMEOUT, || {
            let names = cluster.project.cloud.names();
            (names.len() == count).then_some(()).ok_or(names.join(" "))
        });
        take_processes(&cluster.project, "ApplyResourceChange")
    };
    cluster.submit("apply");
    let first = wait_for_objects(&cluster, 10);
    let executor = cluster.executor();
    cluster.kill(executor);
    let second = wait_for_objects(&cluster, 15);
    assert!(first.len() == 1 && second.len() == 1 && first != second);

    fs::remove_file(hold).unwrap();
    cluster.restart(executor);
    cluster.wait_until_idle();
    assert_eq!(cluster.project.cloud.names().len(), 15);
}
