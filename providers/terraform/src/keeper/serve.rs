//! What a keeper does with the calls of engines.

use std::collections::HashMap;
use std::convert::Infallible;
use std::fs;
use std::future::Future;
use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::Bytes;
use prost::Message;
use tokio::net::UnixListener;
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::{Mutex, Notify, Semaphore, watch};
use tonic::codegen::http;
use tonic::metadata::MetadataValue;
use tonic::server::NamedService;
use tonic::transport::Server;
use tonic::{Code, Request, Response, Status};

use super::busy::{Busy, connections};
use super::calls::{Calls, Progress, ended};
use super::message::{
    Answer, GONE, IS_ANSWER, KEY, KeyRequest, Order, REALM, StartRequest, StartResponse, State,
};
use super::place::{Place, ShortPath, make_dir};
use super::plugin::{AUTH_FAILURES_MAX, Plugin, PluginGuard, RETIRING_MAX};
use super::process::Process;
use super::start_error::{StartError, StartProblem};
use crate::connection::{MESSAGE_MAX_BYTES, Raw};
use crate::wire::{DiagnosticsResponse, Empty, Severity};

/// Starts the provider if it does not run.
pub(crate) const START: &str = "/anneal.ProviderKeeper/Start";
/// How far a call has come.
pub(crate) const OUTCOME: &str = "/anneal.ProviderKeeper/Outcome";
/// The same, once it has ended.
pub(crate) const AWAIT: &str = "/anneal.ProviderKeeper/Await";
/// An answer need not be kept any more.
pub(crate) const TAKEN: &str = "/anneal.ProviderKeeper/Taken";
/// End, once all that runs has ended.
pub(crate) const END: &str = "/anneal.ProviderKeeper/End";

/// So many calls one engine may have open at a time: more than it makes.
const STREAMS_MAX: u32 = 1_000_000;

/// How often it is asked whether the host directory is still there.
const REMOVED_TICK: Duration = Duration::from_secs(2);

/// What depends on the provider's program and the request alone. Large providers take seconds for each.
const ALWAYS_THE_SAME: [&str; 5] = [
    "/GetSchema",
    "/GetProviderSchema",
    "/GetResourceIdentitySchemas",
    "/PrepareProviderConfig",
    "/ValidateProviderConfig",
];

/// An error that says that the provider is gone; `begun`: it may have got the call.
pub(super) fn gone(message: impl Into<String>, begun: bool) -> Status {
    let mut status = Status::unavailable(message);
    let begun = if begun { "begun" } else { "never" };
    let begun = MetadataValue::from_static(begun);
    status.metadata_mut().insert(GONE, begun);
    status
}

/// Serves engines until nobody has wanted anything for long enough, or it is asked to end. Calls `ready` once it listens.
pub(super) async fn serve(place: &Place, order: Order, ready: impl FnOnce()) -> io::Result<()> {
    let here = ShortPath::to(&place.dir, false)?;
    // Nothing of an earlier keeper listens any more.
    let _ = fs::remove_file(place.socket());
    let _ = fs::remove_dir_all(place.provider());
    make_dir(&place.provider())?;
    let listener = UnixListener::bind(here.path.join("socket"))?;
    let mut terminated = signal(SignalKind::terminate())?;
    let idle = order.idle;
    let keeper = Arc::new(Keeper {
        sockets: ShortPath::to(&place.provider(), true)?,
        calls: Calls::of(place.clone())?,
        order,
        process: Mutex::default(),
        retiring: Arc::new(Semaphore::new(RETIRING_MAX)),
        configured: Mutex::default(),
        remembered: Mutex::default(),
        busy: Busy::default(),
        asked_to_end: Notify::new(),
    });
    ready();

    let incoming = connections(listener, keeper.busy.clone());
    let end = async {
        tokio::select! {
            () = keeper.busy.idle_for(idle) => {}
            () = removed(place) => {}
            _ = terminated.recv() => {}
            () = keeper.asked_to_end.notified() => {}
        }
        // Whoever comes now starts another keeper, which waits until this one has gone.
        let _ = fs::remove_file(place.socket());
    };
    let served = Server::builder()
        .max_concurrent_streams(Some(STREAMS_MAX))
        .add_service(Door::<5>(Arc::clone(&keeper)))
        .add_service(Door::<6>(Arc::clone(&keeper)))
        .add_service(Door::<0>(Arc::clone(&keeper)))
        .serve_with_incoming_shutdown(incoming, end)
        .await;
    // Calls that nobody waits for are carried out to their end.
    keeper.busy.idle().await;
    if let Some(plugin) = keeper.process.lock().await.take() {
        plugin.process.stop().await;
    }
    let _ = fs::remove_dir_all(place.provider());
    served.map_err(io::Error::other)
}

