//! Runs the simulated cloud as a process. Prints the URL at startup and exits when stdin closes, so
//! the cloud does not outlive its parent.

use std::{io::Read as _, path::PathBuf, process::ExitCode, thread};

use clap::Parser;

#[derive(Parser)]
#[command(about = "Run a simulated cloud that records every call in a journal")]
struct Flags {
    /// Journal file to append to.
    #[arg(long)]
    journal: PathBuf,
    /// Address to listen on. The port is chosen automatically.
    #[arg(long, default_value = "127.0.0.1")]
    host: String,
}

#[tokio::main]
async fn main() -> ExitCode {
    let flags = Flags::parse();
    thread::spawn(|| {
        let mut sink = Vec::new();
        let _ = std::io::stdin().read_to_end(&mut sink);
        std::process::exit(0);
    });
    let listener = match tokio::net::TcpListener::bind((flags.host.as_str(), 0)).await {
        Ok(listener) => listener,
        Err(error) => {
            eprintln!("cloud: {error}");
            return ExitCode::from(2);
        }
    };
    match listener.local_addr() {
        Ok(address) => println!("http://{address}"),
        Err(error) => eprintln!("cloud: {error}"),
    }
    if let Err(error) = anneal_test_harness::cloud::serve(listener, &flags.journal).await {
        eprintln!("cloud: {error}");
        return ExitCode::from(2);
    }
    ExitCode::SUCCESS
}
