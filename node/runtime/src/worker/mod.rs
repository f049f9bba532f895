//! Support for workers: external processes that implement their own resource types.
//!
//! A member runs an engine on behalf of each connected worker. The engine registers, renews the
//! lease, prepares requests and reports results. The worker only receives calls and responds to
//! them.

use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex, PoisonError},
    time::Duration,
};

use anneal_proto::worker::v1::{
    self as proto, FromWorker, ToWorker, from_worker,
    to_worker::Message,
    workers_server::{Workers, WorkersServer},
};
use anneal_provider_core::{Registry, TypeSchema};
use anneal_statemachine::{StateMachine, row::LeaseState};
use anneal_store::replica::Replica;
use anneal_worker::{
    provider::{WorkerCalls, WorkerProvider},
    scope::WorkerScope,
    types,
};
use async_trait::async_trait;
use tokio::{sync::mpsc, task::AbortHandle, time::timeout};
use tokio_stream::{StreamExt, wrappers::ReceiverStream};
use tonic::{Extensions, Request, Response, Status, Streaming, service::RoutesBuilder};

use crate::{
    engine::{Context, Part, start_engine},
    host::Host,
    lease::{
        Engine, EngineProfile,
        connector::{ClusterConnector, CurrentHub},
        service::WORKER_ID_SHIFT,
    },
};

/// Maximum number of messages queued for one worker.
const MAX_QUEUED_MESSAGES: usize = 1_024;
/// Time that a worker has to send `Hello` after connecting.
const HELLO_TIMEOUT: Duration = Duration::from_secs(10);
/// Timeout for committing a worker's type declarations. The caller retries after a timeout.
const DECLARE_TIMEOUT: Duration = Duration::from_secs(8);
/// Limit on the number of workers connected to one member.
const MAX_WORKERS: u64 = 1 << 12;
/// Limit on the workers of one namespace on one member, so that other namespaces can still connect.
const MAX_WORKERS_PER_NAMESPACE: usize = 1 << 8;
/// Upper limit on the number of concurrent calls that a worker can offer to handle.
const MAX_CAPACITY: u32 = 10_000;
/// When a worker shuts down, how long to wait for its remaining results to reach the leader. If a
/// result does not arrive, its instance is probed later.
const FINAL_REPORT_TIMEOUT: Duration = Duration::from_secs(10);
/// When a worker disconnects, how long to wait until its unsent calls are declined. That takes two
/// log entries, and delays the recovery of the calls that were sent.
const DECLINE_TIMEOUT: Duration = Duration::from_secs(3);

/// Maximum size of a message from a worker.
///
/// Deliberately larger than a log entry, so that a result that is too large to store can still be
/// received and turned into a failure. Rejecting the message would break the stream, and the worker
/// would just resend the result.
const MAX_MESSAGE_BYTES: usize = 64 << 20;

type Session = Arc<Engine>;

/// Returns the stacks that the caller of a request may serve, given the namespace in its `Hello`.
pub type Authorize = fn(&Extensions, &str) -> Result<WorkerScope, Status>;

/// A worker's validated `Hello`.
struct Introduction {
    hello: proto::Hello,
    scope: WorkerScope,
    /// The worker's types, under the names that the cluster stores.
    declared: Vec<proto::Type>,
}

/// The gRPC service that workers connect to.
#[derive(Clone)]
pub(crate) struct WorkerService {
    context: Context,
    hub: CurrentHub,
    authorize: Authorize,
    sessions: Arc<Mutex<BTreeMap<u64, (Session, WorkerScope)>>>,
}

/// Adds the worker service to `routes`.
pub fn mount(
    context: &Context,
    routes: &mut RoutesBuilder,
    hub: CurrentHub,
    authorize: Authorize,
) -> Arc<dyn Part> {
    let service = WorkerService {
        context: context.clone(),
        hub,
        authorize,
        sessions: Arc::default(),
    };
    let server = WorkersServer::new(service.clone());
    routes.add_service(server.max_decoding_message_size(MAX_MESSAGE_BYTES));
    Arc::new(service)
}

