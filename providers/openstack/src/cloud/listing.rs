//! Reads and lists OpenStack objects. Concurrent reads of the same collection, such as ports, are
//! combined into a single list request.
//!
//! A read never joins a list request that was already sent, so the result cannot predate the read.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use anneal_provider_core::{Failure, FailureClass};
use futures_util::StreamExt;
use futures_util::future::BoxFuture;
use futures_util::stream;
use serde_json::Value;
use tokio::sync::oneshot;

use crate::cloud::batch::{Batch, Batches};
use crate::cloud::exchange::{ServiceRequest, url_encode};
use crate::cloud::filter;
use crate::cloud::{Cloud, Service};

/// Placeholder for the parent's ID in the path of a nested collection.
const PARENT_PLACEHOLDER: &str = "{}";

/// A REST collection: its service, paths and JSON envelope keys.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Collection {
    pub(crate) service: Service,
    /// Path relative to the service's endpoint, such as `ports`. The path of a nested collection
    /// contains [`PARENT_PLACEHOLDER`].
    pub(crate) path: &'static str,
    /// The JSON key that wraps a single object, such as `port` in `{"port": {...}}`.
    pub(crate) key: &'static str,
    /// Envelope key of a listing, such as `ports`.
    pub(crate) list_key: &'static str,
    /// Path of the listing that returns all fields of each object, relative to the endpoint.
    pub(crate) details: &'static str,
    /// Whether the listing accepts repeated `id` filters.
    pub(crate) takes_ids: bool,
    /// The microversion used to read the collection.
    pub(crate) version: Option<&'static str>,
}

impl Collection {
    /// Creates a Neutron collection.
    pub(crate) const fn network(
        path: &'static str,
        key: &'static str,
        list_key: &'static str,
    ) -> Self {
        Self {
            service: Service::Network,
            path,
            key,
            list_key,
            details: path,
            takes_ids: true,
            version: None,
        }
    }

    /// Creates an Octavia collection.
    pub(crate) const fn balancer(
        path: &'static str,
        key: &'static str,
        list_key: &'static str,
    ) -> Self {
        Self::plain(Service::LoadBalancer, path, key, list_key)
    }

    /// Creates a `Collection` for an API where listing `path` returns all fields of each object, so
    /// no separate path for details is needed.
    pub(crate) const fn plain(
        service: Service,
        path: &'static str,
        key: &'static str,
        list_key: &'static str,
    ) -> Self {
        Self {
            service,
            path,
            key,
            list_key,
            details: path,
            takes_ids: false,
            version: None,
        }
    }

    /// Returns the path of an object. In a nested collection, `id` has the form `PARENT:CHILD`.
    pub(crate) fn object_path(&self, id: &str) -> String {
        match id.split_once(':') {
            Some((parent, child)) if self.is_nested() => {
                format!("{}/{}", self.children_path(parent), url_encode(child))
            }
            _ => format!("{}/{}", self.path, url_encode(id)),
        }
    }

    /// Returns the path of this nested collection under the given parent.
    pub(crate) fn children_path(&self, parent: &str) -> String {
        self.path.replace(PARENT_PLACEHOLDER, &url_encode(parent))
    }

    fn is_nested(&self) -> bool {
        self.path.contains(PARENT_PLACEHOLDER)
    }

    /// Returns whether a single list request is likely to be cheaper than fetching objects
    /// individually. `reads` is the number of objects to fetch.
    fn is_worth_listing(&self, reads: usize) -> bool {
        use Service::{Compute, Image, LoadBalancer, Volume};
        let lists_newest_first = matches!(self.service, Compute | Volume | Image | LoadBalancer);
        match self.takes_ids {
            _ if self.is_nested() => false,
            true => reads > MAX_INDIVIDUAL_READS,
            false => lists_newest_first && reads > MAX_CONCURRENT_READS,
        }
    }

    fn get(&self, path: String) -> ServiceRequest<'static> {
        ServiceRequest {
            version: self.version,
            ..ServiceRequest::get(self.service, path)
        }
    }
}

/// A batch of at most this many reads fetches each object with its own request. Larger batches can
/// use a list request that filters by ID.
const MAX_INDIVIDUAL_READS: usize = 3;
/// Maximum number of concurrent single-object requests in a batch.
const MAX_CONCURRENT_READS: usize = 8;
/// Maximum number of IDs per query, which keeps the URL below about 8,000 characters.
const MAX_IDS_PER_QUERY: usize = 100;
/// Number of objects to request per page.
const PAGE_SIZE: usize = 1_000;
/// Some collections cannot be filtered by ID. To serve a batch of `n` reads from such a collection,
/// only the newest `n * LISTED_PER_READ` objects are listed. The cost thus does not grow with the
/// project.
const LISTED_PER_READ: usize = 2;

