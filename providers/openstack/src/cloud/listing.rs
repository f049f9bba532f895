//! Looks at many objects at the price of one: what is asked about objects of one collection at the same time is answered from one
//! listing.
//!
//! A listing begins after everything that it answers was asked, so no answer is older than its question.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use anneal_provider::{Failure, FailureClass};
use futures_util::StreamExt;
use futures_util::stream;
use serde_json::Value;
use tokio::sync::oneshot;

use crate::cloud::exchange::{Ask, in_query};
use crate::cloud::filter;
use crate::cloud::{Cloud, Service};

/// Stands for the id of an object in the path of its parts.
const WHOLE: &str = "{}";

/// Where objects of one kind are.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Collection {
    pub(crate) service: Service,
    /// Below the service's endpoint: `ports`. That of parts of another object goes through it, where [`WHOLE`] stands.
    pub(crate) path: &'static str,
    /// What leads to an object in the answer that has one: `port`.
    pub(crate) key: &'static str,
    /// What leads to the objects in a listing: `ports`.
    pub(crate) list_key: &'static str,
    /// Below the endpoint, a listing that has everything of each.
    pub(crate) details: &'static str,
    /// A listing takes `id=` any number of times.
    pub(crate) takes_ids: bool,
    /// The microversion in which it is read.
    pub(crate) version: Option<&'static str>,
}

impl Collection {
    /// One of Neutron's.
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

    /// One of Octavia's.
    pub(crate) const fn balancer(
        path: &'static str,
        key: &'static str,
        list_key: &'static str,
    ) -> Self {
        Self::plain(Service::LoadBalancer, path, key, list_key)
    }

    /// One whose listing has everything of each.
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

    /// The path of one object. One that is a part of another is known as `WHOLE:PART`.
    pub(crate) fn of(&self, id: &str) -> String {
        match id.split_once(':') {
            Some((whole, part)) if self.is_of_parts() => {
                format!("{}/{}", self.within(whole), in_query(part))
            }
            _ => format!("{}/{}", self.path, in_query(id)),
        }
    }

    /// Where the parts of an object are.
    pub(crate) fn within(&self, whole: &str) -> String {
        self.path.replace(WHOLE, &in_query(whole))
    }

    fn is_of_parts(&self) -> bool {
        self.path.contains(WHOLE)
    }

    fn get(&self, path: String) -> Ask<'static> {
        Ask {
            version: self.version,
            ..Ask::get(self.service, path)
        }
    }
}

/// How long questions are gathered.
const GATHERED: Duration = Duration::from_millis(20);
/// So many objects are asked for one by one.
const FEW: usize = 3;
/// Looks at single objects that are under way at a time.
const AT_A_TIME: usize = 8;
/// Ids in one query: a URL may have some 8,000 characters.
const IDS: usize = 100;
/// Objects on one page of a listing.
const PAGE: usize = 1_000;
/// A project may have many more objects than are asked for: so many of those pay for one page more.
const PAYS_A_PAGE: usize = 50;

type Told = Result<Option<Value>, Failure>;

/// An object that somebody asks for by its id, and where the answer goes.
type Question = (String, oneshot::Sender<Told>);

/// An object's description, and when it was looked at.
type Description = (Value, Instant);

/// How long an object's description is good enough for what hardly changes of it.
const RECALLED: Duration = Duration::from_secs(300);
/// Objects that are remembered, at most.
const MAX_RECALLED: usize = 10_000;

