//! A test worker that writes invoices to a directory and records every side effect in a journal.
//! Shuts down gracefully on `SIGTERM`.

use std::{
    fs::{self, OpenOptions},
    io::{ErrorKind, Write as _},
    path::PathBuf,
    process::ExitCode,
    sync::Arc,
    time::Duration,
};

use anneal_client::{
    Client,
    worker::{Context, Failed, Step, Worker},
};
use clap::Parser;
use serde::{Deserialize, Serialize};
use tokio::signal::unix::{SignalKind, signal};

#[derive(Parser)]
#[command(about = "Run a test worker that writes invoices")]
struct Flags {
    /// Comma-separated member addresses (HOST:PORT).
    #[arg(long)]
    endpoints: String,
    /// Directory in which to store the invoices.
    #[arg(long)]
    dir: PathBuf,
}

#[derive(Deserialize)]
struct Order {
    customer: String,
    #[serde(default)]
    amount: u32,
    /// If set, the step writes the invoice but does not return until a file with this name exists.
    waits_for: Option<String>,
}

#[derive(Serialize, Deserialize)]
struct Invoice {
    customer: String,
    amount: u32,
}

struct Shop(PathBuf);

impl Shop {
    fn path(&self, ctx: &Context) -> PathBuf {
        self.0.join(ctx.object()).with_extension("invoice")
    }

    fn record(&self, effect: &str, ctx: &Context) -> Result<(), Failed> {
        let mut journal = OpenOptions::new();
        let journal = journal.create(true).append(true);
        let line = format!("{effect} {}\n", ctx.resource());
        Ok(journal
            .open(self.0.join("journal"))?
            .write_all(line.as_bytes())?)
    }

    async fn bill(&self, effect: &str, ctx: Context, order: Order) -> Result<Invoice, Failed> {
        let invoice = Invoice {
            customer: order.customer,
            amount: order.amount,
        };
        if invoice.customer == "nobody" {
            return Err(Failed::give_up("cannot invoice the customer `nobody`"));
        }
        // Write the invoice before the journal entry, because tests kill the worker as soon as the
        // entry appears.
        fs::write(self.path(&ctx), serde_json::to_vec(&invoice)?)?;
        self.record(effect, &ctx)?;
        while let Some(file) = &order.waits_for
            && !self.0.join(file).exists()
        {
            tokio::select! {
                () = tokio::time::sleep(Duration::from_millis(20)) => {}
                () = ctx.cancelled() => {
                    self.record("cancelled", &ctx)?;
                    ctx.record_partial(&invoice)?;
                    return Err(Failed::give_up("the step was cancelled"));
                }
            }
        }
        Ok(invoice)
    }

    fn void(&self, ctx: &Context) -> Result<(), Failed> {
        self.record("undone", ctx)?;
        Ok(fs::remove_file(self.path(ctx))?)
    }

    fn find(&self, ctx: &Context) -> Result<Option<Invoice>, Failed> {
        match fs::read(self.path(ctx)) {
            Ok(text) => Ok(Some(serde_json::from_slice(&text)?)),
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
            Err(error) => Err(error.into()),
        }
    }
}

#[tokio::main]
async fn main() -> ExitCode {
    match serve(Flags::parse()).await {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("worker: {error}");
            ExitCode::FAILURE
        }
    }
}

async fn serve(flags: Flags) -> Result<(), Box<dyn std::error::Error>> {
    let shop = Arc::new(Shop(flags.dir));
    let [for_create, for_update, for_undo, for_read] = [(); 4].map(|()| Arc::clone(&shop));
    let invoice = Step::new(move |ctx, order: Order| {
        let shop = Arc::clone(&for_create);
        async move { shop.bill("made", ctx, order).await }
    })
    .change(move |ctx, order, _| {
        let shop = Arc::clone(&for_update);
        async move { shop.bill("changed", ctx, order).await }
    })
    .undo(move |ctx, _| {
        let undone = for_undo.void(&ctx);
        async { undone }
    })
    .read(move |ctx, _, _| {
        let found = for_read.find(&ctx);
        async { found }
    })
    .about("An amount owed by a customer");
    let client = Client::connect(&flags.endpoints)?;
    let mut terminate = signal(SignalKind::terminate())?;
    let worker = Worker::named("shop").step("shop::Invoice", invoice);
    let mut worker = worker.serve(&client).await?;
    println!("ready");
    tokio::select! {
        _ = terminate.recv() => worker.leave().await,
        error = worker.refused() => return Err(error.into()),
    }
    Ok(())
}
