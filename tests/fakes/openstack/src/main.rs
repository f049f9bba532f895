//! Runs the fake OpenStack as a standalone process. Prints the Keystone URL and serves until
//! killed.

use std::{net::SocketAddr, time::Duration};

use anneal_openstack_fake::{FakeOpenStack, Options};
use clap::Parser;

/// Serve a small fake of the OpenStack APIs. The users are `demo` and `admin`, each with a project
/// of the same name and the password `secret`.
#[derive(Debug, Parser)]
#[command(name = "openstack-fake")]
struct Arguments {
    /// The address to listen on. Port 0 selects a free port.
    #[arg(long, default_value = "127.0.0.1:0")]
    listen: SocketAddr,
    /// The delay added to every request, in milliseconds.
    #[arg(long, default_value_t = 0)]
    latency_ms: u64,
    /// The duration of each step of an asynchronous operation, in milliseconds.
    #[arg(long, default_value_t = 20)]
    moment_ms: u64,
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> std::io::Result<()> {
    let arguments = Arguments::parse();
    let cloud = FakeOpenStack::start_with(Options {
        listen: arguments.listen,
        latency: Duration::from_millis(arguments.latency_ms),
        tick: Duration::from_millis(arguments.moment_ms),
    })
    .await?;
    println!("{}", cloud.auth_url());
    std::future::pending().await
}
