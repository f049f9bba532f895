//! The member's single port, which serves peers, engines, gRPC clients and Heat clients.

use std::{sync::Arc, time::Duration};

use anneal_api::access::caller::{AuthPolicy, Authenticator};
use anneal_oidc::Verifier;
use anneal_proto::v1::sign_on_server::SignOnServer;
use anneal_store::{network::Tls, replica::PeerService};
use tokio::{net::TcpListener, runtime::Handle, task::JoinHandle};
use tokio_util::sync::CancellationToken;
use tonic::{service::RoutesBuilder, transport::Server};
use tonic_health::ServingStatus;

use super::{
    Config, Context, MemberError, accept::accept, admission::AdmissionService,
    auth_layer::AuthLayer, browser::BrowserAuth, connections::Connections, discovery, health,
    port::PortLayer, recheck, reflection, sign_on::SignOn, waiting::WaitingMember, web,
};

/// Interval between HTTP/2 pings on a silent connection. Without pings, a vanished client would
/// hold its calls and their resources until the member stops. TCP keepalive uses the same interval
/// and covers the time before HTTP/2 is established.
///
/// With `KEEPALIVE_TIMEOUT`, this leaves the plan of a vanished client 3 s to end within 15 s.
const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(2);
/// Time to wait for a ping acknowledgement. Chosen to exceed scheduling delays on a heavily loaded
/// machine.
const KEEPALIVE_TIMEOUT: Duration = Duration::from_secs(10);

/// A bound socket that is not serving yet.
pub(super) struct Listener {
    /// The configured `HOST:PORT`, with port 0 replaced by the assigned port.
    pub(super) address: String,
    socket: std::net::TcpListener,
    tls: Option<Tls>,
}

impl Listener {
    /// Binds the configured address, or returns `None` if no address is configured.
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
            socket: socket.into_std().map_err(failed)?,
            tls,
        }))
    }

    /// Answers as a member without a cluster, and returns only after a failure. Dropping the future
    /// closes the accepted connections, but keeps the port bound.
    pub(super) async fn serve_waiting(&self, member: WaitingMember) -> MemberError {
        let socket = match self.socket.try_clone().and_then(TcpListener::from_std) {
            Ok(socket) => socket,
            Err(source) => {
                let address = self.address.clone();
                return MemberError::Listen { address, source };
            }
        };
        let connections = Connections::from_file_limit();
        let routes = member.router(connections.clone());
        let close_all = CancellationToken::new();
        let _closes_on_drop = close_all.clone().drop_guard();
        let tls = self.tls.clone();
        let incoming = accept(socket, tls, KEEPALIVE_INTERVAL, connections, close_all);
        let serving = server()
            .add_routes(routes.into())
            .serve_with_incoming(incoming);
        MemberError::Part(match serving.await {
            Ok(()) => "the listener stopped unexpectedly".into(),
            Err(error) => format!("the listener failed: {error}"),
        })
    }

    /// Serves the peer, health and reflection services together with `routes`.
    ///
    /// The returned task ends after the member has stopped and the last call has finished.
    /// Cancelling the returned token closes all remaining connections.
    pub(super) async fn serve(
        self,
        context: &Context,
        mut routes: RoutesBuilder,
    ) -> Result<(JoinHandle<()>, CancellationToken), MemberError> {
        let replica = &context.replica;
        let (reporter, health_service) = tonic_health::server::health_reporter();
        // The reporter defaults to `SERVING`, which would be wrong until the first readiness check.
        reporter
            .set_service_status("", ServingStatus::NotServing)
            .await;
        reflection::add_services(&mut routes);
        routes
            .add_service(health_service)
            .add_service(PeerService::server(
                replica.addressee().clone(),
                replica.clone(),
            ))
            .add_service(AdmissionService::server(replica.clone()));
        let config = &context.config;
        let policy = AuthPolicy {
            trust_local_users: config.open_loopback,
            trust_everyone: config.insecure && self.tls.is_none(),
            trust_any_certificate: config.any_certificate,
        };
        let verifier = config.oidc.as_ref().map(Verifier::start).map(Arc::new);
        let sign_on = SignOn(verifier.clone());
        routes.add_service(SignOnServer::new(sign_on.clone()));
        let connections = Connections::from_file_limit();
        let auth = AuthLayer {
            connections: connections.clone(),
            authenticator: Authenticator::new(replica.clone(), self.tls.clone(), policy, verifier),
            address: context.address.as_str().into(),
            roster: replica.roster().clone(),
            identities: config.identities.clone(),
            sign_on,
        };
        let revalidation = tokio::spawn(recheck::run(
            auth.clone(),
            self.tls.clone(),
            context.stop.clone(),
        ));
        replica.supervise_finite("the credential revalidation task", revalidation);
        let browsers = BrowserAuth::new(auth.clone(), context.sessions.clone());
        let stop = context.stop.clone();
        let close_all = CancellationToken::new();
        let control = replica.control_runtime();
        let socket = {
            let _control = control.enter();
            TcpListener::from_std(self.socket)?
        };
        let incoming = accept(
            socket,
            self.tls,
            KEEPALIVE_INTERVAL,
            connections,
            close_all.clone(),
        );
        let serving = server()
            .layer(PortLayer {
                auth,
                cluster_id: replica.addressee().cluster_id.clone(),
                level: replica.level().clone(),
                monitors: web::router(context),
                discovery: discovery::router(replica.clone()),
                browsers,
                work: Handle::current(),
            })
            .add_routes(routes.routes())
            .serve_with_incoming_shutdown(incoming, stop.cancelled_owned());
        let health = control.spawn(health::report(context.clone(), reporter));
        replica.supervise_finite("the health reporting task", health);
        let serving = tokio::spawn(supervise_server(context.clone(), control.spawn(serving)));
        Ok((serving, close_all))
    }
}

fn server() -> Server {
    Server::builder()
        .accept_http1(true)
        .http2_adaptive_window(Some(true))
        .http2_keepalive_interval(Some(KEEPALIVE_INTERVAL))
        .http2_keepalive_timeout(Some(KEEPALIVE_TIMEOUT))
}

/// Waits for the server task, and fails the member if the server exits unexpectedly.
async fn supervise_server(
    context: Context,
    serving: JoinHandle<Result<(), tonic::transport::Error>>,
) {
    match serving.await {
        Ok(Ok(())) if context.stop.is_cancelled() => {}
        Ok(Ok(())) => context.replica.fail("the listener stopped unexpectedly"),
        Ok(Err(error)) => {
            let error = std::error::Error::source(&error)
                .map_or(error.to_string(), |source| format!("{error}: {source}"));
            context
                .replica
                .fail(format_args!("the listener failed: {error}"));
        }
        Err(error) if error.is_panic() => {
            context
                .replica
                .fail(format_args!("the listener panicked: {error}"));
        }
        Err(_) => {}
    }
}
