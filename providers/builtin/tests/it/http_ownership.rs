//! Tests that `Anneal::Http` never replaces or deletes an object that has another owner. The
//! provider must still recognize its own object if the response to the create was lost.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use crate::support::{
    Call, Host, create, delete, expect_done, expect_present, failed_probe, prior, probe, update,
    values,
};
use anneal_provider::{
    ActionKind, Aim, Applied, FailureClass, FailureEffect, HttpProvider, ImportRequest,
    LookUpRequest, Observed, Provider, ReadRequest, Values,
};
use axum::body::Bytes;
use axum::extract::State;
use axum::http::{HeaderMap, Method, StatusCode, Uri};
use axum::response::{IntoResponse, Response};
use axum::{Router, routing::any};
use serde_json::{Value, json};

const HTTP: &str = "Anneal::Http";

/// A fake REST API that stores objects by path. Names are not unique. A request takes effect only
/// once per idempotency key, and reusing a key with a different body is an error.
#[derive(Default)]
pub(crate) struct FakeSite {
    pub(crate) objects: BTreeMap<String, Value>,
    keys: BTreeMap<String, (Value, String)>,
    /// Execute the next mutating request, but return an error.
    pub(crate) drop_response: bool,
    /// Return an error for the next mutating request without executing it.
    drop_request: bool,
    /// The number of upcoming reads that wrongly return 404.
    pub(crate) false_not_found: u32,
    /// Answer 404 to every request, like a proxy that has lost its backend.
    pub(crate) is_down: bool,
    /// The status with which every read is refused.
    refuses_reads: Option<StatusCode>,
}

type Shared = Arc<Mutex<FakeSite>>;

pub(crate) async fn serve() -> (String, Shared) {
    let site = Shared::default();
    let router = Router::new()
        .fallback(any(handle_request))
        .with_state(Arc::clone(&site));
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    tokio::spawn(async { axum::serve(listener, router).await });
    (url, site)
}

async fn handle_request(
    State(site): State<Shared>,
    method: Method,
    uri: Uri,
    headers: HeaderMap,
    body: Bytes,
) -> Response {
    let mut site = site.lock().unwrap();
    if site.is_down {
        return StatusCode::NOT_FOUND.into_response();
    }
    let changes = method != Method::GET;
    if changes && std::mem::take(&mut site.drop_request) {
        return StatusCode::BAD_GATEWAY.into_response();
    }
    if !changes && let Some(status) = site.refuses_reads {
        return status.into_response();
    }
    if !changes && site.false_not_found > 0 {
        site.false_not_found -= 1;
        return StatusCode::NOT_FOUND.into_response();
    }
    let is_conditional = headers.get("if-none-match").is_some_and(|tag| tag == "*");
    if is_conditional && site.objects.contains_key(uri.path()) {
        return StatusCode::PRECONDITION_FAILED.into_response();
    }
    let key = headers.get("idempotency-key");
    let key = key.map(|key| key.to_str().unwrap().to_owned());
    let body: Value = serde_json::from_slice(&body).unwrap_or_default();
    let done = site.execute(&method, &uri, key, body);
    if changes && std::mem::take(&mut site.drop_response) {
        return StatusCode::BAD_GATEWAY.into_response();
    }
    done
}

