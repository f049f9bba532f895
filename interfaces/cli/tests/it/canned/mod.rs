//! A fake cluster with canned responses, for comparing the CLI's output with golden files.
//!
//! The stack name selects the scenario:
//!
//! - `web` has converged.
//! - `broken` has failed.
//! - `slow` never converges.
//! - `silent` never converges, and has no events that could race with a timeout.
//! - `bad` does not compile.
//! - `rolled` failed and was rolled back.
//! - `anew` was deleted and then recreated by another user.
//! - `nothing` does not exist.

mod access;
mod messages;
mod services;

use std::net::SocketAddr;
use std::thread;

use anneal_client::v1::access_server::AccessServer;
use anneal_client::v1::cluster_server::ClusterServer;
use anneal_client::v1::events_server::EventsServer;
use anneal_client::v1::resources_server::ResourcesServer;
use anneal_client::v1::signals_server::SignalsServer;
use anneal_client::v1::stacks_server::StacksServer;
use tokio::net::TcpListener;
use tokio::sync::oneshot;
use tokio_stream::wrappers::TcpListenerStream;
use tonic::transport::Server;

use services::Canned;

/// A running fake server that shuts down on drop.
pub(crate) struct CannedCluster {
    address: SocketAddr,
    stop: Option<oneshot::Sender<()>>,
    thread: Option<thread::JoinHandle<()>>,
}

impl CannedCluster {
    /// Starts the server on a free loopback port.
    pub(crate) fn start() -> Self {
        let (stop, stopped) = oneshot::channel();
        let (address_tx, address_rx) = std::sync::mpsc::channel();
        let thread = thread::spawn(move || {
            let runtime = tokio::runtime::Builder::new_current_thread()
                .enable_all()
                .build()
                .expect("a runtime");
            runtime.block_on(async move {
                let listener = TcpListener::bind("127.0.0.1:0").await.expect("a free port");
                address_tx
                    .send(listener.local_addr().expect("an address"))
                    .expect("the caller waits for the address");
                let serve = Server::builder()
                    .add_service(StacksServer::new(Canned))
                    .add_service(ResourcesServer::new(Canned))
                    .add_service(SignalsServer::new(Canned))
                    .add_service(EventsServer::new(Canned))
                    .add_service(AccessServer::new(Canned))
                    .add_service(ClusterServer::new(Canned))
                    .serve_with_incoming(TcpListenerStream::new(listener));
                // A graceful shutdown would wait forever for the infinite watch streams.
                tokio::select! {
                    served = serve => served.expect("the server serves"),
                    _ = stopped => {}
                }
            });
        });
        Self {
            address: address_rx.recv().expect("the server starts"),
            stop: Some(stop),
            thread: Some(thread),
        }
    }

    /// Returns the server's address as `HOST:PORT`.
    pub(crate) fn endpoint(&self) -> String {
        self.address.to_string()
    }
}

impl Drop for CannedCluster {
    fn drop(&mut self) {
        if let Some(stop) = self.stop.take() {
            // The server may already have stopped.
            let _ = stop.send(());
        }
        if let Some(thread) = self.thread.take() {
            let joined = thread.join();
            assert!(joined.is_ok() || thread::panicking(), "the server panicked");
        }
    }
}
