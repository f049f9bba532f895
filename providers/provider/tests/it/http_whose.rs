//! Objects behind a REST API that somebody else has made, or that a lost create may have made: whose they are, and that
//! nobody else's is replaced or deleted.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use crate::support::{Call, Host, create, delete, done, failed_look, found, look, values};
use anneal_provider::{
    ActionKind, Aim, Applied, HttpProvider, ImportRequest, LookUpRequest, Observed, Provider,
    Values, Verdict,
};
use axum::body::Bytes;
use axum::extract::State;
use axum::http::{HeaderMap, Method, StatusCode, Uri};
use axum::response::{IntoResponse, Response};
use axum::{Router, routing::any};
use serde_json::{Value, json};

const HTTP: &str = "Anneal::Http";

/// Objects by path. Names are nobody's own; a key has one effect, and one payload.
#[derive(Default)]
struct Site {
    objects: BTreeMap<String, Value>,
    keys: BTreeMap<String, (Value, String)>,
    /// Answered once instead of what was done.
    unheard: bool,
    /// Answered once instead of doing anything.
    deaf: bool,
}

type Shared = Arc<Mutex<Site>>;

async fn serve() -> (String, Shared) {
    let site = Shared::default();
    let router = Router::new()
        .fallback(any(answer))
        .with_state(Arc::clone(&site));
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    tokio::spawn(async { axum::serve(listener, router).await });
    (url, site)
}

async fn answer(
    State(site): State<Shared>,
    method: Method,
    uri: Uri,
    headers: HeaderMap,
    body: Bytes,
) -> Response {
    let mut site = site.lock().unwrap();
    let changes = method != Method::GET;
    if changes && std::mem::take(&mut site.deaf) {
        return StatusCode::BAD_GATEWAY.into_response();
    }
    let key = headers.get("idempotency-key");
    let key = key.map(|key| key.to_str().unwrap().to_owned());
    let body: Value = serde_json::from_slice(&body).unwrap_or_default();
    let done = site.act(&method, &uri, key, body);
    if changes && std::mem::take(&mut site.unheard) {
        return StatusCode::BAD_GATEWAY.into_response();
    }
    done
}

impl Site {
    fn act(&mut self, method: &Method, uri: &Uri, key: Option<String>, body: Value) -> Response {
        let path = uri.path().to_owned();
        let told =
            |status: StatusCode, object: &Value| (status, object.to_string()).into_response();
        match (method.as_str(), uri.query()) {
            ("POST", _) => {
                let known = key.as_ref().and_then(|key| self.keys.get(key));
                match known {
                    Some((first, _)) if *first != body => {
                        return StatusCode::UNPROCESSABLE_ENTITY.into_response();
                    }
                    Some((_, path)) => return told(StatusCode::CREATED, &self.objects[path]),
                    None => {}
                }
                let id = (self.objects.len() + 1).to_string();
                let path = format!("{path}/{id}");
                if let Some(key) = key {
                    self.keys.insert(key, (body.clone(), path.clone()));
                }
                let mut object = body;
                object["id"] = json!(id);
                let answer = told(StatusCode::CREATED, &object);
                self.objects.insert(path, object);
                answer
            }
            ("GET", Some(query)) => {
                let (field, name) = query.split_once('=').unwrap();
                let named = |object: &&Value| object[field] == name;
                let items: Vec<&Value> = self.objects.values().filter(named).collect();
                told(StatusCode::OK, &json!(items))
            }
            ("GET", None) => match self.objects.get(&path) {
                Some(object) => told(StatusCode::OK, object),
                None => StatusCode::NOT_FOUND.into_response(),
            },
            ("PUT", _) => {
                let answer = told(StatusCode::OK, &body);
                self.objects.insert(path, body);
                answer
            }
            ("DELETE", _) => match self.objects.remove(&path) {
                Some(_) => StatusCode::NO_CONTENT.into_response(),
                None => StatusCode::NOT_FOUND.into_response(),
            },
            _ => StatusCode::METHOD_NOT_ALLOWED.into_response(),
        }
    }
}

