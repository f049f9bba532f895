//! Implements custom resource types in a worker process. Any template can use these types.
//!
//! ```no_run
//! use anneal_client::{Client, worker::{Context, Failed, Step, Worker}};
//! use serde::{Deserialize, Serialize};
//!
//! #[derive(Deserialize)]
//! struct Order { customer: String, amount: u32 }
//! #[derive(Serialize, Deserialize)]
//! struct Invoice { number: u64 }
//! # struct Shop;
//! # impl Shop {
//! #     async fn bill(&self, _: &str, _: &str, _: u32) -> std::io::Result<u64> { Ok(7) }
//! #     async fn void(&self, _: u64) -> std::io::Result<()> { Ok(()) }
//! # }
//! # static SHOP: Shop = Shop;
//!
//! # async fn run() -> Result<(), anneal_client::Error> {
//! let invoice = Step::new(|ctx: Context, order: Order| async move {
//!     let number = SHOP.bill(ctx.key(), &order.customer, order.amount).await?;
//!     Ok(Invoice { number })
//! })
//! .repeat_when_lost()
//! .undo(|_, invoice| async move { Ok(SHOP.void(invoice.number).await?) });
//!
//! let client = Client::connect("127.0.0.1:7400,127.0.0.1:7401")?;
//! let worker = Worker::named("billing").step("shop::Invoice", invoice).serve(&client).await?;
//! tokio::signal::ctrl_c().await.expect("failed to listen for Ctrl-C");
//! worker.leave().await;
//! # Ok(())
//! # }
//! ```
//!
//! A template can then declare `type: shop::Invoice` with the properties `customer` and `amount`,
//! and read the result with `get_attr: [NAME, number]`.
//!
//! A `Step` runs once for each operation, even if the connection drops in the meantime. If the
//! worker process dies, the outcome of its calls is unknown: Anneal calls the step's `read`
//! function if there is one. Otherwise Anneal runs the step again with the same [`Context::key`],
//! either at the next apply or, with [`Step::repeat_when_lost`], at once. A call that times out, or
//! whose worker loses its lease, is dropped at its next `await`. After a timeout, a panic or an I/O
//! error, a call is retried only if that is [safe](Failed).

mod arguments;
mod calls;
mod context;
mod failed;
mod history;
mod session;
mod step;

use std::collections::BTreeMap;

use anneal_proto::worker::v1 as proto;
use tokio::{sync::watch, task::JoinHandle};

pub use self::{context::Context, failed::Failed, step::Step};
use self::{session::Session, step::StepFunctions};
use crate::{Client, Error};

/// Default maximum number of concurrent calls.
const DEFAULT_CAPACITY: u32 = 16;
/// The cluster's default attempts and delays. Without a policy, the cluster would also repeat a
/// failed call in the background, which is safe only if `read` runs first.
const RETRY_WITHOUT_READ: proto::RetryPolicy = proto::RetryPolicy {
    attempts: 5,
    delay_ms: 1_000,
    max_delay_ms: 300_000,
};

/// A process that implements custom resource types. Calls are distributed among all workers that
/// provide the same type.
#[must_use = "a worker does nothing until `serve` is called"]
pub struct Worker {
    hello: proto::Hello,
    steps: BTreeMap<String, StepFunctions>,
}

impl Worker {
    /// Creates a worker without any resource types. `name` is a display name, such as
    /// `billing@host`.
    pub fn named(name: impl Into<String>) -> Self {
        Self {
            hello: proto::Hello {
                name: name.into(),
                capacity: DEFAULT_CAPACITY,
                answers_pings: true,
                ..proto::Hello::default()
            },
            steps: BTreeMap::new(),
        }
    }

    /// Registers `step` as the implementation of a resource type. The type name consists of
    /// segments separated by `::`, such as `shop::Invoice`.
    pub fn step<Arguments, Made>(
        mut self,
        type_name: impl Into<String>,
        step: Step<Arguments, Made>,
    ) -> Self {
        let mut functions = step.functions;
        functions.schema.name = type_name.into();
        if functions.read.is_none() {
            functions.schema.retry = Some(RETRY_WITHOUT_READ);
        }
        let name = functions.schema.name.clone();
        self.steps.insert(name, functions);
        self
    }

    /// Sets the maximum number of concurrent calls. The default is 16.
    pub fn capacity(mut self, calls: u32) -> Self {
        self.hello.capacity = calls;
        self
    }

    /// Adds a label that templates can select with `placement`.
    pub fn label(mut self, name: impl Into<String>, value: impl Into<String>) -> Self {
        self.hello.labels.push(proto::Label {
            name: name.into(),
            value: value.into(),
        });
        self
    }

    /// Starts the worker, and returns once the cluster has registered its types. The worker then
    /// runs in the background and reconnects to another member if its connection fails.
    ///
    /// # Errors
    ///
    /// Returns an error if no member responds, or if the cluster rejects the worker or any of its
    /// types.
    pub async fn serve(mut self, client: &Client) -> Result<Serving, Error> {
        let schemas = self.steps.values().map(|step| step.schema.clone());
        self.hello.types = schemas.collect();
        let (is_leaving, leaving) = watch::channel(false);
        let (is_registered, mut registered) = watch::channel(false);
        let session = Session::new(client.clone(), self.hello, self.steps, leaving);
        let mut serving = Serving {
            is_leaving,
            running: tokio::spawn(session.run(is_registered)),
        };
        if registered
            .wait_for(|is_registered| *is_registered)
            .await
            .is_ok()
        {
            Ok(serving)
        } else {
            Err(serving.refused().await)
        }
    }
}

/// Handle to a running worker. Dropping the handle without calling [`Serving::leave`] aborts the
/// worker as if it had crashed.
#[derive(Debug)]
#[must_use = "dropping this handle stops the worker"]
pub struct Serving {
    is_leaving: watch::Sender<bool>,
    running: JoinHandle<Result<(), Error>>,
}

impl Serving {
    /// Shuts down gracefully: stops accepting calls and waits for running calls to finish.
    pub async fn leave(mut self) {
        self.is_leaving.send_replace(true);
        // Wait for the worker's task to end. An error only means that the worker had already
        // stopped because the cluster rejected it.
        let _ = (&mut self.running).await;
    }

    /// Waits until the cluster rejects the worker, for example because its token was revoked, and
    /// returns the error.
    pub async fn refused(&mut self) -> Error {
        match (&mut self.running).await {
            Ok(Err(error)) => error,
            // The worker's task ended without a rejection from the cluster, or panicked. Neither is
            // expected, so fall back to a generic error.
            Ok(Ok(())) | Err(_) => Error::Unavailable(Vec::new()),
        }
    }
}

impl Drop for Serving {
    fn drop(&mut self) {
        self.running.abort();
    }
}
