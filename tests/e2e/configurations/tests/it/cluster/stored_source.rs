//! A reader's stored source outlives the members that have planned and committed it.

use anneal_test_configurations::Project;

use super::{Cluster, MEMBERS};

const READER: &str = r#"
    data "terraform_remote_state" "net" {
      backend = "anneal"
      config  = { stack = "net" }
    }
    resource "terraform_data" "server" {
      input = [file("note.txt"), data.terraform_remote_state.net.outputs.cidr]
    }
    output "cidr" { value = terraform_data.server.output[1] }
"#;

#[test]
fn reader_is_applied_from_its_stored_source_after_any_leader_is_lost() {
    let mut cluster = Cluster::start(Project::new(READER));
    let apply_net = |cluster: &Cluster, cidr: usize| {
        let source = format!("output \"cidr\" {{ value = {cidr} }}");
        cluster.project.write("../net/main.tf", &source);
        cluster.anneal().ok(&["apply", "--yes", "../net"]);
    };
    apply_net(&cluster, 0);
    cluster.project.write("note.txt", "note");
    cluster.make_leader(0);
    cluster.anneal().ok(&["apply", "--yes"]);
    cluster.project.write("note.txt", "never applied");
    cluster.members[0].kill();
    cluster.wait_until_idle();
    let stored = ["--stored", "--stack", "app"];
    // At least one of these leaders delegates the plan.
    for leader in 1..MEMBERS {
        cluster.make_leader(leader);
        (cluster.anneal()).ok(&[&["plan", "--detailed-exitcode"][..], &stored].concat());
        apply_net(&cluster, leader);
        (cluster.anneal()).ok(&[&["apply", "--yes"][..], &stored].concat());
        let cidr = cluster.anneal().ok(&["output", "-raw", "cidr"]).out;
        assert_eq!(cidr, leader.to_string());
    }
}