type ReadResult = Result<Option<Value>, Failure>;

/// An object's JSON and the time at which it was cached.
type CachedObject = (Value, Instant);

/// How long an object stays in the cache. The cache serves only fields that rarely change.
const OBJECT_CACHE_TTL: Duration = Duration::from_secs(300);
/// Maximum number of cached objects.
const MAX_CACHED_OBJECTS: usize = 10_000;

/// Cache of recently created or read objects, keyed by collection path and ID.
#[derive(Default)]
pub(crate) struct ObjectCache(Mutex<BTreeMap<(&'static str, String), CachedObject>>);

/// Reads that are waiting for their batch to be sent, keyed by collection path.
pub(crate) type PendingReads = Batches<ReadResult>;

/// Rewrites the `id` of a nested object to `PARENT:CHILD`. The original ID moves to the `REFERENCE`
/// field, which the template function `get_resource` returns.
pub(crate) fn with_parent_id(parent: &str, mut child: Value) -> Value {
    let child_id = child["id"].take();
    child["id"] = format!("{parent}:{}", child_id.as_str().unwrap_or_default()).into();
    child[REFERENCE] = child_id;
    child
}

/// Converts a numeric ID, which Nova uses for some objects, to a string.
pub(crate) fn with_string_id(mut object: Value) -> Value {
    if let Some(number) = object.get("id").and_then(Value::as_u64) {
        object["id"] = number.to_string().into();
    }
    object
}

/// A single page of a listing, before filters are applied.
#[derive(Default)]
struct Page {
    objects: Vec<Value>,
    /// The link to the next page.
    next: Option<String>,
    /// Whether Keystone truncated the listing at its `list_limit`. The remaining objects cannot be
    /// requested.
    is_truncated: bool,
}

/// Returns the error for a successful response that lacks the expected content. Treating such a
/// response as empty would make existing objects look deleted.
pub(crate) fn malformed(collection: &Collection, problem: &str) -> Failure {
    let (service, path) = (collection.service, collection.path);
    let message = format!("GET {service:?} /{path}: {problem}; check the endpoint and any proxy");
    Failure::nothing_done(FailureClass::Transient, message)
}

/// Takes the objects out of a listing response.
fn listed_objects(collection: &Collection, body: &mut Value) -> Result<Vec<Value>, Failure> {
    match body.get_mut(collection.list_key).map(Value::take) {
        Some(Value::Array(objects)) => Ok(objects),
        _ => Err(malformed(collection, "the response is not a listing")),
    }
}

/// Extracts the `marker` parameter from a pagination link.
fn marker_of(link: &str) -> Option<String> {
    let mut parameters = filter::parameters(link.split_once('?')?.1).into_iter();
    parameters.find_map(|(name, value)| (name == "marker").then_some(value))
}

impl Cloud {
    /// Reads the current state of an object, or returns `None` if it does not exist. The read may
    /// be batched with concurrent reads.
    pub(crate) fn read<'a>(
        self: &'a Arc<Self>,
        collection: &'a Collection,
        id: &'a str,
    ) -> BoxFuture<'a, ReadResult> {
        Box::pin(async move {
            let (cloud, collection) = (Arc::clone(self), *collection);
            let send = move |batch| async move { cloud.read_batch(&collection, batch).await };
            let batches = &self.pending_reads;
            let result = batches.join(collection.path, id, self.after_backoff(), send);
            result.await.unwrap_or_else(|| {
                let message = "the OpenStack request to read this object was interrupted";
                Err(Failure::nothing_done(FailureClass::Transient, message))
            })
        })
    }

    async fn read_batch(&self, collection: &Collection, batch: Batch<ReadResult>) {
        let mut found = BTreeMap::new();
        if collection.is_worth_listing(batch.len()) {
            let ids: Vec<&str> = batch.iter().map(|(id, _)| id.as_str()).collect();
            match self.list_by_ids(collection, &ids).await {
                Ok(listed) => found = listed,
                Err(failure) => {
                    for (_, sender) in batch {
                        // The caller may have been cancelled.
                        let _ = sender.send(Err(failure.clone()));
                    }
                    return;
                }
            }
        }
        // The listing may be partial, and pages can shift between requests. An object that is
        // missing from the listing may still exist, so read it individually.
        let resolve_read = async |(id, sender): (String, oneshot::Sender<ReadResult>)| {
            let result = match found.get(&id) {
                Some(object) => Ok(Some(Value::clone(object))),
                None => self.read_single(collection, &id).await,
            };
            let _ = sender.send(result);
        };
        stream::iter(batch)
            .for_each_concurrent(MAX_CONCURRENT_READS, resolve_read)
            .await;
    }

    async fn read_single(&self, collection: &Collection, id: &str) -> ReadResult {
        let response = self
            .exchange(collection.get(collection.object_path(id)))
            .await?;
        let Some(mut body) = response.into_optional_body()? else {
            return Ok(None);
        };
        // Most services wrap the object, as in `{"port": {...}}`. Some, such as Glance, return the
        // bare object, and their `collection.key` is empty.
        let object = match collection.key {
            "" => body.get("id").is_some().then_some(body),
            key => body.get_mut(key).map(Value::take),
        };
        let object = object.filter(Value::is_object);
        let object = object.ok_or_else(|| {
            malformed(
                collection,
                "the response does not contain the requested object",
            )
        })?;
        Ok(Some(match id.split_once(':') {
            Some((parent, _)) if collection.is_nested() => with_parent_id(parent, object),
            _ => with_string_id(object),
        }))
    }

    /// Lists the collection and returns the objects with the given `ids`, keyed by ID. IDs that the
    /// listing lacks are omitted.
    async fn list_by_ids(
        &self,
        collection: &Collection,
        ids: &[&str],
    ) -> Result<BTreeMap<String, Value>, Failure> {
        let mut found = BTreeMap::new();
        let mut keep = |objects: Vec<Value>| {
            for object in objects {
                let id = object["id"].as_str().unwrap_or_default();
                if ids.contains(&id) {
                    found.insert(id.to_owned(), object);
                }
            }
            found.len()
        };
        if collection.takes_ids {
            for ids in ids.chunks(MAX_IDS_PER_QUERY) {
                let query: Vec<String> = ids
                    .iter()
                    .map(|id| format!("id={}", url_encode(id)))
                    .collect();
                keep(self.fetch(collection, &query.join("&")).await?.objects);
            }
            return Ok(found);
        }
        let wanted = ids.iter().collect::<BTreeSet<_>>().len();
        let mut remaining = wanted * LISTED_PER_READ;
        let mut after = String::new();
        while remaining > 0 {
            let query = format!("limit={}{after}", remaining.min(PAGE_SIZE));
            let page = self.fetch(collection, &query).await?;
            remaining = remaining.saturating_sub(page.objects.len().max(1));
            let marker = page.next.as_deref().and_then(marker_of);
            match (keep(page.objects) < wanted, marker) {
                (true, Some(marker)) => after = format!("&marker={}", url_encode(&marker)),
                _ => break,
            }
        }
        Ok(found)
    }

    /// Returns the first objects of a collection, without paging.
    pub(crate) async fn sample(
        &self,
        collection: &Collection,
        limit: usize,
    ) -> Result<Vec<Value>, Failure> {
        Ok(self
            .fetch(collection, &format!("limit={limit}"))
            .await?
            .objects)
    }

    /// Returns an object from the cache, reading it on a miss. Suitable for stable fields such as
    /// names and addresses, but not for the status.
    pub(crate) async fn read_cached(
        self: &Arc<Self>,
        collection: &Collection,
        id: &str,
    ) -> ReadResult {
        let cached = {
            let cache = self.object_cache.0.lock().expect("lock poisoned");
            let found = cache.get(&(collection.path, id.to_owned()));
            let found = found.filter(|(_, since)| since.elapsed() < OBJECT_CACHE_TTL);
            found.map(|(object, _)| object.clone())
        };
        if cached.is_some() {
            return Ok(cached);
        }
        let object = self.read(collection, id).await?;
        if let Some(object) = &object {
            self.cache_object(collection, object);
        }
        Ok(object)
    }

    /// Finds the port with this MAC address, first in the cache and then among the ports of
    /// `server`.
    pub(crate) async fn find_port_by_mac(&self, mac: &Value, server: &str) -> ReadResult {
        const PORTS: Collection = Collection::network("ports", "port", "ports");
        let is_match = |port: &Value| port["mac_address"] == *mac;
        let cached = {
            let cache = self.object_cache.0.lock().expect("lock poisoned");
            let ports = cache.iter().filter(|((path, _), _)| *path == PORTS.path);
            let mut ports = ports.map(|(_, (port, _))| port);
            ports.find(|port| is_match(port)).cloned()
        };
        if cached.is_some() {
            return Ok(cached);
        }
        let ports = self
            .list(&PORTS, &format!("device_id={}", url_encode(server)))
            .await?;
        for port in &ports {
            self.cache_object(&PORTS, port);
        }
        Ok(ports.into_iter().find(is_match))
    }

    /// Adds an object to the cache that [`Self::read_cached`] uses.
    pub(crate) fn cache_object(&self, collection: &Collection, object: &Value) {
        let Some(id) = object["id"].as_str() else {
            return;
        };
        let mut cache = self.object_cache.0.lock().expect("lock poisoned");
        if cache.len() >= MAX_CACHED_OBJECTS {
            cache.clear();
        }
        let key = (collection.path, id.to_owned());
        cache.insert(key, (object.clone(), Instant::now()));
    }

    /// Lists the children of an object. Returns an empty list if the parent does not exist.
    pub(crate) async fn list_children(
        &self,
        collection: &Collection,
        parent: &str,
    ) -> Result<Vec<Value>, Failure> {
        let response = self.exchange(collection.get(collection.children_path(parent)));
        let parts = match response.await?.into_optional_body()? {
            Some(mut body) => listed_objects(collection, &mut body)?,
            None => Vec::new(),
        };
        Ok(parts
            .into_iter()
            .map(|child| with_parent_id(parent, child))
            .collect())
    }

    /// Lists the objects that match a query, rechecking the filters on the client. Requests another
    /// page only if the response links to it, so a short listing costs a single request.
    pub(crate) async fn list(
        &self,
        collection: &Collection,
        query: &str,
    ) -> Result<Vec<Value>, Failure> {
        Ok(self.matching(collection, query, false).await?.objects)
    }

    /// Like [`list`](Self::list), but keeps paging until a page has no new objects, even if the
    /// service sends no links. Use this method when the result must prove that an object does not
    /// exist.
    pub(crate) async fn list_all(
        &self,
        collection: &Collection,
        query: &str,
    ) -> Result<Vec<Value>, Failure> {
        let listing = match collection.service {
            // Keystone does not paginate, and rejects `limit` for some collections.
            Service::Identity => self.matching(collection, query, false).await?,
            _ => {
                let query = format!("limit={PAGE_SIZE}&{query}");
                self.matching(collection, &query, true).await?
            }
        };
        if listing.is_truncated {
            return Err(Failure::cannot_tell(format!(
                "Keystone truncated the list of {} at its `list_limit`, so the object may exist. \
                 Look it up, then run `anneal resource resolve`",
                collection.path
            )));
        }
        Ok(listing.objects)
    }

    /// Joins the pages of a listing, and applies the query's filters.
    fn matching<'a>(
        &'a self,
        collection: &'a Collection,
        query: &'a str,
        until_empty: bool,
    ) -> BoxFuture<'a, Result<Page, Failure>> {
        Box::pin(async move {
            let mut listing = Page::default();
            let (mut ids, mut markers) = (BTreeSet::new(), BTreeSet::new());
            let mut after = String::new();
            loop {
                let mut page = self.fetch(collection, &format!("{query}{after}")).await?;
                // Drop objects that were already seen. A service that ignores the `marker`
                // pagination parameter returns the same page again.
                page.objects.retain(|object| {
                    let id = object["id"].as_str();
                    id.is_none_or(|id| ids.insert(id.to_owned()))
                });
                let last = page.objects.last().and_then(|object| object["id"].as_str());
                let last = last.filter(|_| until_empty || page.next.is_some());
                let marker = page.next.as_deref().and_then(marker_of);
                let marker = marker.or_else(|| last.map(str::to_owned));
                listing.objects.append(&mut page.objects);
                listing.is_truncated |= page.is_truncated;
                match marker.filter(|marker| markers.insert(marker.clone())) {
                    Some(marker) => after = format!("&marker={}", url_encode(&marker)),
                    None if page.next.is_none() => break,
                    None => {
                        return Err(malformed(
                            collection,
                            "cannot fetch the next page of results: the pagination marker is \
                             missing or was already used",
                        ));
                    }
                }
            }
            filter::retain_matching(collection.service, query, &mut listing.objects);
            Ok(listing)
        })
    }

    async fn fetch(&self, collection: &Collection, query: &str) -> Result<Page, Failure> {
        let path = format!("{}?{query}", collection.details);
        let mut body = self.exchange(collection.get(path)).await?.into_body()?;
        let objects = listed_objects(collection, &mut body)?;
        let links = body[format!("{}_links", collection.list_key)].as_array();
        let link = links.and_then(|links| links.iter().find(|link| link["rel"] == "next"));
        let next = match (link, collection.service) {
            (Some(link), _) => &link["href"],
            (None, Service::Dns) => &body["links"]["next"],
            // Glance returns the URL of the next page in a top-level `next` field.
            (None, _) => &body["next"],
        };
        Ok(Page {
            objects: objects.into_iter().map(with_string_id).collect(),
            next: next.as_str().map(str::to_owned),
            is_truncated: body["truncated"] == true,
        })
    }
}

/// Field in an object's JSON that holds the value of `get_resource`, if that value differs from the
/// physical ID.
pub(crate) const REFERENCE: &str = "anneal:reference";
