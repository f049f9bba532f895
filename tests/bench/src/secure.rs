//! Measures the overhead of TLS and encryption at rest by alternating the same workload between a
//! cluster with these features and a cluster without them.

use clap::Args;

use super::{
    markdown::{figure, head, row},
    shape::{Change, Shape},
    stats::median,
    testbed::{ClusterFlags, Testbed, at_least_one, up},
};

/// Options for `bench secure`.
#[derive(Args, Clone, Debug)]
pub struct Flags {
    /// Number of resources per stack
    #[arg(long, default_value_t = 100_000, value_parser = at_least_one())]
    resources: usize,
    /// Number of stacks to create and delete on each cluster
    #[arg(long, default_value_t = 5, value_parser = at_least_one())]
    times: usize,
    #[command(flatten)]
    members: ClusterFlags,
}

/// Prints the median times for both clusters and their ratio. The clusters run at the same time and
/// take turns, so background load affects them equally.
///
/// # Errors
///
/// Returns an error if a measurement fails or times out.
pub fn run(flags: &Flags) -> Result<(), String> {
    let testbeds = [
        Testbed::start(&flags.members)?,
        Testbed::secure(&flags.members)?,
    ];
    let template = Shape::Flat.template(flags.resources, Change::Nothing);
    for testbed in &testbeds {
        testbed.write_file("bench.json", &template)?;
    }
    let (mut create, mut delete) = ([const { Vec::new() }; 2], [const { Vec::new() }; 2]);
    for _ in 0..flags.times {
        for (n, testbed) in testbeds.iter().enumerate() {
            let create_time = testbed.timed_with_wait(&up("large", "bench.json"))?;
            let delete_time = testbed.timed_with_wait(&["stack", "delete", "large"])?;
            create[n].push(create_time.as_secs_f64());
            delete[n].push(delete_time.as_secs_f64());
        }
    }
    println!(
        "{}",
        head(&["resources", "operation", "plain s", "secure s", "ratio"])
    );
    for (operation, seconds) in [("create", &create), ("delete", &delete)] {
        let [plain, secure] = [0, 1].map(|n| median(&seconds[n]));
        let ratio = secure.zip(plain).map(|(secure, plain)| secure / plain);
        let cells = [figure(plain, 2), figure(secure, 2), figure(ratio, 3)];
        let labels = [flags.resources.to_string(), operation.to_owned()];
        println!("{}", row(&[labels.as_slice(), &cells].concat()));
    }
    Ok(())
}
