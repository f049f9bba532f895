//! Keeps the values of a run in the memory of the voters, so that the run survives the loss of a
//! member although the values never reach a disk.
//!
//! The values of a run form a single register, which any member can update with Paxos
//! ([`proposer`]). Two members that evaluate at the same time thus agree on every value, for
//! example when a frozen member returns after another has taken its place.
//!
//! Paxos needs acceptors that never forget. The acceptors are therefore processes, not members, and
//! each register lists its own ([`group`]). A restart, a new voter and a graceful stop all change
//! that list, and the change also copies the values. If a majority of the listed processes end
//! before the list has changed, the register is lost: the remaining copies may lack a value that
//! was already used.
//!
//! This module knows nothing about the meaning of the values, and never logs them.

mod acceptor;
mod group;
mod network;
mod proposer;
#[cfg(test)]
mod tests;

use std::sync::{Arc, mpsc};

use anneal_store::replica::Replica;
use bytes::Bytes;
use tokio::runtime::Handle;
use tonic::service::RoutesBuilder;

use self::acceptor::Acceptor;
pub(super) use self::acceptor::HeldRun;
use self::network::Peers;
pub use self::proposer::MemoryError;
use self::proposer::Proposer;

/// This member's access to the memory that the voters share. Cheap to clone.
///
/// The public methods block, and must not be called from an async task.
#[derive(Clone)]
pub struct SharedMemory {
    replica: Replica,
    runtime: Handle,
    acceptor: Arc<Acceptor>,
    proposer: Arc<Proposer>,
}

impl SharedMemory {
    /// # Panics
    ///
    /// Panics if called outside a Tokio runtime.
    pub fn new(replica: &Replica) -> Self {
        let acceptor = Arc::new(Acceptor::new(
            replica.member_id(),
            replica.roster().process(),
        ));
        let proposer = Proposer::new(Arc::clone(&acceptor), Arc::new(Peers(replica.clone())));
        Self {
            replica: replica.clone(),
            runtime: Handle::current(),
            acceptor,
            proposer: Arc::new(proposer),
        }
    }

    /// Starts sharing the values of `run`, which belongs to the given namespace and stack, and sets
    /// the value `name`. Returns once a majority of the voters hold the value.
    ///
    /// A run that has already begun keeps its other values. A lost run begins again.
    pub fn begin(
        &self,
        run: &str,
        (namespace, stack): (&str, &str),
        name: &str,
        value: Bytes,
    ) -> Result<(), MemoryError> {
        let [run, namespace, stack, name] = [run, namespace, stack, name].map(str::to_owned);
        self.block_on(|it| async move { it.begin(&run, (&namespace, &stack), &name, value).await })
    }

    /// Returns the value `name` of `run`, or `None` if the run has no such value yet.
    pub fn get(&self, run: &str, name: &str) -> Result<Option<Bytes>, MemoryError> {
        let [run, name] = [run, name].map(str::to_owned);
        self.block_on(|it| async move { it.get_or_insert(&run, &name, None).await })
    }

    /// Sets the value `name` unless `run` has such a value. Returns the value that counts, once a
    /// majority of the voters hold that value.
    pub fn get_or_insert(&self, run: &str, name: &str, value: Bytes) -> Result<Bytes, MemoryError> {
        let [run, name] = [run, name].map(str::to_owned);
        let chosen =
            self.block_on(|it| async move { it.get_or_insert(&run, &name, Some(value)).await });
        chosen?.ok_or(MemoryError::Lost)
    }

    pub(super) fn add_service(&self, routes: &mut RoutesBuilder) {
        let addressee = self.replica.addressee().clone();
        routes.add_service(network::server(addressee, Arc::clone(&self.acceptor)));
    }

    /// Copies the values of all runs to the voters that have restarted or are new.
    pub(super) async fn spread(&self) {
        self.proposer.spread().await;
    }

    /// Hands all copies over to the other voters, and returns the runs that they can continue.
    pub(super) async fn hand_over(&self) -> Vec<String> {
        self.proposer.hand_over().await
    }

    /// Drops the copies for which `is_needed` returns `false`.
    pub(super) fn retain(&self, is_needed: impl Fn(&mut HeldRun) -> bool) {
        self.acceptor.retain(is_needed);
    }

    /// Returns whether a member responds promptly.
    pub(super) async fn responds(&self, member_id: u64) -> bool {
        self.proposer.probe(member_id).await.is_some()
    }

    /// Unlike `Handle::block_on`, returns an error if the runtime shuts down meanwhile.
    fn block_on<T, F>(&self, operation: impl FnOnce(Arc<Proposer>) -> F) -> Result<T, MemoryError>
    where
        T: Send + 'static,
        F: Future<Output = Result<T, MemoryError>> + Send + 'static,
    {
        let (sender, receiver) = mpsc::channel();
        let operation = operation(Arc::clone(&self.proposer));
        self.runtime.spawn(async move {
            let _ = sender.send(operation.await);
        });
        receiver.recv().unwrap_or(Err(MemoryError::Unavailable))
    }
}
