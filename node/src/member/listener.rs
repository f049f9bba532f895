//! The one port: peers, engines and clients, Heat's among them.

use std::time::Duration;

use anneal_api::access::caller::{Callers, Open};
use anneal_store::{network::Tls, replica::PeerService};
use tokio::{net::TcpListener, task::JoinHandle};
use tokio_util::sync::CancellationToken;
use tonic::{service::RoutesBuilder, transport::Server};
use tonic_health::ServingStatus;

use super::{
    Config, Context, MemberError, accept::accept, admission::AdmissionService, browser::Browsers,
    connections::Connections, door::Door, health, port::Serving, recheck, web,
};

/// Whoever called and is silent is asked for a sign of life this often: a client that vanished without a word would keep
/// its calls and what they hold for as long as the member runs. Before that, TCP asks.
const KEEP_ALIVE: Duration = Duration::from_secs(5);
/// And given up after this: longer than a busy machine keeps a process waiting.
const ALIVE_WITHIN: Duration = Duration::from_secs(10);

/// A port that is taken and not yet served.
pub(super) struct Listener {
    /// HOST:PORT, as it was asked for; with the real port if any was.
    pub(super) address: String,
    socket: TcpListener,
    tls: Option<Tls>,
}

impl Listener {
    /// Takes the configured port; `None` if none is.
    pub(super) async fn bind(
        config: &Config,
        tls: Option<Tls>,
    ) -> Result<Option<Self>, MemberError> {
        let Some(listen) = &config.listen else {
            return Ok(None);
        };
        let failed = |source| MemberError::Listen {
            address: listen.clone(),
            source,
        };
        let socket = TcpListener::bind(listen.as_str()).await.map_err(failed)?;
        let port = socket.local_addr().map_err(failed)?.port();
        let address = match listen.rsplit_once(':') {
            Some((host, "0")) => format!("{host}:{port}"),
            _ => listen.clone(),
        };
        Ok(Some(Self {
            address,
            socket,
            tls,
        }))
    }

    /// Serves peers, health, reflection and what parts have added, until the member stops and the last call has
    /// ended, or is cut by the token.
    pub(super) async fn serve(
        self,
        context: &Context,
        mut routes: RoutesBuilder,
    ) -> Result<(JoinHandle<()>, CancellationToken), MemberError> {
        let replica = &context.replica;
        let (reporter, health_service) = tonic_health::server::health_reporter();
        // It would be reported as serving until it is looked at.
        reporter
            .set_service_status("", ServingStatus::NotServing)
            .await;
        let reflection = || {
            tonic_reflection::server::Builder::configure()
                .register_encoded_file_descriptor_set(anneal_proto::DESCRIPTORS)
                .register_encoded_file_descriptor_set(tonic_health::pb::FILE_DESCRIPTOR_SET)
        };
        let failed = |error| MemberError::Part(format!("reflection: {error}"));
        // Many tools still ask by the name that it had before it was settled.
        let early = reflection().build_v1alpha().map_err(failed)?;
        let reflection = reflection().build_v1().map_err(failed)?;
        routes
            .add_service(health_service)
            .add_service(reflection)
            .add_service(early)
            .add_service(PeerService::server(
                replica.addressee().clone(),
                replica.clone(),
            ))
            .add_service(AdmissionService::server(replica.clone()));
        let config = &context.config;
        let open = Open {
            to_loopback: config.open_loopback,
            to_all: config.insecure && self.tls.is_none(),
            to_any_certificate: config.any_certificate,
        };
        let connections = Connections::as_files_allow();
        let door = Door {
            connections: connections.clone(),
            callers: Callers::new(replica.clone(), self.tls.clone(), open),
            address: context.address.as_str().into(),
            identities: config.identities.clone(),
        };
        let watched_door = tokio::spawn(recheck::keep(
            door.clone(),
            self.tls.clone(),
            context.stop.clone(),
        ));
        replica.oversee_errand("what looks at callers again", watched_door);
        let browsers = Browsers::new(door.clone(), context.sessions.clone());
        let stop = context.stop.clone();
        let cut = CancellationToken::new();
        let incoming = accept(self.socket, self.tls, KEEP_ALIVE, connections, cut.clone());
        let serving = Server::builder()
            .accept_http1(true)
            .layer(Serving {
                door,
                cluster_id: replica.addressee().cluster_id.clone(),
                monitors: web::router(context),
                browsers,
            })
            .http2_adaptive_window(Some(true))
            .http2_keepalive_interval(Some(KEEP_ALIVE))
            .http2_keepalive_timeout(Some(ALIVE_WITHIN))
            .add_routes(routes.routes())
            .serve_with_incoming_shutdown(incoming, stop.cancelled_owned());
        let health = tokio::spawn(health::report(context.clone(), reporter));
        replica.oversee_errand("the health report", health);
        let serving = tokio::spawn(watched(context.clone(), tokio::spawn(serving)));
        Ok((serving, cut))
    }
}

/// Waits until the listener has ended; a member that nobody can call any more ends too.
async fn watched(context: Context, serving: JoinHandle<Result<(), tonic::transport::Error>>) {
    match serving.await {
        Ok(Ok(())) if context.stop.is_cancelled() => {}
        Ok(Ok(())) => context.replica.fail("the listener has ended"),
        Ok(Err(error)) => {
            let error = std::error::Error::source(&error)
                .map_or(error.to_string(), |source| format!("{error}: {source}"));
            context
                .replica
                .fail(format_args!("the listener has ended: {error}"));
        }
        Err(error) if error.is_panic() => {
            context
                .replica
                .fail(format_args!("the listener has panicked: {error}"));
        }
        Err(_) => {}
    }
}