/// Waits until the host directory has been removed: nobody finds the provider any more then.
async fn removed(place: &Place) {
    while place.lock().exists() {
        tokio::time::sleep(REMOVED_TICK).await;
    }
}

/// What a provider was configured with, and what it has answered.
struct Configured {
    path: String,
    request: Bytes,
    answer: Bytes,
}

struct Keeper {
    order: Order,
    /// The directory in which the provider listens.
    sockets: ShortPath,
    /// The process that gets new calls.
    process: Mutex<Option<Arc<Plugin>>>,
    /// Each replaced process holds a permit until its last call has ended.
    retiring: Arc<Semaphore>,
    /// Taken after `process` if both are.
    configured: Mutex<Option<Configured>>,
    /// Answers to [`ALWAYS_THE_SAME`], with their requests, by path.
    remembered: Mutex<HashMap<String, (Bytes, Bytes)>>,
    calls: Calls,
    busy: Busy,
    asked_to_end: Notify,
}

impl Keeper {
    /// The plugin process for the next call. Starts a new one if the last has ended or needs a restart.
    async fn process(&self) -> Result<PluginGuard, StartError> {
        let mut slot = self.process.lock().await;
        let Some(current) = slot.clone().filter(|plugin| plugin.process.runs()) else {
            return Ok(slot.insert(self.start_plugin().await?).guard());
        };
        if current.needs_restart()
            && let Ok(permit) = Arc::clone(&self.retiring).try_acquire_owned()
        {
            match self.start_plugin().await {
                Ok(successor) => {
                    tokio::spawn(current.retire(permit));
                    return Ok(slot.insert(successor).guard());
                }
                // The old process may still work. If not, its own errors reach the caller.
                Err(_) => current.postpone_restart(),
            }
        }
        Ok(current.guard())
    }

    /// Starts a plugin process, and gives it the configuration that its predecessor accepted.
    async fn start_plugin(&self) -> Result<Arc<Plugin>, StartError> {
        let process = Process::start(&self.order, &self.sockets.path).await?;
        if let Some(configured) = &*self.configured.lock().await {
            let request = configured.request.clone();
            let answer = process.call(&configured.path, request).await;
            let wrong = match answer {
                Ok(answer) => error_in(&answer),
                Err(status) => Some(status.message().to_owned()),
            };
            if let Some(wrong) = wrong {
                process.stop().await;
                let name = &self.order.name;
                let message = format!(
                    "provider {name}: it was started again, and does not accept its configuration any more: {wrong}"
                );
                return Err(StartError::new(StartProblem::Configuration, message));
            }
        }
        Ok(Plugin::new(process, self.order.lifetime))
    }

    /// Forwards a call exactly once.
    async fn pass(&self, path: &str, request: Bytes) -> Result<Bytes, Status> {
        let process = self.process().await;
        let process = process.map_err(|error| gone(error.message, false))?;
        Ok(process.call(path, request).await?.bytes)
    }

    /// Forwards a call without side effects. After an authentication failure the call is repeated until
    /// a new process has had it, so that a preview succeeds as soon as the credentials are renewed.
    async fn query(&self, path: &str, request: Bytes) -> Result<Bytes, Status> {
        let mut retries = AUTH_FAILURES_MAX;
        loop {
            let process = self.process().await;
            let process = process.map_err(|error| gone(error.message, false))?;
            let response = process.call(path, request.clone()).await?;
            if !response.is_auth_failure || retries == 0 || !process.plugin.may_restart() {
                return Ok(response.bytes);
            }
            retries -= 1;
        }
    }