impl WorkerService {
    fn sessions(&self) -> std::sync::MutexGuard<'_, BTreeMap<u64, (Session, WorkerScope)>> {
        self.sessions.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn all(&self) -> Vec<Session> {
        self.sessions()
            .values()
            .map(|(engine, _)| Arc::clone(engine))
            .collect()
    }

    /// Creates an engine for a worker, using the lowest free worker number.
    fn allocate_engine(&self, worker: &Introduction) -> Result<(u64, Session), Status> {
        let Introduction {
            hello,
            scope,
            declared,
        } = worker;
        let mut sessions = self.sessions();
        let siblings = sessions
            .values()
            .filter(|(_, other)| other == scope)
            .count();
        let has_room = scope.limit().is_none() || siblings < MAX_WORKERS_PER_NAMESPACE;
        let free = (1..MAX_WORKERS).find(|number| !sessions.contains_key(number));
        let number = free.filter(|_| has_room).ok_or_else(|| {
            Status::resource_exhausted(
                "this member has reached its worker limit; connect to another member",
            )
        })?;
        let label = |label: &proto::Label| (label.name.clone(), label.value.clone());
        let engine = Arc::new(Engine::new(EngineProfile {
            member: number << WORKER_ID_SHIFT | self.context.replica.member_id(),
            address: String::new(),
            capacity: hello.capacity.clamp(1, MAX_CAPACITY),
            offers: declared.iter().map(|known| known.name.clone()).collect(),
            labels: hello.labels.iter().map(label).collect(),
            types: types::encode_types(declared),
        }));
        sessions.insert(number, (Arc::clone(&engine), scope.clone()));
        Ok((number, engine))
    }
}

#[tonic::async_trait]
impl Workers for WorkerService {
    type ServeStream = ReceiverStream<Result<ToWorker, Status>>;

    async fn serve(
        &self,
        request: Request<Streaming<FromWorker>>,
    ) -> Result<Response<Self::ServeStream>, Status> {
        if *self.context.draining.borrow() {
            return Err(Status::unavailable("this member is shutting down"));
        }
        let (_, extensions, mut inbound) = request.into_parts();
        let hello = receive_hello(&mut inbound).await?;
        let scope = (self.authorize)(&extensions, &hello.namespace)?;
        let schemas = types::schemas(&hello, &self.context.providers);
        let schemas = schemas.map_err(Status::invalid_argument)?;
        let stored = self
            .context
            .replica
            .read(|state| Arc::clone(state.declared_types()));
        let declared = scope
            .declarations(&hello, &stored)
            .map_err(Status::invalid_argument)?;
        if hello.only_declares {
            return self.declare(&declared).await;
        }
        let worker = Introduction {
            hello,
            scope,
            declared,
        };
        let (number, engine) = self.allocate_engine(&worker)?;
        let (outbound, out) = mpsc::channel(MAX_QUEUED_MESSAGES);
        let (messages, unsent) = mpsc::channel(MAX_QUEUED_MESSAGES);
        let calls = Arc::new(WorkerCalls::new(messages.clone(), &worker.hello));
        let connection = WorkerConnection {
            service: self.clone(),
            number,
            engine: Arc::clone(&engine),
            calls: Arc::clone(&calls),
            running: self.start(&worker, schemas, &engine, &calls)?,
        };
        tokio::spawn(forward_messages(unsent, outbound));
        tokio::spawn(connection.run_stream(inbound, messages));
        Ok(Response::new(ReceiverStream::new(out)))
    }
}

impl WorkerService {
    async fn declare(
        &self,
        types: &[proto::Type],
    ) -> Result<Response<<Self as Workers>::ServeStream>, Status> {
        let (hub, host) = (self.hub.clone(), self.context.host.clone());
        let replica = self.context.replica.clone();
        let id = replica.addressee().cluster_id.clone();
        let declared = ClusterConnector::new(replica, hub, host, 0);
        timeout(
            DECLARE_TIMEOUT,
            declared.declare(types::encode_types(types)),
        )
        .await
        .map_err(|_| Status::unavailable("no leader is known"))??;
        let (outbound, out) = mpsc::channel(1);
        let welcome = ToWorker {
            message: Some(Message::Welcome(proto::Welcome {
                cluster_id: id,
                engine: 0,
                honours_retry: true,
            })),
        };
        // This cannot fail, because the channel was just created and is empty.
        let _ = outbound.try_send(Ok(welcome));
        Ok(Response::new(ReceiverStream::new(out)))
    }

