//! Cheaper alternatives to fetching a server's full details from Nova.
//!
//! For each full read, Nova calls Neutron twice to get the security groups. A full read thus costs
//! over ten times as much as the requests in this module. Polling with full reads slows down the
//! operation that the caller is waiting for.
//!
//! **Invariant:** only a full read can show that a server is ready or absent. If a request in this
//! module fails or finds nothing, the caller falls back to a full read.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex};

use http::StatusCode;
use serde_json::Value;

use crate::cloud::batch::{Batch, Batches};
use crate::cloud::exchange::ServiceRequest;
use crate::cloud::listing::Collection;
use crate::cloud::{Cloud, Service};

/// A temporary state of a server, such as building or deleting. `filter` is the query with which
/// `GET /servers` lists the servers in that state.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Transition {
    filter: &'static str,
    /// The Nova API microversion that a non-admin user needs for `filter`. `None` if the base
    /// version suffices.
    version: Option<&'static str>,
}

impl Transition {
    pub(crate) const BUILDING: Self = Self {
        filter: "status=BUILD",
        version: None,
    };
    pub(crate) const DELETING: Self = Self {
        filter: "task_state=deleting",
        version: Some("2.83"),
    };
}

/// How many extra results to request when polling servers with a list request. The response may
/// also include servers of other stacks in the project, so its `limit` must leave room for them.
const MAX_OTHER_SERVERS: usize = 20;

/// Per-session state that lets concurrent calls to [`Cloud::is_in_transition`] share a single
/// listing of the servers that are building or being deleted.
#[derive(Default)]
pub(crate) struct TransitionChecks {
    batches: Batches<bool>,
    /// The filters that Nova has rejected, because of its version or its policy.
    rejected: Mutex<BTreeSet<&'static str>>,
}

impl TransitionChecks {
    fn is_rejected(&self, transition: Transition) -> bool {
        let rejected = self.rejected.lock().expect("lock poisoned");
        rejected.contains(transition.filter)
    }

    fn reject(&self, transition: Transition) {
        let mut rejected = self.rejected.lock().expect("lock poisoned");
        rejected.insert(transition.filter);
    }
}

fn holds_servers(collection: &Collection) -> bool {
    collection.service == Service::Compute && collection.path == "servers"
}

impl Cloud {
    /// Returns whether Nova lists the server `id` as still building or still being deleted, as
    /// selected by `transition`. Returns `false` for objects other than servers. Concurrent calls
    /// share a single list request.
    pub(crate) async fn is_in_transition(
        self: &Arc<Self>,
        collection: &Collection,
        id: &str,
        transition: Transition,
    ) -> bool {
        if !holds_servers(collection) || self.transition_checks.is_rejected(transition) {
            return false;
        }
        let cloud = Arc::clone(self);
        let send = move |batch: Batch<bool>| async move {
            let limit = batch.len() + MAX_OTHER_SERVERS;
            let listed = cloud.list_in_transition(transition, limit).await;
            let listed = listed.unwrap_or_default();
            for (id, sender) in batch {
                // Ignore a send error, which only means that the waiting caller was cancelled.
                let _ = sender.send(listed.contains(&id));
            }
        };
        let batches = &self.transition_checks.batches;
        let listed = batches.join(transition.filter, id, self.after_backoff(), send);
        listed.await.unwrap_or_default()
    }

    /// Lists the IDs of up to `limit` of the newest servers in the state `transition` (building or
    /// deleting). Returns `None` if the request failed.
    async fn list_in_transition(
        &self,
        transition: Transition,
        limit: usize,
    ) -> Option<BTreeSet<String>> {
        let path = format!("servers?{}&limit={limit}", transition.filter);
        let request = ServiceRequest {
            version: transition.version,
            ..ServiceRequest::get(Service::Compute, path)
        };
        let response = self.exchange(request).await.ok()?;
        if let StatusCode::BAD_REQUEST | StatusCode::FORBIDDEN | StatusCode::NOT_ACCEPTABLE =
            response.status
        {
            self.transition_checks.reject(transition);
        }
        let body = response.into_body().ok()?;
        let servers = body["servers"].as_array()?.iter();
        let ids = servers.filter_map(|server| server["id"].as_str());
        Some(ids.map(str::to_owned).collect())
    }

    /// Returns a server's JSON with only the field `metadata`, which holds the ownership tag. Returns
    /// `None` if the object is not a server, or if the request failed.
    pub(crate) async fn server_metadata(&self, collection: &Collection, id: &str) -> Option<Value> {
        if !holds_servers(collection) {
            return None;
        }
        self.backoff.wait().await;
        let path = format!("{}/metadata", collection.object_path(id));
        let request = ServiceRequest::get(Service::Compute, path);
        let body = self.exchange(request).await.ok()?.into_body().ok()?;
        body["metadata"].is_object().then_some(body)
    }
}