    /// Asks the provider once for what it always answers the same to.
    async fn remember(&self, path: &str, request: Bytes) -> Result<Bytes, Status> {
        let mut remembered = self.remembered.lock().await;
        if let Some((_, answer)) = remembered.get(path).filter(|(asked, _)| *asked == request) {
            return Ok(answer.clone());
        }
        let answer = self.pass(path, request.clone()).await?;
        remembered.insert(path.to_owned(), (request, answer.clone()));
        Ok(answer)
    }

    /// Configures the provider, once a process. One that has refused a configuration may be given it again.
    async fn configure(&self, path: &str, request: Bytes) -> Result<Bytes, Status> {
        let process = self.process().await;
        let process = process.map_err(|error| gone(error.message, false))?;
        let mut configured = self.configured.lock().await;
        if let Some(configured) = &*configured {
            return Ok(configured.answer.clone());
        }
        let answer = process.call(path, request.clone()).await?.bytes;
        if error_in(&answer).is_none() {
            *configured = Some(Configured {
                path: path.to_owned(),
                request,
                answer: answer.clone(),
            });
        }
        Ok(answer)
    }

    /// Carries a call out once for its key, to its end, and gives the answer as it is kept.
    async fn once(
        self: &Arc<Self>,
        key: &str,
        realm: &str,
        path: &str,
        request: &Bytes,
    ) -> Result<Bytes, Status> {
        loop {
            let found = self.calls.state(key, true).await?;
            if found.state() == State::Answered {
                return Ok(found.answer);
            }
            let Some(tell) = self.calls.begin(key) else {
                continue;
            };
            let mut progress = tell.subscribe();
            let (keeper, request) = (Arc::clone(self), request.clone());
            let (key, realm, path) = (key.to_owned(), realm.to_owned(), path.to_owned());
            tokio::spawn(async move {
                keeper.carry_out(&key, realm, &path, request, &tell).await;
            });
            if let Progress::Answered(answer) = ended(&mut progress).await {
                return Ok(answer);
            }
        }
    }

    async fn carry_out(
        &self,
        key: &str,
        realm: String,
        path: &str,
        request: Bytes,
        tell: &watch::Sender<Progress>,
    ) {
        let _busy = self.busy.begin();
        let answer = match self.calls.claim(key).await {
            Ok(true) => self.pass(path, request).await,
            Ok(false) => {
                self.calls.leave(key);
                tell.send_replace(Progress::Elsewhere);
                return;
            }
            Err(error) => {
                let message = format!("cannot write down that a change begins: {error}");
                Err(gone(message, false))
            }
        };
        let answer = answer.map_or_else(
            |status| answer_of(&status),
            |response| Answer {
                response: Some(response),
                ..Answer::default()
            },
        );
        let answer = Answer { realm, ..answer };
        self.calls.finish(key, &answer, tell).await;
    }

    async fn start(&self, request: StartRequest) -> Result<StartResponse, Status> {
        let write_key = match &request.write_key {
            none if none.is_empty() => None,
            key => Some(serde_json::from_slice(key).map_err(|error| {
                Status::invalid_argument(format!("the key can't be read: {error}"))
            })?),
        };
        if write_key.is_some() {
            self.calls.seal_with(write_key);
        }
        Ok(match self.process().await {
            Ok(process) => StartResponse {
                version: process.plugin.process.version,
                ..StartResponse::default()
            },
            Err(error) => StartResponse {
                version: 0,
                problem: error.problem.into(),
                message: error.message,
            },
        })
    }