    fn start(
        &self,
        Introduction { hello, scope, .. }: &Introduction,
        schemas: Vec<TypeSchema>,
        engine: &Session,
        calls: &Arc<WorkerCalls>,
    ) -> Result<Vec<AbortHandle>, Status> {
        let reads = hello.types.iter().filter(|known| known.reads);
        let types = WorkerProvider::connected(
            schemas,
            reads.map(|known| known.name.clone()).collect(),
            Arc::clone(calls),
            scope,
        );
        let mut registry = Registry::empty();
        let added = registry.add(Arc::new(types));
        added.map_err(|duplicate| Status::invalid_argument(duplicate.to_string()))?;
        let host = Host::for_worker(&hello.name);
        let started = start_engine(
            &self.context,
            engine,
            self.hub.clone(),
            host,
            Arc::new(registry),
        );
        started.map_err(|error| Status::unavailable(error.to_string()))
    }
}

/// Waits for the worker's `Hello` message, which contains its name and types.
async fn receive_hello(inbound: &mut Streaming<FromWorker>) -> Result<proto::Hello, Status> {
    let first = timeout(HELLO_TIMEOUT, inbound.next()).await;
    let first = first.map_err(|_| {
        Status::deadline_exceeded("timed out waiting for the worker's Hello message")
    })?;
    match first.transpose()?.and_then(|first| first.message) {
        Some(from_worker::Message::Hello(hello)) => Ok(hello),
        _ => Err(Status::invalid_argument(
            "a worker's first message must be Hello, with its name and types",
        )),
    }
}

async fn forward_messages(
    mut unsent: mpsc::Receiver<ToWorker>,
    outbound: mpsc::Sender<Result<ToWorker, Status>>,
) {
    while let Some(message) = unsent.recv().await {
        if outbound.send(Ok(message)).await.is_err() {
            return;
        }
    }
}

/// A connected worker. Dropping the connection stops the worker's engine.
struct WorkerConnection {
    service: WorkerService,
    number: u64,
    engine: Session,
    calls: Arc<WorkerCalls>,
    running: Vec<AbortHandle>,
}

impl WorkerConnection {
    async fn run_stream(
        self,
        mut inbound: Streaming<FromWorker>,
        messages: mpsc::Sender<ToWorker>,
    ) {
        let mut incarnation = self.engine.incarnation();
        // Force an initial check, because the engine may already be registered.
        incarnation.mark_changed();
        let mut lease = self.engine.lease_end();
        let stop = self.service.context.stop.clone();
        let mut welcome_sent = false;
        let released = wait_until_released(&self.engine, &self.service.context.replica, 0);
        let drained = wait_until_drained(&self.engine, released, FINAL_REPORT_TIMEOUT);
        let mut drained = std::pin::pin!(drained);
        loop {
            let outgoing = tokio::select! {
                message = inbound.next() => {
                    let Some(Ok(FromWorker { message })) = message else { break };
                    self.calls.on_message();
                    if let Some(message) = message {
                        self.handle_message(message);
                    }
                    continue;
                }
                _ = incarnation.changed(), if !welcome_sent => {
                    if incarnation.borrow_and_update().is_none() {
                        continue;
                    }
                    welcome_sent = true;
                    Message::Welcome(proto::Welcome {
                        cluster_id: self.service.context.replica.addressee().cluster_id.clone(),
                        engine: self.engine.profile.member,
                        honours_retry: true,
                    })
                }
                _ = lease.changed() => {
                    let ends_in = lease.borrow_and_update().remaining();
                    Message::Lease(proto::Lease {
                        ends_in_ms: u64::try_from(ends_in.as_millis()).unwrap_or(u64::MAX),
                    })
                }
                () = &mut drained => return,
                () = stop.cancelled() => return,
            };
            let message = Some(outgoing);
            if messages.send(ToWorker { message }).await.is_err() {
                break;
            }
        }
        self.decline_unsent_calls().await;
    }