impl FakeSite {
    fn execute(
        &mut self,
        method: &Method,
        uri: &Uri,
        key: Option<String>,
        body: Value,
    ) -> Response {
        let path = uri.path().to_owned();
        let respond =
            |status: StatusCode, object: &Value| (status, object.to_string()).into_response();
        match (method.as_str(), uri.query()) {
            ("POST", _) => {
                let known = key.as_ref().and_then(|key| self.keys.get(key));
                match known {
                    Some((first, _)) if *first != body => {
                        return StatusCode::UNPROCESSABLE_ENTITY.into_response();
                    }
                    Some((_, path)) => return respond(StatusCode::CREATED, &self.objects[path]),
                    None => {}
                }
                let id = (self.objects.len() + 1).to_string();
                let path = format!("{path}/{id}");
                if let Some(key) = key {
                    self.keys.insert(key, (body.clone(), path.clone()));
                }
                let mut object = body;
                object["id"] = json!(id);
                let response = respond(StatusCode::CREATED, &object);
                self.objects.insert(path, object);
                response
            }
            ("GET", Some(query)) => {
                let (field, name) = query.split_once('=').unwrap();
                let named = |object: &&Value| object[field] == name;
                let items: Vec<&Value> = self.objects.values().filter(named).collect();
                respond(StatusCode::OK, &json!(items))
            }
            ("GET", None) => match self.objects.get(&path) {
                Some(object) => respond(StatusCode::OK, object),
                None => StatusCode::NOT_FOUND.into_response(),
            },
            ("PUT", _) => {
                let response = respond(StatusCode::OK, &body);
                self.objects.insert(path, body);
                response
            }
            ("PATCH", Some("ignored")) => StatusCode::NO_CONTENT.into_response(),
            ("PATCH", _) => {
                let object = self
                    .objects
                    .get_mut(&path)
                    .unwrap()
                    .as_object_mut()
                    .unwrap();
                object.extend(values(body));
                object.retain(|_, value| !value.is_null());
                StatusCode::NO_CONTENT.into_response()
            }
            ("DELETE", Some("soft")) => {
                self.objects.get_mut(&path).unwrap()["name"] = "deleted".into();
                axum::response::Html("<html>Deleted</html>").into_response()
            }
            ("DELETE", _) => match self.objects.remove(&path) {
                Some(_) => StatusCode::NO_CONTENT.into_response(),
                None => StatusCode::NOT_FOUND.into_response(),
            },
            _ => StatusCode::METHOD_NOT_ALLOWED.into_response(),
        }
    }
}

/// Returns the properties of an object that is created by `PUT` at a fixed path.
fn page(url: &str, more: Value) -> Values {
    let mut page = values(json!({
        "url": url, "body": {"text": "ours"},
        "create": {"method": "PUT", "path": "/page"}, "read": {"path": "/page"}, "delete": {"path": "/page"},
    }));
    page.extend(values(more));
    page.retain(|_, value| !value.is_null());
    page
}

/// Returns the properties of an object that is looked up by a non-unique name.
pub(crate) fn named(url: &str, more: Value) -> Values {
    let mut named = values(json!({
        "url": format!("{url}/things"), "body": {"name": "web"},
        "create": {}, "read": {"path": "/{id}"}, "delete": {"path": "/{id}"}, "find": {"path": "?name=web"},
    }));
    named.extend(values(more));
    named.retain(|_, value| !value.is_null());
    named
}

pub(crate) fn lost_create(properties: &Values) -> Aim<'_> {
    Aim::new(ActionKind::Create, Some(properties))
}

#[tokio::test]
async fn put_after_false_not_found_does_not_overwrite_existing_object() {
    let (host, provider, (url, site)) = (Host::new(), HttpProvider::default(), serve().await);
    let (call, theirs) = (host.call("1", 1), json!({"text": "theirs"}));
    let create_unseen = async |more: Value, false_not_found| {
        {
            let mut site = site.lock().unwrap();
            site.objects.insert("/page".to_owned(), theirs.clone());
            site.false_not_found = false_not_found;
        }
        let applied = create(&provider, &call, HTTP, &page(&url, more)).await;
        (applied, site.lock().unwrap().objects["/page"].clone())
    };
    for false_not_found in [1, 2] {
        let (applied, object) = create_unseen(json!({}), false_not_found).await;
        assert!(
            matches!(applied, Ok(Applied::Conflict { .. })),
            "{applied:?}"
        );
        assert_eq!(object, theirs);
    }
    // An `If-None-Match` header in the template overrides the provider's default, so this create
    // overwrites the existing object.
    let (applied, object) = create_unseen(json!({"headers": {"if-none-match": "\"1\""}}), 1).await;
    expect_done(applied);
    assert_eq!(object["text"], "ours");
}

#[tokio::test]
async fn failed_read_stops_the_create_unless_the_url_is_known_to_be_unreadable() {
    let (host, provider, (url, site)) = (Host::new(), HttpProvider::default(), serve().await);
    let (forbidden, unsupported) = (StatusCode::FORBIDDEN, StatusCode::METHOD_NOT_ALLOWED);
    for (status, more, is_sent) in [
        (forbidden, json!({}), false),
        (forbidden, json!({"read": null}), false),
        (forbidden, json!({"create": {"path": "/page"}}), false),
        (unsupported, json!({}), false),
        (unsupported, json!({"read": null}), true),
        (forbidden, json!({"read_needs_create": true}), true),
    ] {
        *site.lock().unwrap() = FakeSite {
            refuses_reads: Some(status),
            ..FakeSite::default()
        };
        let wanted = page(&url, more);
        let applied = create(&provider, &host.call("1", 1), HTTP, &wanted).await;
        assert_eq!(site.lock().unwrap().objects.is_empty(), !is_sent);
        if is_sent {
            expect_done(applied);
            continue;
        }
        let failure = applied.unwrap_err();
        assert!(failure.message.contains("read_needs_create"), "{failure}");
        assert_eq!(failure.verdict, FailureEffect::NothingDone);
        assert!(failure.class == FailureClass::Transient && !failure.is_final());
    }
}