/// Objects that were made or looked at lately, by collection and id.
#[derive(Default)]
pub(crate) struct Recalled(Mutex<BTreeMap<(&'static str, String), Description>>);

/// Questions that wait to be answered together, by the path of their collection.
#[derive(Default)]
pub(crate) struct Listings {
    waiting: Mutex<BTreeMap<&'static str, Vec<Question>>>,
}

impl Listings {
    fn take(&self, path: &'static str) -> Vec<Question> {
        let mut waiting = self.waiting.lock().expect("no holder panics");
        waiting.remove(path).unwrap_or_default()
    }
}

/// A part as it is known here; templates get its own id.
pub(crate) fn part_of(whole: &str, mut part: Value) -> Value {
    let own = part["id"].take();
    part["id"] = format!("{whole}:{}", own.as_str().unwrap_or_default()).into();
    part[REFERENCE] = own;
    part
}

/// Nova counts some of its objects; their ids are texts here.
pub(crate) fn with_text_id(mut object: Value) -> Value {
    if let Some(number) = object.get("id").and_then(Value::as_u64) {
        object["id"] = number.to_string().into();
    }
    object
}

/// A response to a listing request, unfiltered.
#[derive(Default)]
struct Page {
    objects: Vec<Value>,
    /// The link to the next page.
    next: Option<String>,
    /// Keystone cut the listing at its `list_limit`, and has no way to return the rest.
    is_truncated: bool,
}

/// The error for a successful response without the expected content. Treating such a response as
/// empty would make existing objects look deleted.
fn malformed(collection: &Collection, problem: &str) -> Failure {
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

/// The `marker` parameter of a link to another page.
fn marker_of(link: &str) -> Option<String> {
    let mut parameters = filter::parameters(link.split_once('?')?.1).into_iter();
    parameters.find_map(|(name, value)| (name == "marker").then_some(value))
}

impl Cloud {
    /// An object as it is now; none if there is none.
    pub(crate) async fn look(self: &Arc<Self>, collection: &Collection, id: &str) -> Told {
        let (tell, told) = oneshot::channel();
        let is_first = {
            let mut waiting = self.listings.waiting.lock().expect("no holder panics");
            let waiting = waiting.entry(collection.path).or_default();
            waiting.push((id.to_owned(), tell));
            waiting.len() == 1
        };
        if is_first {
            let (cloud, collection) = (Arc::clone(self), *collection);
            tokio::spawn(async move {
                tokio::time::sleep(GATHERED).await;
                cloud.pace.wait().await;
                let asked = cloud.listings.take(collection.path);
                cloud.answer(&collection, asked).await;
            });
        }
        told.await.unwrap_or_else(|_| {
            let message = "the look ended without an answer";
            Err(Failure::nothing_done(FailureClass::Transient, message))
        })
    }

    async fn answer(&self, collection: &Collection, asked: Vec<(String, oneshot::Sender<Told>)>) {
        let mut found = BTreeMap::new();
        if asked.len() > FEW && !collection.is_of_parts() {
            let ids: Vec<&str> = asked.iter().map(|(id, _)| id.as_str()).collect();
            match self.listed(collection, &ids).await {
                Ok(listed) => found = listed,
                Err(failure) => {
                    for (_, tell) in asked {
                        // Whoever asked may have gone.
                        let _ = tell.send(Err(failure.clone()));
                    }
                    return;
                }
            }
        }
        // What no listing had is asked for by itself: pages may move while they are turned.
        let tell_one = async |(id, tell): (String, oneshot::Sender<Told>)| {
            let told = match found.get(&id) {
                Some(object) => Ok(Some(Value::clone(object))),
                None => self.one(collection, &id).await,
            };
            let _ = tell.send(told);
        };
        stream::iter(asked)
            .for_each_concurrent(AT_A_TIME, tell_one)
            .await;
    }

    async fn one(&self, collection: &Collection, id: &str) -> Told {
        let answer = self.exchange(collection.get(collection.of(id))).await?;
        let Some(mut body) = answer.found()? else {
            return Ok(None);
        };
        // Glance alone returns an object without an envelope.
        let object = match collection.key {
            "" => body.get("id").is_some().then_some(body),
            key => body.get_mut(key).map(Value::take),
        };
        let object = object.filter(Value::is_object);
        let object = object.ok_or_else(|| malformed(collection, "the response has no object"))?;
        Ok(Some(match id.split_once(':') {
            Some((whole, _)) if collection.is_of_parts() => part_of(whole, object),
            _ => with_text_id(object),
        }))
    }

    /// Those of these objects that listings have.
    async fn listed(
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
            for ids in ids.chunks(IDS) {
                let query: Vec<String> = ids
                    .iter()
                    .map(|id| format!("id={}", in_query(id)))
                    .collect();
                keep(self.fetch(collection, &query.join("&")).await?.objects);
            }
            return Ok(found);
        }
        if collection.service == Service::Identity {
            keep(self.fetch(collection, "").await?.objects);
            return Ok(found);
        }
        let mut after = String::new();
        for _ in 0..=ids.len() / PAYS_A_PAGE {
            let page = self
                .fetch(collection, &format!("limit={PAGE}{after}"))
                .await?
                .objects;
            let last = page.last().and_then(|object| object["id"].as_str());
            after = format!("&marker={}", in_query(last.unwrap_or_default()));
            let is_last = page.is_empty();
            if keep(page) == ids.len() || is_last {
                break;
            }
        }
        Ok(found)
    }

    /// An object as it was lately: for names, addresses and the like, not for what it is doing.
    pub(crate) async fn recall(self: &Arc<Self>, collection: &Collection, id: &str) -> Told {
        let lately = {
            let recalled = self.recalled.0.lock().expect("no holder panics");
            let found = recalled.get(&(collection.path, id.to_owned()));
            let found = found.filter(|(_, since)| since.elapsed() < RECALLED);
            found.map(|(object, _)| object.clone())
        };
        if lately.is_some() {
            return Ok(lately);
        }
        let object = self.look(collection, id).await?;
        if let Some(object) = &object {
            self.remember(collection, object);
        }
        Ok(object)
    }

    /// The port with a hardware address, among those that were made lately, else among the server's.
    pub(crate) async fn port_at(&self, mac: &Value, server: &str) -> Told {
        const PORTS: Collection = Collection::network("ports", "port", "ports");
        let is_it = |port: &Value| port["mac_address"] == *mac;
        let lately = {
            let recalled = self.recalled.0.lock().expect("no holder panics");
            let ports = recalled.iter().filter(|((path, _), _)| *path == PORTS.path);
            let mut ports = ports.map(|(_, (port, _))| port);
            ports.find(|port| is_it(port)).cloned()
        };
        if lately.is_some() {
            return Ok(lately);
        }
        let ports = self
            .page(&PORTS, &format!("device_id={}", in_query(server)))
            .await?;
        for port in &ports {
            self.remember(&PORTS, port);
        }
        Ok(ports.into_iter().find(is_it))
    }

    /// Notes an object for [`recall`](Self::recall).
    pub(crate) fn remember(&self, collection: &Collection, object: &Value) {
        let Some(id) = object["id"].as_str() else {
            return;
        };
        let mut recalled = self.recalled.0.lock().expect("no holder panics");
        if recalled.len() >= MAX_RECALLED {
            recalled.clear();
        }
        let key = (collection.path, id.to_owned());
        recalled.insert(key, (object.clone(), Instant::now()));
    }

    /// The parts of an object; none if there is no such object.
    pub(crate) async fn parts(
        &self,
        collection: &Collection,
        whole: &str,
    ) -> Result<Vec<Value>, Failure> {
        let answer = self.exchange(collection.get(collection.within(whole)));
        let parts = match answer.await?.found()? {
            Some(mut body) => listed_objects(collection, &mut body)?,
            None => Vec::new(),
        };
        Ok(parts.into_iter().map(|part| part_of(whole, part)).collect())
    }

    /// The objects that match a query, verified on the client. Requests further pages only if the
    /// service links to them, so a short listing costs one request.
    pub(crate) async fn page(
        &self,
        collection: &Collection,
        query: &str,
    ) -> Result<Vec<Value>, Failure> {
        Ok(self.matching(collection, query, false).await?.objects)
    }

    /// Like [`page`](Self::page), for callers that conclude from the result that an object does not
    /// exist. Requests pages until one has nothing new, even if the service sends no links.
    pub(crate) async fn all(
        &self,
        collection: &Collection,
        query: &str,
    ) -> Result<Vec<Value>, Failure> {
        let listing = match collection.service {
            // Keystone has no pages, and refuses `limit` for some collections.
            Service::Identity => self.matching(collection, query, false).await?,
            _ => {
                let query = format!("limit={PAGE}&{query}");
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
    async fn matching(
        &self,
        collection: &Collection,
        query: &str,
        until_empty: bool,
    ) -> Result<Page, Failure> {
        let mut listing = Page::default();
        let (mut ids, mut markers) = (BTreeSet::new(), BTreeSet::new());
        let mut after = String::new();
        loop {
            let mut page = self.fetch(collection, &format!("{query}{after}")).await?;
            // A service that ignores `marker` returns the same page again.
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
                Some(marker) => after = format!("&marker={}", in_query(&marker)),
                None if page.next.is_none() => break,
                None => return Err(malformed(collection, "the next page cannot be fetched")),
            }
        }
        filter::retain_matching(collection.service, query, &mut listing.objects);
        Ok(listing)
    }

    async fn fetch(&self, collection: &Collection, query: &str) -> Result<Page, Failure> {
        let path = format!("{}?{query}", collection.details);
        let mut body = self.exchange(collection.get(path)).await?.done()?;
        let objects = listed_objects(collection, &mut body)?;
        let links = body[format!("{}_links", collection.list_key)].as_array();
        let link = links.and_then(|links| links.iter().find(|link| link["rel"] == "next"));
        // Glance has the link at the top level.
        let next = link.map_or(&body["next"], |link| &link["href"]);
        Ok(Page {
            objects: objects.into_iter().map(with_text_id).collect(),
            next: next.as_str().map(str::to_owned),
            is_truncated: body["truncated"] == true,
        })
    }
}

/// What `get_resource` gives, where that is not the id.
pub(crate) const REFERENCE: &str = "anneal:reference";
