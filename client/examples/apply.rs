//! Plans a template, applies exactly that plan, and prints the stack's events until the stack
//! converges or fails. `docs/guides/grpc-api.md` explains this program.
//!
//! `cargo run -p anneal-client --example apply -- 127.0.0.1:7400 web web.yaml`

use std::{env, fs, process::ExitCode};

use anneal_client::{Client, Ended, Error, Goal, PlanOptions, StackName, Step, Submission};
use tonic::transport::{Certificate, ClientTlsConfig};

type Result<T> = std::result::Result<T, Box<dyn std::error::Error>>;

#[tokio::main]
async fn main() -> ExitCode {
    let arguments: Vec<String> = env::args().skip(1).collect();
    let [endpoints, name, path] = arguments.as_slice() else {
        eprintln!("usage: apply HOST:PORT[,HOST:PORT…] STACK TEMPLATE");
        return ExitCode::from(2);
    };
    match apply(endpoints, name, path).await {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("error: {error}");
            ExitCode::FAILURE
        }
    }
}

fn connect(endpoints: &str) -> Result<Client> {
    let mut builder = Client::builder(endpoints)?;
    if let Ok(path) = env::var("ANNEAL_TLS_CA") {
        let authority = Certificate::from_pem(fs::read(path)?);
        builder = builder.tls(ClientTlsConfig::new().ca_certificate(authority));
    }
    if let Ok(token) = env::var("ANNEAL_TOKEN") {
        builder = builder.token(&token)?;
    }
    Ok(builder.build()?)
}

async fn apply(endpoints: &str, name: &str, path: &str) -> Result<()> {
    let client = connect(endpoints)?;

    let stack = StackName::new(name);
    let mut submission = Submission::up(stack.clone(), path, fs::read(path)?);
    let options = PlanOptions::default();
    let mut plan = client.plan(&submission, &options).await?;
    while let Some(resource) = plan.next().await? {
        println!("{} {}", resource.action, resource.name);
    }

    submission.plan_id = Some(plan.summary.plan_id);
    let reply = client.apply(&submission, &options).await?;

    let revision = reply.revision;
    let mut follow = client.follow(&stack, Goal::Converged { revision }, reply.index);
    let ended = loop {
        match follow.next().await {
            Ok(Step::Event(event)) => println!("{} {}", event.kind, event.resource),
            Ok(Step::Ended(ended)) => break ended,
            Ok(Step::Stack(_)) | Err(Error::Unavailable(_)) => {}
            Err(error) => return Err(error.into()),
        }
    };

    match ended {
        Ended::Reached(state) => {
            println!("stack {stack} is {}", state.status);
            for output in &state.outputs {
                println!("{} = {}", output.name, output.json);
            }
            Ok(())
        }
        Ended::Failed(state) => Err(format!("stack {stack} failed: {}", state.reason).into()),
        Ended::Gone => Err(format!("stack {stack} was deleted").into()),
        Ended::DeadlinePassed(_) => unreachable!("only `Follow::to_end` has a deadline"),
    }
}