#[tokio::test]
async fn update_with_an_unknown_outcome_is_retried_only_if_that_is_safe() {
    let (host, provider, (url, site)) = (Host::new(), HttpProvider::default(), serve().await);
    let call = host.call("1", 1);
    for (method, more, is_retried) in [
        ("POST", json!({"read": null}), false),
        ("PATCH", json!({"read": null}), false),
        ("PUT", json!({"read": null}), true),
        ("POST", json!({}), true),
        // The retry would carry another key.
        (
            "POST",
            json!({"read": null, "idempotency_header": "idempotency-key"}),
            false,
        ),
    ] {
        *site.lock().unwrap() = FakeSite::default();
        let mut wanted = page(&url, more);
        wanted.insert(
            "update".to_owned(),
            json!({"method": method, "path": "/page"}),
        );
        let created = expect_done(create(&provider, &call, HTTP, &wanted).await);
        wanted["body"]["text"] = "edited".into();
        site.lock().unwrap().drop_response = true;
        let updated = update(&provider, &call, HTTP, &created, &wanted).await;
        assert_eq!(updated.unwrap_err().is_final(), !is_retried, "{wanted:?}");
    }
}

#[tokio::test]
async fn repeated_put_recognizes_its_own_object_without_overwriting_it() {
    let (host, provider, (url, site)) = (Host::new(), HttpProvider::default(), serve().await);
    let tagged = page(&url, json!({"body": {"text": "ours", "by": "{instance}"}}));
    site.lock().unwrap().drop_response = true;
    create(&provider, &host.call("1", 1), HTTP, &tagged)
        .await
        .unwrap_err();
    site.lock().unwrap().objects.get_mut("/page").unwrap()["rows"] = json!(3);
    expect_done(create(&provider, &host.call("1", 2), HTTP, &tagged).await);
    assert_eq!(site.lock().unwrap().objects["/page"]["rows"], 3);
}

#[tokio::test]
async fn put_does_not_overwrite_existing_object() {
    let (host, provider, (url, site)) = (Host::new(), HttpProvider::default(), serve().await);
    let theirs = json!({"text": "theirs"});
    site.lock()
        .unwrap()
        .objects
        .insert("/page".to_owned(), theirs.clone());
    // An object already exists at `/page`, so creating the resource must report a conflict. This
    // also holds without a `read` request: the provider then checks the create request's path with
    // a `GET`.
    for (token, more) in [json!({}), json!({"read": null})].into_iter().enumerate() {
        let call = host.call("1", token as u64 + 1);
        let applied = create(&provider, &call, HTTP, &page(&url, more))
            .await
            .unwrap();
        let Applied::Conflict { message, .. } = applied else {
            panic!("expected a conflict, got {applied:?}");
        };
        assert!(message.contains("adopt: true"), "{message}");
        assert_eq!(site.lock().unwrap().objects["/page"], theirs);
    }
    let adopting = page(&url, json!({"adopt": true}));
    let created = expect_done(create(&provider, &host.call("1", 3), HTTP, &adopting).await);
    assert_eq!(site.lock().unwrap().objects["/page"]["text"], "ours");
    assert_eq!(
        delete(&provider, &host.call("1", 4), HTTP, &created).await,
        Ok(Applied::Deleted)
    );
    expect_done(create(&provider, &host.call("2", 5), HTTP, &page(&url, json!({}))).await);
}

