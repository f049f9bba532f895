//! Workers: programs that have types of their own, and carry out what is asked for these.
//!
//! This member is the engine of each worker that has called it: it registers, keeps the lease, works out what is asked, and reports.
//! The worker only gets calls and answers them.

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
use anneal_provider::{Registry, TypeSchema};
use anneal_statemachine::{StateMachine, level::Feature};
use anneal_worker::{
    provider::{Calls, WorkerTypes},
    types,
};
use async_trait::async_trait;
use tokio::{sync::mpsc, task::AbortHandle, time::timeout};
use tokio_stream::{StreamExt, wrappers::ReceiverStream};
use tonic::{Request, Response, Status, Streaming, service::RoutesBuilder};

use crate::{
    engine::{Context, Part, start_engine},
    host::Host,
    lease::{
        Engine, Profile,
        reach::{CurrentHub, Reach},
        service::WORKER,
    },
};

/// Messages to one worker that it has yet to read.
const MOST_UNREAD: usize = 1_024;
/// A worker says who it is within this.
const HELLO_WITHIN: Duration = Duration::from_secs(10);
/// Types are known to the cluster within this, or the caller tries again.
const DECLARED_WITHIN: Duration = Duration::from_secs(8);
/// Workers of one member at a time.
const MOST_WORKERS: u64 = 1 << 12;
/// Calls at a time that one worker may ask for.
const MOST_CALLS: u32 = 10_000;
/// Answers that could not be told to the leader within this are found out anew.
const LAST_REPORTS: Duration = Duration::from_secs(10);

/// The largest message that is taken: what is too large for the log is said to be, and a stream that broke would bring it again.
const ANSWER_BYTES: usize = 64 << 20;

type Session = Arc<Engine>;

/// The workers of this member.
#[derive(Clone)]
pub(crate) struct WorkerService {
    context: Context,
    hub: CurrentHub,
    sessions: Arc<Mutex<BTreeMap<u64, Session>>>,
}

/// Adds the service to the port.
pub fn mount(context: &Context, routes: &mut RoutesBuilder, hub: CurrentHub) -> Arc<dyn Part> {
    let service = WorkerService {
        context: context.clone(),
        hub,
        sessions: Arc::default(),
    };
    let server = WorkersServer::new(service.clone());
    routes.add_service(server.max_decoding_message_size(ANSWER_BYTES));
    Arc::new(service)
}

impl WorkerService {
    fn sessions(&self) -> std::sync::MutexGuard<'_, BTreeMap<u64, Session>> {
        self.sessions.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn all(&self) -> Vec<Session> {
        self.sessions().values().cloned().collect()
    }

    /// Not every member of an older cluster knows types that are not built in.
    fn check_level(&self) -> Result<(), Status> {
        let level = self.context.replica.read(StateMachine::feature_level);
        match level < Feature::TypesAreDeclared.since() {
            true => Err(Status::failed_precondition(
                "members of an earlier release know no workers; first raise the cluster's feature level: `anneal cluster upgrade`",
            )),
            false => Ok(()),
        }
    }

    /// An engine for a worker, under the first number that is free.
    fn take_place(&self, hello: &proto::Hello) -> Result<(u64, Session), Status> {
        let mut sessions = self.sessions();
        let free = (1..MOST_WORKERS).find(|number| !sessions.contains_key(number));
        let number = free.ok_or_else(|| {
            Status::resource_exhausted("this member has as many workers as it can: ask another one")
        })?;
        let label = |label: &proto::Label| (label.name.clone(), label.value.clone());
        let engine = Arc::new(Engine::new(Profile {
            member: number << WORKER | self.context.replica.member_id(),
            address: String::new(),
            capacity: hello.capacity.clamp(1, MOST_CALLS),
            offers: hello.types.iter().map(|known| known.name.clone()).collect(),
            labels: hello.labels.iter().map(label).collect(),
            types: types::declared(hello),
        }));
        sessions.insert(number, Arc::clone(&engine));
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
            return Err(Status::unavailable("this member is ending"));
        }
        let mut inbound = request.into_inner();
        let hello = hello(&mut inbound).await?;
        let schemas = types::schemas(&hello, &self.context.providers);
        let schemas = schemas.map_err(Status::invalid_argument)?;
        self.check_level()?;
        if hello.only_declares {
            return self.declare(&hello).await;
        }
        let (number, engine) = self.take_place(&hello)?;
        let (outbound, out) = mpsc::channel(MOST_UNREAD);
        let (messages, unsent) = mpsc::channel(MOST_UNREAD);
        let calls = Arc::new(Calls::new(messages.clone()));
        let place = Place {
            service: self.clone(),
            number,
            engine: Arc::clone(&engine),
            calls: Arc::clone(&calls),
            running: self.start(&hello, schemas, &engine, &calls)?,
        };
        tokio::spawn(pass_on(unsent, outbound));
        tokio::spawn(place.converse(inbound, messages));
        Ok(Response::new(ReceiverStream::new(out)))
    }
}