    /// Returns the assignments that a disconnected worker has never received, so that other workers
    /// can take them. The calls that were sent may still be running, so only the end of the lease
    /// releases them.
    async fn decline_unsent_calls(&self) {
        let context = &self.service.context;
        let sent = self.calls.disconnect();
        self.engine.drain();
        let released = wait_until_released(&self.engine, &context.replica, sent);
        tokio::select! {
            _ = timeout(DECLINE_TIMEOUT, released) => {}
            () = context.stop.cancelled() => {}
        }
    }

    fn handle_message(&self, message: from_worker::Message) {
        match message {
            from_worker::Message::Answer(answer) => self.calls.on_response(answer),
            from_worker::Message::Progress(progress) => self.calls.on_progress(&progress),
            from_worker::Message::Leaving(_) => self.engine.drain(),
            from_worker::Message::Hello(_) => {}
        }
    }
}

/// Waits until the engine is draining and has finished its calls, then up to `report_timeout` for
/// `released` and for the results to be applied.
async fn wait_until_drained(
    engine: &Engine,
    released: impl Future<Output = ()>,
    report_timeout: Duration,
) {
    let mut draining = engine.draining();
    // `wait_for` fails only if the sender is dropped, and `engine` keeps the sender alive.
    let _ = draining.wait_for(|draining| *draining).await;
    engine.calls_ended().await;
    let reported = async {
        released.await;
        engine.drained().await;
    };
    let _ = timeout(report_timeout, reported).await;
}

/// Waits until the log has at most `kept` assignments for the engine, and admits no more. The leader
/// may assign a step before it learns of the drain, and a step that nobody declines counts as a lost
/// attempt.
async fn wait_until_released(engine: &Engine, replica: &Replica, kept: usize) {
    let is_released = |state: &StateMachine| {
        let incarnation = *engine.incarnation().borrow();
        incarnation.is_none_or(|own| {
            let registered = state.engine(own.member).filter(|found| found.engine == own);
            registered.is_none_or(|found| found.row.lease != LeaseState::Live)
                && state.assignments_of(own).nth(kept).is_none()
        })
    };
    let mut applied = replica.applied();
    while !replica.read(is_released) && applied.changed().await.is_ok() {}
}

impl Drop for WorkerConnection {
    fn drop(&mut self) {
        self.engine.surrender();
        self.calls.fail_all();
        for task in &self.running {
            task.abort();
        }
        self.service.sessions().remove(&self.number);
    }
}

#[async_trait]
impl Part for WorkerService {
    fn drain(&self) {
        self.all().iter().for_each(|engine| engine.drain());
    }

    async fn idle(&self) {
        for engine in self.all() {
            engine.drained().await;
        }
    }

    async fn stop(&self) {
        // Abort the remaining calls. The streams close when the member shuts down.
        self.all().iter().for_each(|engine| engine.surrender());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn departing_worker_waits_for_running_calls_and_pending_assignments() {
        let engine = Engine::new(EngineProfile {
            member: 1,
            address: String::new(),
            capacity: 1,
            offers: Vec::new(),
            labels: Vec::new(),
            types: Vec::new(),
        });
        engine.call_started();
        engine.drain();
        let (release, released) = tokio::sync::oneshot::channel::<()>();
        let released = async { drop(released.await) };
        let drained = wait_until_drained(&engine, released, FINAL_REPORT_TIMEOUT);
        let mut drained = std::pin::pin!(drained);
        let a_moment = Duration::from_millis(50);
        assert!(timeout(a_moment, &mut drained).await.is_err());
        engine.call_ended();
        assert!(timeout(a_moment, &mut drained).await.is_err());
        drop(release);
        drained.await;
    }
}