/// An object at a place of its own.
fn page(url: &str, more: Value) -> Values {
    let mut page = values(json!({
        "url": url, "body": {"text": "ours"},
        "create": {"method": "PUT", "path": "/page"}, "read": {"path": "/page"}, "delete": {"path": "/page"},
    }));
    page.extend(values(more));
    page.retain(|_, value| !value.is_null());
    page
}

/// An object that is found by a name which others may give too.
fn named(url: &str, more: Value) -> Values {
    let mut named = values(json!({
        "url": format!("{url}/things"), "body": {"name": "web"},
        "create": {}, "read": {"path": "/{id}"}, "delete": {"path": "/{id}"}, "find": {"path": "?name=web"},
    }));
    named.extend(values(more));
    named.retain(|_, value| !value.is_null());
    named
}

fn lost(properties: &Values) -> Aim<'_> {
    Aim::new(ActionKind::Create, Some(properties))
}

#[tokio::test]
async fn a_put_does_not_take_the_place_of_what_is_there() {
    let (host, provider, (url, site)) = (Host::new(), HttpProvider::default(), serve().await);
    let theirs = json!({"text": "theirs"});
    site.lock()
        .unwrap()
        .objects
        .insert("/page".to_owned(), theirs.clone());
    // With `read` or without: a GET asks the same of the same place.
    for (token, more) in [json!({}), json!({"read": null})].into_iter().enumerate() {
        let call = host.call("1", token as u64 + 1);
        let applied = create(&provider, &call, HTTP, &page(&url, more))
            .await
            .unwrap();
        let Applied::Conflict { message, .. } = applied else {
            panic!("a conflict expected, but it is {applied:?}");
        };
        assert!(message.contains("adopt: true"), "{message}");
        assert_eq!(site.lock().unwrap().objects["/page"], theirs);
    }
    let adopting = page(&url, json!({"adopt": true}));
    let made = done(create(&provider, &host.call("1", 3), HTTP, &adopting).await);
    assert_eq!(site.lock().unwrap().objects["/page"]["text"], "ours");
    assert_eq!(
        delete(&provider, &host.call("1", 4), HTTP, &made).await,
        Ok(Applied::Deleted)
    );
    done(create(&provider, &host.call("2", 5), HTTP, &page(&url, json!({}))).await);
}

#[tokio::test]
async fn a_lost_put_is_found_where_nothing_was_before_and_else_a_person_is_asked() {
    let (host, provider, (url, site)) = (Host::new(), HttpProvider::default(), serve().await);
    let wanted = page(&url, json!({}));
    site.lock().unwrap().unheard = true;
    create(&provider, &host.call("1", 1), HTTP, &wanted)
        .await
        .unwrap_err();
    assert!(found(look(&provider, &host.call("1", 2), HTTP, lost(&wanted)).await).as_aimed);
    // Another host knows nothing of what was there before.
    let elsewhere = Host::new();
    let failure = failed_look(&provider, &elsewhere.call("1", 3), HTTP, lost(&wanted)).await;
    assert_eq!(failure.verdict, Verdict::CannotTell);
    assert!(
        failure.message.contains("anneal resource resolve"),
        "{failure}"
    );
}

#[tokio::test]
async fn an_object_with_our_mark_in_its_fields_is_ours_for_everybody() {
    let (host, provider, (url, site)) = (Host::new(), HttpProvider::default(), serve().await);
    let wanted = page(
        &url,
        json!({"body": {"text": "ours", "owner": "{instance}"}}),
    );
    site.lock().unwrap().unheard = true;
    create(&provider, &host.call("1", 1), HTTP, &wanted)
        .await
        .unwrap_err();
    let elsewhere = Host::new();
    let seen = look(&provider, &elsewhere.call("1", 2), HTTP, lost(&wanted)).await;
    assert!(found(seen).as_aimed);
    let others = look(&provider, &elsewhere.call("2", 3), HTTP, lost(&wanted)).await;
    assert_eq!(others, Observed::absent());
}