impl WorkerService {
    async fn declare(
        &self,
        hello: &proto::Hello,
    ) -> Result<Response<<Self as Workers>::ServeStream>, Status> {
        let (hub, host) = (self.hub.clone(), self.context.host.clone());
        let replica = self.context.replica.clone();
        let id = replica.addressee().cluster_id.clone();
        let declared = Reach::new(replica, hub, host, 0);
        timeout(DECLARED_WITHIN, declared.declare(types::declared(hello)))
            .await
            .map_err(|_| Status::unavailable("no leader is known"))??;
        let (outbound, out) = mpsc::channel(1);
        let welcome = ToWorker {
            message: Some(Message::Welcome(proto::Welcome {
                cluster_id: id,
                engine: 0,
            })),
        };
        // There is room for one.
        let _ = outbound.try_send(Ok(welcome));
        Ok(Response::new(ReceiverStream::new(out)))
    }

    fn start(
        &self,
        hello: &proto::Hello,
        schemas: Vec<TypeSchema>,
        engine: &Session,
        calls: &Arc<Calls>,
    ) -> Result<Vec<AbortHandle>, Status> {
        let reads = hello.types.iter().filter(|known| known.reads);
        let types = WorkerTypes::of_worker(
            schemas,
            reads.map(|known| known.name.clone()).collect(),
            Arc::clone(calls),
        );
        let mut registry = Registry::empty();
        let added = registry.add(Arc::new(types));
        added.map_err(|double| Status::invalid_argument(double.to_string()))?;
        let host = Host::of_worker(&hello.name);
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

/// Who speaks, and what it has.
async fn hello(inbound: &mut Streaming<FromWorker>) -> Result<proto::Hello, Status> {
    let first = timeout(HELLO_WITHIN, inbound.next()).await;
    let first = first.map_err(|_| Status::deadline_exceeded("the worker did not say who it is"))?;
    match first.transpose()?.and_then(|first| first.message) {
        Some(from_worker::Message::Hello(hello)) => Ok(hello),
        _ => Err(Status::invalid_argument(
            "a worker says first who it is, and which types it has",
        )),
    }
}

async fn pass_on(
    mut unsent: mpsc::Receiver<Message>,
    outbound: mpsc::Sender<Result<ToWorker, Status>>,
) {
    while let Some(message) = unsent.recv().await {
        let message = ToWorker {
            message: Some(message),
        };
        if outbound.send(Ok(message)).await.is_err() {
            return;
        }
    }
}

/// A worker that is served. Its engine goes with it.
struct Place {
    service: WorkerService,
    number: u64,
    engine: Session,
    calls: Arc<Calls>,
    running: Vec<AbortHandle>,
}

impl Place {
    async fn converse(self, mut inbound: Streaming<FromWorker>, messages: mpsc::Sender<Message>) {
        let mut incarnation = self.engine.incarnation();
        // It may be registered already.
        incarnation.mark_changed();
        let mut lease = self.engine.lease_end();
        let stop = self.service.context.stop.clone();
        let mut is_welcome = false;
        let mut leaves = std::pin::pin!(has_left(&self.engine, LAST_REPORTS));
        loop {
            let said = tokio::select! {
                message = inbound.next() => match message {
                    Some(Ok(FromWorker { message: Some(message) })) => {
                        self.hear(message);
                        continue;
                    }
                    Some(Ok(_)) => continue,
                    Some(Err(_)) | None => return,
                },
                _ = incarnation.changed(), if !is_welcome => {
                    if incarnation.borrow_and_update().is_none() {
                        continue;
                    }
                    is_welcome = true;
                    Message::Welcome(proto::Welcome {
                        cluster_id: self.service.context.replica.addressee().cluster_id.clone(),
                        engine: self.engine.profile.member,
                    })
                }
                _ = lease.changed() => {
                    let ends_in = lease.borrow_and_update().remaining();
                    Message::Lease(proto::Lease {
                        ends_in_ms: u64::try_from(ends_in.as_millis()).unwrap_or(u64::MAX),
                    })
                }
                () = &mut leaves => return,
                () = stop.cancelled() => return,
            };
            if messages.send(said).await.is_err() {
                return;
            }
        }
    }

    fn hear(&self, message: from_worker::Message) {
        match message {
            from_worker::Message::Answer(answer) => self.calls.answered(answer),
            from_worker::Message::Progress(progress) => self.calls.progressed(&progress),
            from_worker::Message::Leaving(_) => self.engine.drain(),
            from_worker::Message::Hello(_) => {}
        }
    }
}

/// Waits until an engine wants nothing new, and has finished what it had.
async fn has_left(engine: &Engine, last_reports: Duration) {
    let mut draining = engine.draining();
    // Its sender is in the engine.
    let _ = draining.wait_for(|draining| *draining).await;
    engine.calls_ended().await;
    let _ = timeout(last_reports, engine.drained()).await;
}

impl Drop for Place {
    fn drop(&mut self) {
        self.engine.surrender();
        self.calls.end();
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
        // What still runs is given up. The streams end with the member.
        self.all().iter().for_each(|engine| engine.surrender());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn who_leaves_finishes_what_it_has_however_long_that_takes() {
        let engine = Engine::new(Profile {
            member: 1,
            address: String::new(),
            capacity: 1,
            offers: Vec::new(),
            labels: Vec::new(),
            types: Vec::new(),
        });
        engine.call_began();
        engine.drain();
        let mut leaves = std::pin::pin!(has_left(&engine, Duration::ZERO));
        let a_moment = Duration::from_millis(50);
        assert!(timeout(a_moment, &mut leaves).await.is_err());
        engine.call_ended();
        leaves.await;
    }
}
