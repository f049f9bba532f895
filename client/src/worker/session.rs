//! Maintains a worker's stream to a member, and reconnects when the stream breaks.
//!
//! This module is independent of the step implementations.

use std::{
    collections::{BTreeMap, HashMap},
    sync::{Arc, Mutex, PoisonError},
    time::Duration,
};

use anneal_proto::worker::v1::{
    self as proto, FromWorker, from_worker::Message, to_worker, workers_client::WorkersClient,
};
use tokio::{
    sync::{mpsc, watch},
    task::JoinSet,
    time::{Instant, sleep},
};
use tokio_stream::wrappers::UnboundedReceiverStream;
use tonic::Streaming;

use super::{Context, calls::CallExecutor, history, step::StepFunctions};
use crate::{
    Client, Error,
    call::{ResponseTimeout, SideEffect},
    client::MAX_RESPONSE_BYTES,
};

/// Delay before reconnecting.
const RECONNECT_DELAY: Duration = Duration::from_millis(300);

/// Sends messages from this worker to the cluster member, over the currently open gRPC stream.
pub(super) type OutboundSender = mpsc::UnboundedSender<FromWorker>;

/// The state of a worker that persists across reconnects.
pub(super) struct Session {
    client: Client,
    hello: proto::Hello,
    calls: Arc<CallExecutor>,
    leaving: watch::Receiver<bool>,
    /// The tasks that run the worker's calls. The tasks keep running if the connection to the
    /// member breaks.
    running: JoinSet<()>,
}

/// The reason why a worker's gRPC stream to a cluster member ended.
#[derive(Debug, PartialEq, Eq)]
enum StreamEnd {
    /// The worker shut down gracefully.
    Shutdown,
    /// The connection was lost, and the worker must reconnect.
    Disconnected,
}

impl Session {
    pub(super) fn new(
        client: Client,
        hello: proto::Hello,
        steps: BTreeMap<String, StepFunctions>,
        leaving: watch::Receiver<bool>,
    ) -> Self {
        let calls = CallExecutor::new(steps, history::source(client.clone()));
        Self {
            client,
            hello,
            calls: Arc::new(calls),
            leaving,
            running: JoinSet::new(),
        }
    }

    /// Serves calls until the worker shuts down or is rejected. Once the worker has registered, it
    /// keeps reconnecting while the cluster is unavailable. Before that, an unavailable cluster is
    /// an error.
    pub(super) async fn run(mut self, is_registered: watch::Sender<bool>) -> Result<(), Error> {
        loop {
            match self.open().await {
                Ok((outbound, inbound)) => {
                    if self.serve_stream(outbound, inbound, &is_registered).await
                        == StreamEnd::Shutdown
                    {
                        break;
                    }
                    self.client.caller.clear_preferred_endpoint();
                }
                Err(Error::Unavailable(attempts)) if *is_registered.borrow() => {
                    tracing::debug!(?attempts, "no member is available for this worker");
                    if *self.leaving.borrow() {
                        break;
                    }
                }
                Err(error) => return Err(error),
            }
            sleep(RECONNECT_DELAY).await;
        }
        while self.running.join_next().await.is_some() {}
        Ok(())
    }

    async fn open(&self) -> Result<(OutboundSender, Streaming<proto::ToWorker>), Error> {
        let open = |connection| {
            let (outbound, receiver) = mpsc::unbounded_channel();
            let hello = Message::Hello(self.hello.clone());
            async move {
                // This send cannot fail, because `receiver` is still alive.
                let _ = outbound.send(FromWorker {
                    message: Some(hello),
                });
                let mut workers =
                    WorkersClient::new(connection).max_decoding_message_size(MAX_RESPONSE_BYTES);
                let inbound = workers
                    .serve(UnboundedReceiverStream::new(receiver))
                    .await?;
                Ok((outbound, inbound.into_inner()))
            }
        };
        let caller = &self.client.caller;
        caller
            .call(ResponseTimeout::Unbounded, SideEffect::None, open)
            .await
    }

    async fn serve_stream(
        &mut self,
        outbound: OutboundSender,
        mut inbound: Streaming<proto::ToWorker>,
        is_registered: &watch::Sender<bool>,
    ) -> StreamEnd {
        let in_flight = InFlightCalls::default();
        let mut leaving = self.leaving.clone();
        let mut is_leaving = false;
        loop {
            tokio::select! {
                message = inbound.message() => match message {
                    Ok(Some(message)) => self.handle_message(message, &outbound, &in_flight, is_registered),
                    Ok(None) if is_leaving => return StreamEnd::Shutdown,
                    Ok(None) => return StreamEnd::Disconnected,
                    Err(status) => {
                        tracing::debug!(%status, "lost the connection to the member");
                        return StreamEnd::Disconnected;
                    }
                },
                // Notify the member when a shutdown is requested. `wait_for` fails if the `Serving`
                // handle was dropped, which is treated as a shutdown request too.
                _ = leaving.wait_for(|is_leaving| *is_leaving), if !is_leaving => {
                    is_leaving = true;
                    let leaving = Message::Leaving(proto::Leaving {});
                    let _ = outbound.send(FromWorker { message: Some(leaving) });
                }
            }
        }
    }

    fn handle_message(
        &mut self,
        message: proto::ToWorker,
        outbound: &OutboundSender,
        in_flight: &InFlightCalls,
        is_registered: &watch::Sender<bool>,
    ) {
        match message.message {
            Some(to_worker::Message::Welcome(_)) => {
                is_registered.send_replace(true);
            }
            Some(to_worker::Message::Lease(lease)) => {
                let ends_in = Duration::from_millis(lease.ends_in_ms);
                self.calls.renew_lease(Instant::now() + ends_in);
            }
            Some(to_worker::Message::Cancel(cancel)) => in_flight.cancel(cancel.call),
            Some(to_worker::Message::Call(call)) => {
                while self.running.try_join_next().is_some() {}
                let (id, outbound) = (call.id, outbound.clone());
                let (ctx, answer) = Arc::clone(&self.calls).start(call, outbound.clone());
                in_flight.insert(id, ctx);
                let in_flight = in_flight.clone();
                self.running.spawn(async move {
                    let answer = proto::Answer {
                        call: id,
                        answer: Some(answer.await),
                    };
                    in_flight.remove(id);
                    // Sending fails if the connection to the member was lost. That is harmless,
                    // because the cluster later asks for the call's result again.
                    let _ = outbound.send(FromWorker {
                        message: Some(Message::Answer(answer)),
                    });
                });
            }
            // An empty message is a ping.
            None => {
                let _ = outbound.send(FromWorker::default());
            }
        }
    }
}

/// The calls received on a stream that are still awaiting a response, keyed by call id.
#[derive(Clone, Default)]
struct InFlightCalls(Arc<Mutex<HashMap<u64, Context>>>);

impl InFlightCalls {
    fn lock(&self) -> std::sync::MutexGuard<'_, HashMap<u64, Context>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn insert(&self, call: u64, ctx: Context) {
        self.lock().insert(call, ctx);
    }

    fn remove(&self, call: u64) {
        self.lock().remove(&call);
    }

    fn cancel(&self, call: u64) {
        if let Some(ctx) = self.lock().get(&call) {
            ctx.cancel();
        }
    }
}