#[tokio::test]
async fn lost_put_is_found_only_by_the_host_that_sent_it() {
    let (host, provider, (url, site)) = (Host::new(), HttpProvider::default(), serve().await);
    let wanted = page(&url, json!({}));
    site.lock().unwrap().drop_response = true;
    create(&provider, &host.call("1", 1), HTTP, &wanted)
        .await
        .unwrap_err();
    assert!(
        expect_present(probe(&provider, &host.call("1", 2), HTTP, lost_create(&wanted)).await)
            .as_aimed
    );
    // Before the create, the original host recorded locally that the URL was unused. Another host
    // lacks that record, so it cannot tell whether this create produced the object.
    let elsewhere = Host::new();
    let failure = failed_probe(
        &provider,
        &elsewhere.call("1", 3),
        HTTP,
        lost_create(&wanted),
    )
    .await;
    assert_eq!(failure.verdict, FailureEffect::CannotTell);
    assert!(
        failure.message.contains("anneal resource resolve"),
        "{failure}"
    );
}

#[tokio::test]
async fn tagged_object_is_recognized_from_any_host() {
    let (host, provider, (url, site)) = (Host::new(), HttpProvider::default(), serve().await);
    let wanted = page(
        &url,
        json!({"body": {"text": "ours", "owner": "{instance}"}}),
    );
    site.lock().unwrap().drop_response = true;
    create(&provider, &host.call("1", 1), HTTP, &wanted)
        .await
        .unwrap_err();
    let elsewhere = Host::new();
    let observed = probe(
        &provider,
        &elsewhere.call("1", 2),
        HTTP,
        lost_create(&wanted),
    )
    .await;
    assert!(expect_present(observed).as_aimed);
    let others = probe(
        &provider,
        &elsewhere.call("2", 3),
        HTTP,
        lost_create(&wanted),
    )
    .await;
    assert_eq!(others, Observed::absent());
}

#[tokio::test]
async fn lost_create_claims_only_new_objects_with_its_name() {
    let (host, provider, (url, site)) = (Host::new(), HttpProvider::default(), serve().await);
    let theirs = json!({"id": "theirs", "name": "web"});
    site.lock()
        .unwrap()
        .objects
        .insert("/things/theirs".to_owned(), theirs);
    let wanted = named(&url, json!({}));
    // The server fails the create without executing it. The probe must not mistake the pre-existing
    // object with the same name for the result of that create.
    site.lock().unwrap().drop_request = true;
    create(&provider, &host.call("1", 1), HTTP, &wanted)
        .await
        .unwrap_err();
    let observed = probe(&provider, &host.call("1", 2), HTTP, lost_create(&wanted)).await;
    assert_eq!(observed, Observed::absent());
    // The create succeeds, but its response is lost.
    site.lock().unwrap().drop_response = true;
    create(&provider, &host.call("1", 3), HTTP, &wanted)
        .await
        .unwrap_err();
    let observed =
        expect_present(probe(&provider, &host.call("1", 4), HTTP, lost_create(&wanted)).await);
    assert_eq!(observed.made.physical_id, "2");
    assert_eq!(
        delete(&provider, &host.call("1", 5), HTTP, &observed.made).await,
        Ok(Applied::Deleted)
    );
    let leftover: Vec<String> = site.lock().unwrap().objects.keys().cloned().collect();
    assert_eq!(leftover, ["/things/theirs"]);
    // Only the original host recorded which objects existed before the create. Another host cannot
    // tell whether the create produced an object with this name. Its probe therefore fails, unless
    // `idempotency_header` is set.
    let elsewhere = Host::new();
    let failure = failed_probe(
        &provider,
        &elsewhere.call("2", 6),
        HTTP,
        lost_create(&wanted),
    )
    .await;
    assert_eq!(failure.verdict, FailureEffect::CannotTell);
    let keyed = named(&url, json!({"idempotency_header": "Idempotency-Key"}));
    let observed = expect_present(
        probe(
            &provider,
            &elsewhere.call("2", 7),
            HTTP,
            lost_create(&keyed),
        )
        .await,
    );
    assert_ne!(observed.made.physical_id, "theirs");
}

#[tokio::test]
async fn resent_create_keeps_its_original_payload() {
    let (host, provider, (url, site)) = (Host::new(), HttpProvider::default(), serve().await);
    let body = json!({"name": "web", "token": "{token}"});
    let more = json!({"body": body, "find": null, "idempotency_header": "Idempotency-Key"});
    let wanted = named(&url, more);
    site.lock().unwrap().drop_response = true;
    create(&provider, &host.call("1", 1), HTTP, &wanted)
        .await
        .unwrap_err();
    // A probe resends the create request. Another host cannot reproduce the original body, because
    // it does not know the value of `{token}`. The server rejects a different body under the same
    // idempotency key, so the probe is inconclusive.
    let elsewhere = Host::new();
    let failure = failed_probe(
        &provider,
        &elsewhere.call("1", 2),
        HTTP,
        lost_create(&wanted),
    )
    .await;
    assert_eq!(failure.verdict, FailureEffect::CannotTell, "{failure}");
    for token in 3..5 {
        let observed = probe(
            &provider,
            &host.call("1", token),
            HTTP,
            lost_create(&wanted),
        )
        .await;
        assert_eq!(expect_present(observed).made.physical_id, "1");
    }
    let created = expect_done(create(&provider, &host.call("1", 5), HTTP, &wanted).await);
    assert_eq!(created.attributes["body"]["token"], "1");
    assert_eq!(site.lock().unwrap().objects.len(), 1);
}