    async fn answer(
        self: Arc<Self>,
        path: &str,
        request: Request<Bytes>,
    ) -> Result<Response<Bytes>, Status> {
        let key = request.metadata().get(KEY).cloned();
        let realm = request.metadata().get_bin(REALM);
        let realm = realm.and_then(|realm| realm.to_bytes().ok());
        let realm = String::from_utf8_lossy(&realm.unwrap_or_default()).into_owned();
        let request = request.into_inner();
        let answer = match path {
            START => encoded(&self.start(read(request)?).await?),
            OUTCOME => encoded(
                &self
                    .calls
                    .state(&read::<KeyRequest>(request)?.key, false)
                    .await?,
            ),
            AWAIT => encoded(
                &self
                    .calls
                    .state(&read::<KeyRequest>(request)?.key, true)
                    .await?,
            ),
            TAKEN => {
                self.calls.taken(&read::<KeyRequest>(request)?.key).await?;
                encoded(&Empty {})
            }
            END => {
                self.asked_to_end.notify_one();
                encoded(&Empty {})
            }
            _ if path.ends_with("/Configure") || path.ends_with("/ConfigureProvider") => {
                self.configure(path, request).await?
            }
            _ if ALWAYS_THE_SAME.iter().any(|method| path.ends_with(method)) => {
                self.remember(path, request).await?
            }
            _ => match key.as_ref().and_then(|key| key.to_str().ok()) {
                Some(key) => {
                    let mut answer = Response::new(self.once(key, &realm, path, &request).await?);
                    let yes = MetadataValue::from_static("yes");
                    answer.metadata_mut().insert(IS_ANSWER, yes);
                    return Ok(answer);
                }
                None => self.query(path, request).await?,
            },
        };
        Ok(Response::new(answer))
    }
}

fn answer_of(status: &Status) -> Answer {
    let said = status.metadata().get(GONE);
    Answer {
        response: None,
        code: Code::into(status.code()),
        message: status.message().to_owned(),
        gone: said.is_some(),
        begun: said.is_some_and(|said| said == "begun"),
        realm: String::new(),
    }
}

/// What a provider finds so wrong with its configuration that it does not work with it.
fn error_in(answer: &Bytes) -> Option<String> {
    let answer = DiagnosticsResponse::decode(answer.clone());
    let diagnostics = match answer {
        Ok(answer) => answer.diagnostics,
        Err(error) => return Some(format!("its answer can't be read: {error}")),
    };
    let mut errors = diagnostics
        .into_iter()
        .filter(|diagnostic| diagnostic.severity() == Severity::Error);
    let error = errors.next()?;
    Some([error.summary, error.detail].join(": "))
}

fn read<M: Message + Default>(request: Bytes) -> Result<M, Status> {
    M::decode(request).map_err(|error| Status::invalid_argument(error.to_string()))
}

fn encoded(answer: &impl Message) -> Bytes {
    answer.encode_to_vec().into()
}

/// A gRPC service of the keeper: the provider's of one version, or with 0 its own.
struct Door<const VERSION: u8>(Arc<Keeper>);

impl<const VERSION: u8> Clone for Door<VERSION> {
    fn clone(&self) -> Self {
        Self(Arc::clone(&self.0))
    }
}

impl NamedService for Door<5> {
    const NAME: &'static str = "tfplugin5.Provider";
}

impl NamedService for Door<6> {
    const NAME: &'static str = "tfplugin6.Provider";
}

impl NamedService for Door<0> {
    const NAME: &'static str = "anneal.ProviderKeeper";
}

type Answering =
    Pin<Box<dyn Future<Output = Result<http::Response<tonic::body::Body>, Infallible>> + Send>>;

impl<const VERSION: u8> tower::Service<http::Request<tonic::body::Body>> for Door<VERSION> {
    type Response = http::Response<tonic::body::Body>;
    type Error = Infallible;
    type Future = Answering;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: http::Request<tonic::body::Body>) -> Answering {
        let keeper = Arc::clone(&self.0);
        Box::pin(async move {
            let path = request.uri().path().to_owned();
            let answer = tower::service_fn(move |request| {
                let (keeper, path) = (Arc::clone(&keeper), path.clone());
                async move { keeper.answer(&path, request).await }
            });
            let mut grpc = tonic::server::Grpc::new(Raw)
                .max_decoding_message_size(MESSAGE_MAX_BYTES)
                .max_encoding_message_size(MESSAGE_MAX_BYTES);
            Ok(grpc.unary(answer, request).await)
        })
    }
}