#[tokio::test]
async fn what_has_the_name_of_a_lost_create_is_its_own_only_if_it_is_new() {
    let (host, provider, (url, site)) = (Host::new(), HttpProvider::default(), serve().await);
    let theirs = json!({"id": "theirs", "name": "web"});
    site.lock()
        .unwrap()
        .objects
        .insert("/things/theirs".to_owned(), theirs);
    let wanted = named(&url, json!({}));
    // The create never arrives, and what is found by its name was there before.
    site.lock().unwrap().deaf = true;
    create(&provider, &host.call("1", 1), HTTP, &wanted)
        .await
        .unwrap_err();
    let seen = look(&provider, &host.call("1", 2), HTTP, lost(&wanted)).await;
    assert_eq!(seen, Observed::absent());
    // It arrives, and its answer is lost.
    site.lock().unwrap().unheard = true;
    create(&provider, &host.call("1", 3), HTTP, &wanted)
        .await
        .unwrap_err();
    let seen = found(look(&provider, &host.call("1", 4), HTTP, lost(&wanted)).await);
    assert_eq!(seen.made.physical_id, "2");
    assert_eq!(
        delete(&provider, &host.call("1", 5), HTTP, &seen.made).await,
        Ok(Applied::Deleted)
    );
    let left: Vec<String> = site.lock().unwrap().objects.keys().cloned().collect();
    assert_eq!(left, ["/things/theirs"]);
    // Who does not know what was there before can't tell; the key can.
    let elsewhere = Host::new();
    let failure = failed_look(&provider, &elsewhere.call("2", 6), HTTP, lost(&wanted)).await;
    assert_eq!(failure.verdict, Verdict::CannotTell);
    let keyed = named(&url, json!({"idempotency_header": "Idempotency-Key"}));
    let seen = found(look(&provider, &elsewhere.call("2", 7), HTTP, lost(&keyed)).await);
    assert_ne!(seen.made.physical_id, "theirs");
}

#[tokio::test]
async fn a_create_has_one_payload_under_its_key_however_often_it_is_sent() {
    let (host, provider, (url, site)) = (Host::new(), HttpProvider::default(), serve().await);
    let body = json!({"name": "web", "token": "{token}"});
    let more = json!({"body": body, "find": null, "idempotency_header": "Idempotency-Key"});
    let wanted = named(&url, more);
    site.lock().unwrap().unheard = true;
    create(&provider, &host.call("1", 1), HTTP, &wanted)
        .await
        .unwrap_err();
    // Another host does not know the token of then: the server refuses the key, and not the object.
    let elsewhere = Host::new();
    let failure = failed_look(&provider, &elsewhere.call("1", 2), HTTP, lost(&wanted)).await;
    assert_eq!(failure.verdict, Verdict::CannotTell, "{failure}");
    for token in 3..5 {
        let seen = look(&provider, &host.call("1", token), HTTP, lost(&wanted)).await;
        assert_eq!(found(seen).made.physical_id, "1");
    }
    let made = done(create(&provider, &host.call("1", 5), HTTP, &wanted).await);
    assert_eq!(made.attributes["body"]["token"], "1");
    assert_eq!(site.lock().unwrap().objects.len(), 1);
}

#[tokio::test]
async fn nothing_is_made_whose_id_could_not_be_found() {
    let (host, provider, (url, site)) = (Host::new(), HttpProvider::default(), serve().await);
    // The values came from other resources, so nobody could check them before.
    for more in [
        json!({"id": "id"}),
        json!({"find": {"path": "?name=web", "items": "items"}}),
    ] {
        let wanted = named(&url, more);
        let failure = create(&provider, &host.call("1", 1), HTTP, &wanted)
            .await
            .unwrap_err();
        assert_eq!(failure.verdict, Verdict::NothingDone, "{failure}");
        assert!(failure.message.contains("begins with `/`"), "{failure}");
        let failure = failed_look(&provider, &host.call("1", 2), HTTP, lost(&wanted)).await;
        assert_eq!(failure.verdict, Verdict::CannotTell, "{failure}");
    }
    assert!(site.lock().unwrap().objects.is_empty());
}