#[tokio::test]
async fn invalid_id_pointer_prevents_create() {
    let (host, provider, (url, site)) = (Host::new(), HttpProvider::default(), serve().await);
    // Template validation cannot check values that come from other resources, so `create` and the
    // probe must check the pointers too.
    for more in [
        json!({"id": "id"}),
        json!({"find": {"path": "?name=web", "items": "items"}}),
    ] {
        let wanted = named(&url, more);
        let failure = create(&provider, &host.call("1", 1), HTTP, &wanted)
            .await
            .unwrap_err();
        assert_eq!(failure.verdict, FailureEffect::NothingDone, "{failure}");
        assert!(failure.message.contains("must start with `/`"), "{failure}");
        let failure = failed_probe(&provider, &host.call("1", 2), HTTP, lost_create(&wanted)).await;
        assert_eq!(failure.verdict, FailureEffect::CannotTell, "{failure}");
    }
    assert!(site.lock().unwrap().objects.is_empty());
}

#[tokio::test]
async fn invalid_json_pointers_fail_validation() {
    let (provider, url) = (HttpProvider::default(), "http://127.0.0.1:1");
    let more = json!({"id": "id", "find": {"items": "items"}, "attributes": {"a": "b"}});
    let wrong = provider.validate(HTTP, &named(url, more), &[]).await;
    let at: Vec<String> = wrong.iter().map(|one| one.path.to_string()).collect();
    assert_eq!(at, ["id", "find.items", "attributes.a"]);
}

#[tokio::test]
async fn forgotten_object_is_found_by_its_tag() {
    let (host, provider, (url, site)) = (Host::new(), HttpProvider::default(), serve().await);
    let marked = json!({"name": "web", "size": 2, "owner": "{instance}"});
    let by_mark = json!({"body": marked, "find": {"path": "?owner={instance}"}});
    for more in [json!({"body": marked}), by_mark] {
        let wanted = named(&url, more);
        let leftover = async |call: &Call| {
            let request = LookUpRequest {
                type_name: HTTP,
                properties: Some(&wanted),
            };
            provider.left_by_another_cluster(&call.ctx, request).await
        };
        assert_eq!(leftover(&host.call("1", 2)).await, Ok(None));
        let created = expect_done(create(&provider, &host.call("1", 1), HTTP, &wanted).await);
        assert_eq!(
            leftover(&host.call("1", 2)).await,
            Ok(Some(created.physical_id))
        );
        assert_eq!(leftover(&host.call("2", 2)).await, Ok(None));
        site.lock().unwrap().objects.clear();
    }
}

#[tokio::test]
async fn new_cluster_adopts_object_by_path_or_matching_fields() {
    let (host, provider, (url, site)) = (Host::new(), HttpProvider::default(), serve().await);
    let leftover = async |call: &Call, wanted: &Values| {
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
        assert_eq!(leftover(&call, wanted).await, Ok(None));
        let before = expect_done(create(&provider, &lost, HTTP, wanted).await);
        let id = leftover(&call, wanted).await.unwrap();
        assert_eq!(id.as_ref(), Some(&before.physical_id));
        let request = ImportRequest {
            type_name: HTTP,
            physical_id: &before.physical_id,
            properties: wanted,
            private: &[],
        };
        let imported = provider.import(&call.ctx, request).await.unwrap();
        assert_eq!(imported.physical_id, before.physical_id);
    }
    // Neither object can be adopted: the first belongs to another resource of this cluster, and the
    // second differs from the declaration.
    let objects = || site.lock().unwrap();
    objects().objects.retain(|path, _| path == "/page");
    expect_done(create(&provider, &host.call("2", 1), HTTP, &all[1]).await);
    let theirs = json!({"id": "theirs", "name": "web", "size": 3, "owner": "lost-8"});
    objects()
        .objects
        .insert("/things/theirs".to_owned(), theirs);
    assert_eq!(leftover(&call, &all[1]).await, Ok(None));
    for id in ["one", "two"] {
        let theirs = json!({"id": id, "name": "web", "size": 2, "owner": "lost-8"});
        objects().objects.insert(format!("/things/{id}"), theirs);
    }
    let failure = leftover(&call, &all[1]).await.unwrap_err();
    assert!(failure.message.contains("one, two"), "{failure}");
}

