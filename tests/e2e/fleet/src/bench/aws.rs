//! Measures plans that each need their own process of the AWS provider, against moto.

use std::{net::TcpStream, process::Command, thread, time::Duration};

use anneal_test_harness::{Daemon, TEST_TIMEOUT, eventually, free_port};

use super::{
    Flags,
    figure::{Figure, Unit, largest},
    waiting::plan_at_once,
};
use crate::{Fleet, Job, Role, Root, Team, Usage, in_parallel};

const PLANS: usize = 20;
const SAMPLE_INTERVAL: Duration = Duration::from_millis(250);

const CONFIGURATION: &str = r#"terraform {
  required_providers {
    aws = { source = "registry.terraform.io/hashicorp/aws" }
  }
}

resource "aws_ssm_parameter" "setting" {
  count = 3
  name  = "/@NAME@/${count.index}"
  type  = "String"
  value = "on"
}
"#;

pub(super) fn measure(fleet: &Fleet, flags: &Flags) -> Vec<Figure> {
    let (_moto, url) = start_moto(fleet, flags);
    let roots = Vec::from_iter((0..PLANS).map(|number| Root::plain(Team::Web, number)));
    let configuration = |root: &Root| CONFIGURATION.replace("@NAME@", &root.name);
    fleet.repository.push_file(&roots, "main.tf", configuration);
    fleet.lock_providers(&roots);
    in_parallel(&roots, flags.runners(), |root| {
        job(fleet, root, Role::Operator, &url).ok(&["apply", "--yes"]);
    });
    let jobs = Vec::from_iter(roots.iter().map(|it| job(fleet, it, Role::Planner, &url)));
    let alone = plan_at_once(&jobs[..1]);
    // The plugins of the applies must not count towards the peak.
    thread::sleep(flags.rest());

    let mut samples = vec![fleet.measure(Usage::memory_mib)];
    let seconds = thread::scope(|scope| {
        let plans = scope.spawn(|| plan_at_once(&jobs));
        while !plans.is_finished() {
            thread::sleep(SAMPLE_INTERVAL);
            samples.push(fleet.measure(Usage::memory_mib));
        }
        plans.join().expect("all plans succeed")
    });
    let totals = Vec::from_iter(samples.iter().map(|hosts| hosts.iter().sum::<f64>()));
    vec![
        Figure::new("a single plan", alone, Unit::Seconds),
        Figure::new(format!("{PLANS} plans at once"), seconds, Unit::Seconds),
        Figure::new("memory of all hosts before", totals[0], Unit::Mib),
        Figure::new("peak memory of all hosts", largest(totals), Unit::Mib),
        Figure::new(
            "peak memory of a host",
            largest(samples.concat()),
            Unit::Mib,
        ),
    ]
}

pub(super) fn start_moto(fleet: &Fleet, flags: &Flags) -> (Daemon, String) {
    let port = free_port();
    let mut command = Command::new(flags.moto.as_ref().expect("the flags were checked"));
    command.args(["-H", "127.0.0.1", "-p", &port.to_string()]);
    let moto = Daemon::spawn(&command, &fleet.dir().join("moto.log"));
    eventually("moto listens", TEST_TIMEOUT, || {
        TcpStream::connect(("127.0.0.1", port)).map_err(|_| moto.log())
    });
    (moto, format!("http://127.0.0.1:{port}"))
}

/// Returns a job with its own session, which can reach only the mock at `url`.
pub(super) fn job(fleet: &Fleet, root: &Root, role: Role, url: &str) -> Job {
    let mut job = fleet.job(root, role);
    let session = job.cloud_token();
    for (name, value) in [
        ("ANNEAL_PASS_ENV", "AWS_*"),
        ("AWS_ENDPOINT_URL", url),
        ("AWS_EC2_METADATA_DISABLED", "true"),
        ("AWS_REGION", "eu-west-1"),
        ("AWS_ACCESS_KEY_ID", "mock-key-id"),
        ("AWS_SECRET_ACCESS_KEY", "mock-secret-key"),
        ("AWS_SESSION_TOKEN", &session),
    ] {
        job.set_variable(name, value);
    }
    job
}