#[tokio::test]
async fn a_pointer_that_is_none_is_told_before_anything_is_made() {
    let (provider, url) = (HttpProvider::default(), "http://127.0.0.1:1");
    let more = json!({"id": "id", "find": {"items": "items"}, "attributes": {"a": "b"}});
    let wrong = provider.validate(HTTP, &named(url, more), &[]).await;
    let at: Vec<String> = wrong.iter().map(|one| one.path.to_string()).collect();
    assert_eq!(at, ["id", "find.items", "attributes.a"]);
}

#[tokio::test]
async fn what_a_cluster_has_forgotten_to_have_made_is_found_by_its_own_mark() {
    let (host, provider, (url, site)) = (Host::new(), HttpProvider::default(), serve().await);
    let marked = json!({"name": "web", "size": 2, "owner": "{instance}"});
    let by_mark = json!({"body": marked, "find": {"path": "?owner={instance}"}});
    for more in [json!({"body": marked}), by_mark] {
        let wanted = named(&url, more);
        let left = async |call: &Call| {
            let request = LookUpRequest {
                type_name: HTTP,
                properties: Some(&wanted),
            };
            provider.left_by_another_cluster(&call.ctx, request).await
        };
        assert_eq!(left(&host.call("1", 2)).await, Ok(None));
        let made = done(create(&provider, &host.call("1", 1), HTTP, &wanted).await);
        assert_eq!(left(&host.call("1", 2)).await, Ok(Some(made.physical_id)));
        assert_eq!(left(&host.call("2", 2)).await, Ok(None));
        site.lock().unwrap().objects.clear();
    }
}

#[tokio::test]
async fn a_new_cluster_takes_over_what_is_in_its_place_or_as_declared() {
    let (host, provider, (url, site)) = (Host::new(), HttpProvider::default(), serve().await);
    let left = async |call: &Call, wanted: &Values| {
        let request = LookUpRequest {
            type_name: HTTP,
            properties: Some(wanted),
        };
        provider.left_by_another_cluster(&call.ctx, request).await
    };
    let marked = json!({"name": "web", "size": 2, "owner": "{instance}"});
    let all = [page(&url, json!({})), named(&url, json!({"body": marked}))];
    let (call, mut lost) = (host.call("1", 2), host.call("7", 1));
    lost.ctx.instance_id = "lost-7".to_owned();
    for wanted in &all {
        assert_eq!(left(&call, wanted).await, Ok(None));
        let before = done(create(&provider, &lost, HTTP, wanted).await);
        let id = left(&call, wanted).await.unwrap();
        assert_eq!(id.as_ref(), Some(&before.physical_id));
        let request = ImportRequest {
            type_name: HTTP,
            physical_id: &before.physical_id,
            properties: wanted,
            private: &[],
        };
        let made = provider.import(&call.ctx, request).await.unwrap();
        assert_eq!(made.physical_id, before.physical_id);
    }
    // One that this cluster has made is another resource's, and one that is not as declared may be anybody's.
    let objects = || site.lock().unwrap();
    objects().objects.retain(|path, _| path == "/page");
    done(create(&provider, &host.call("2", 1), HTTP, &all[1]).await);
    let theirs = json!({"id": "theirs", "name": "web", "size": 3, "owner": "lost-8"});
    objects()
        .objects
        .insert("/things/theirs".to_owned(), theirs);
    assert_eq!(left(&call, &all[1]).await, Ok(None));
    for id in ["one", "two"] {
        let theirs = json!({"id": id, "name": "web", "size": 2, "owner": "lost-8"});
        objects().objects.insert(format!("/things/{id}"), theirs);
    }
    let failure = left(&call, &all[1]).await.unwrap_err();
    assert!(failure.message.contains("one, two"), "{failure}");
}