#[tokio::test]
async fn items_pointer_that_does_not_match_is_not_absence() {
    let (host, provider, (url, _site)) = (Host::new(), HttpProvider::default(), serve().await);
    let wanted = named(
        &url,
        json!({"find": {"path": "?name=web", "items": "/results"}}),
    );
    let failure = failed_probe(&provider, &host.call("1", 1), HTTP, lost_create(&wanted)).await;
    assert_eq!(failure.verdict, FailureEffect::CannotTell, "{failure}");
    assert!(failure.message.contains("`find.items`"), "{failure}");
}

#[tokio::test]
async fn only_the_tag_in_an_object_proves_a_duplicate() {
    let (host, provider, (url, site)) = (Host::new(), HttpProvider::default(), serve().await);
    let call = host.call("1", 1);
    let body = json!({"name": "web", "owner": "{instance}"});
    // The service ignores the header, and so also returns the objects of other owners.
    let find = json!({"path": "?name=web", "headers": {"X-Owner": "{instance}"}});
    let wanted = named(&url, json!({"body": body, "find": find}));
    let own = expect_done(create(&provider, &call, HTTP, &wanted).await);
    expect_done(create(&provider, &call, HTTP, &wanted).await);
    expect_done(create(&provider, &host.call("2", 1), HTTP, &wanted).await);
    let untagged = json!({"id": "4", "name": "web"});
    site.lock()
        .unwrap()
        .objects
        .insert("/things/4".to_owned(), untagged);

    let request = ReadRequest {
        type_name: HTTP,
        prior: prior(&own),
        aim: None,
    };
    let duplicates = provider.duplicates(&call.ctx, request).await.unwrap();
    let duplicates: Vec<_> = (duplicates.iter())
        .map(|duplicate| (duplicate.physical_id.as_str(), duplicate.is_proven))
        .collect();
    assert_eq!(duplicates, [("2", true), ("4", false)]);
}

#[tokio::test]
async fn edit_of_a_fixed_path_replaces_the_object() {
    let (host, provider, (url, site)) = (Host::new(), HttpProvider::default(), serve().await);
    let at = |path: &str| {
        let (put, other) = (
            json!({"method": "PUT", "path": path}),
            json!({"path": path}),
        );
        page(
            &url,
            json!({"create": put, "update": put, "read": other, "delete": other}),
        )
    };
    let call = host.call("1", 1);
    let object = expect_done(create(&provider, &call, HTTP, &at("/ours")).await);
    let mut with_option = at("/ours");
    with_option["create"]["path"] = json!("/ours?timeout=60");
    expect_done(update(&provider, &call, HTTP, &object, &with_option).await);
    let applied = update(&provider, &call, HTTP, &object, &at("/theirs")).await;
    assert!(
        matches!(applied, Ok(Applied::NeedsReplace { .. })),
        "{applied:?}"
    );
    assert!(!site.lock().unwrap().objects.contains_key("/theirs"));
}

#[tokio::test]
async fn single_false_not_found_does_not_make_an_object_missing() {
    let (host, provider, (url, site)) = (Host::new(), HttpProvider::default(), serve().await);
    let call = host.call("1", 1);
    for properties in [page(&url, json!({})), named(&url, json!({}))] {
        let object = expect_done(create(&provider, &call, HTTP, &properties).await);
        let request = ReadRequest {
            type_name: HTTP,
            prior: prior(&object),
            aim: None,
        };
        site.lock().unwrap().false_not_found = 1;
        let failure = provider.read(&call.ctx, request).await.unwrap_err();
        assert!(failure.message.contains("may still exist"), "{failure}");
        site.lock().unwrap().objects.clear();
        let observed = provider.read(&call.ctx, request).await;
        assert!(
            matches!(observed, Ok(Observed::Absent { .. })),
            "{observed:?}"
        );
    }
}
