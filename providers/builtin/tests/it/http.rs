//! Tests for `Anneal::Http` against a fake REST API with injected faults.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::{Duration, SystemTime};

use crate::support::{
    Host, create, delete, expect_done, expect_present, failed_probe, format_differences, prior,
    probe, read, update, values,
};
use anneal_provider::{
    ActionKind, Aim, Applied, BootTime, FailureClass, FailureEffect, HttpProvider, Observed,
    PartialProperties, PlanRequest, PlannedAction, Provider, Values,
};
use axum::body::Bytes;
use axum::extract::State;
use axum::http::{HeaderMap, Method, StatusCode, Uri};
use axum::response::{IntoResponse, Response};
use axum::{Router, routing::any};
use serde_json::{Value, json};

const HTTP: &str = "Anneal::Http";

/// A fake REST collection that honours idempotency keys and supports injected responses.
#[derive(Default)]
struct FakeApi {
    objects: BTreeMap<String, Value>,
    keys: BTreeMap<String, String>,
    calls: Vec<String>,
    /// A response to return for the next request, without executing it.
    fail_before: Option<Response>,
    /// If set, the next request takes effect but gets this response instead of the normal response.
    fail_after: Option<Response>,
    hangs: bool,
}

type Shared = Arc<Mutex<FakeApi>>;

async fn serve() -> (String, Shared) {
    let api = Shared::default();
    let router = Router::new()
        .fallback(any(handle_request))
        .with_state(Arc::clone(&api));
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    tokio::spawn(async { axum::serve(listener, router).await });
    (url, api)
}

async fn handle_request(
    State(api): State<Shared>,
    method: Method,
    uri: Uri,
    headers: HeaderMap,
    body: Bytes,
) -> Response {
    if api.lock().unwrap().hangs {
        std::future::pending::<()>().await;
    }
    let mut api = api.lock().unwrap();
    let header = |name: &str| {
        headers
            .get(name)
            .and_then(|value| value.to_str().ok())
            .unwrap_or("-")
            .to_owned()
    };
    api.calls.push(format!(
        "{method} {uri} {} {}",
        header("idempotency-key"),
        header("fencing-token")
    ));
    if let Some(refusal) = api.fail_before.take() {
        return refusal;
    }
    let body: Value = serde_json::from_slice(&body).unwrap_or_default();
    let done = api.execute(&method, &uri, &header("idempotency-key"), body);
    api.fail_after.take().unwrap_or(done)
}

impl FakeApi {
    fn execute(&mut self, method: &Method, uri: &Uri, key: &str, body: Value) -> Response {
        let id = uri
            .path()
            .trim_start_matches("/things")
            .trim_start_matches('/')
            .to_owned();
        let ok = |object: &Value| (StatusCode::OK, object.to_string()).into_response();
        match method.as_str() {
            "POST" => {
                let next = (self.objects.len() + 1).to_string();
                let id = self.keys.entry(key.to_owned()).or_insert(next).clone();
                let mut object = body;
                object["id"] = json!(id);
                object["etag"] = json!("e1");
                self.objects.insert(id, object.clone());
                (StatusCode::CREATED, object.to_string()).into_response()
            }
            "GET" if id.is_empty() => {
                let tag = uri.query().unwrap_or_default().trim_start_matches("tag=");
                let found: Vec<&Value> = self
                    .objects
                    .values()
                    .filter(|object| object["tag"] == tag)
                    .collect();
                ok(&json!({"items": found}))
            }
            "GET" => self
                .objects
                .get(&id)
                .map_or(StatusCode::NOT_FOUND.into_response(), ok),
            "PUT" => match self.objects.get_mut(&id) {
                Some(object) => {
                    *object = body;
                    object["id"] = json!(id);
                    ok(object)
                }
                None => StatusCode::NOT_FOUND.into_response(),
            },
            "DELETE" => match self.objects.remove(&id) {
                Some(_) => StatusCode::NO_CONTENT.into_response(),
                None => StatusCode::NOT_FOUND.into_response(),
            },
            _ => StatusCode::METHOD_NOT_ALLOWED.into_response(),
        }
    }
}

fn object_properties(url: &str) -> Values {
    values(json!({
        "url": format!("{url}/things"),
        "body": {"name": "web", "size": 2, "tag": "{instance}"},
        "create": {}, "read": {"path": "/{id}"}, "update": {"path": "/{id}"}, "delete": {"path": "/{id}"},
        "find": {"path": "?tag={instance}", "items": "/items"},
        "attributes": {"version": "/etag"},
        "idempotency_header": "Idempotency-Key", "fencing_header": "Fencing-Token",
    }))
}

/// No read precedes a write to an untagged object, so an injected response reaches the write.
fn untagged_properties(url: &str) -> Values {
    let mut properties = object_properties(url);
    properties["body"]["tag"] = "none".into();
    properties
}

#[tokio::test]
async fn partial_list_and_pending_create_do_not_prove_absence() {
    let (host, provider, (url, api)) = (Host::new(), HttpProvider::default(), serve().await);
    let (call, mut properties) = (host.call("1", 1), object_properties(&url));
    let answer = |response: Response| api.lock().unwrap().fail_before = Some(response);
    answer((StatusCode::ACCEPTED, r#"{"id": "9"}"#).into_response());
    let pending = expect_done(create(&provider, &call, HTTP, &properties).await);
    let failure = delete(&provider, &call, HTTP, &pending).await.unwrap_err();
    assert!(failure.message.contains("status 202"), "{failure}");

    properties.remove("idempotency_header");
    properties["find"]["path"] = "".into();
    let page = r#"{"items": [{"id": "5", "tag": "other"}]}"#;
    answer(([("link", r#"<?page=2>; rel="next""#)], page).into_response());
    let lost = Aim::new(ActionKind::Create, Some(&properties));
    let failure = crate::support::failed_probe(&provider, &call, HTTP, lost).await;
    assert!(failure.message.contains("partial list"), "{failure}");
}

#[tokio::test]
async fn object_is_created_read_updated_and_deleted() {
    let (host, provider, (url, api)) = (Host::new(), HttpProvider::default(), serve().await);
    let call = host.call("1", 7);
    assert!(
        provider
            .validate(HTTP, &object_properties(&url), &[])
            .await
            .is_empty()
    );
    let object = expect_done(create(&provider, &call, HTTP, &object_properties(&url)).await);
    assert_eq!(
        (object.physical_id.as_str(), &object.attributes["version"]),
        ("1", &json!("e1"))
    );
    assert_eq!(
        api.lock().unwrap().calls,
        ["POST /things cluster-1-create-1 7", "GET /things/1 - 7"]
    );
    assert!(expect_present(read(&provider, &call, HTTP, &object).await).as_aimed);

    let mut bigger = object_properties(&url);
    bigger["body"]["size"] = json!(3);
    let request = PlanRequest {
        type_name: HTTP,
        prior: Some(prior(&object)),
        properties: &bigger,
        unknown: &[],
        config: &serde_json::Value::Null,
    };
    assert!(matches!(
        provider.plan(request).await.unwrap().action,
        PlannedAction::Update { .. }
    ));
    let object = expect_done(update(&provider, &call, HTTP, &object, &bigger).await);
    assert_eq!(api.lock().unwrap().objects["1"]["size"], json!(3));

    // After an external change, only declared fields count as drift. Fields added by the server are
    // ignored.
    api.lock().unwrap().objects.insert(
        "1".to_owned(),
        json!({"id": "1", "name": "web", "size": 9, "at": 5}),
    );
    let observed = expect_present(read(&provider, &call, HTTP, &object).await);
    assert_eq!(format_differences(&observed), ["body.size: 3 is 9"]);
    expect_done(update(&provider, &call, HTTP, &object, &bigger).await);
    assert!(expect_present(read(&provider, &call, HTTP, &object).await).as_aimed);

    assert_eq!(
        delete(&provider, &call, HTTP, &object).await.unwrap(),
        Applied::Deleted
    );
    assert_eq!(
        delete(&provider, &call, HTTP, &object).await.unwrap(),
        Applied::Gone
    );
    assert_eq!(
        read(&provider, &call, HTTP, &object).await,
        Observed::absent()
    );
    assert_eq!(
        update(&provider, &call, HTTP, &object, &bigger)
            .await
            .unwrap(),
        Applied::Gone
    );
}

#[tokio::test]
async fn lost_create_is_found_by_tag_and_repeated_idempotently() {
    let (host, provider, (url, api)) = (Host::new(), HttpProvider::default(), serve().await);
    let wanted = object_properties(&url);
    let aim = Aim::new(ActionKind::Create, Some(&wanted));
    assert_eq!(
        probe(&provider, &host.call("1", 1), HTTP, aim).await,
        Observed::absent()
    );

    // The server creates the object but returns an error.
    api.lock().unwrap().fail_after = Some(StatusCode::BAD_GATEWAY.into_response());
    let failure = create(&provider, &host.call("1", 2), HTTP, &wanted)
        .await
        .unwrap_err();
    assert_eq!(
        (failure.class, failure.verdict),
        (FailureClass::Transient, FailureEffect::Unknown)
    );
    let observed = expect_present(probe(&provider, &host.call("1", 3), HTTP, aim).await);
    assert_eq!(
        (observed.as_aimed, observed.made.physical_id.as_str()),
        (true, "1")
    );
    expect_done(create(&provider, &host.call("1", 4), HTTP, &wanted).await);
    assert_eq!(api.lock().unwrap().objects.len(), 1);
    assert_eq!(
        probe(&provider, &host.call("2", 5), HTTP, aim).await,
        Observed::absent()
    );
}

#[tokio::test]
async fn lost_create_is_probed_by_resending_idempotency_key() {
    let (host, provider, (url, api)) = (Host::new(), HttpProvider::default(), serve().await);
    let mut keyed = object_properties(&url);
    keyed.remove("find");
    let aim = Aim::new(ActionKind::Create, Some(&keyed));
    api.lock().unwrap().fail_after = Some(StatusCode::BAD_GATEWAY.into_response());
    create(&provider, &host.call("1", 1), HTTP, &keyed)
        .await
        .unwrap_err();
    // The server created the object despite returning 502, so the probe must find the object. If
    // the probe reported `Absent`, removing the resource would leak the object.
    let observed = expect_present(probe(&provider, &host.call("1", 2), HTTP, aim).await);
    assert_eq!(
        (observed.as_aimed, observed.made.physical_id.as_str()),
        (true, "1")
    );
    assert_eq!(api.lock().unwrap().objects.len(), 1);
    delete(&provider, &host.call("1", 3), HTTP, &observed.made)
        .await
        .unwrap();

    // The probe resends the create request to learn whether the first attempt succeeded. A
    // rejection is inconclusive: the server may be refusing to create the same object twice, and a
    // 404 may come from a proxy.
    for status in [
        StatusCode::BAD_REQUEST,
        StatusCode::NOT_FOUND,
        StatusCode::UNPROCESSABLE_ENTITY,
    ] {
        api.lock().unwrap().fail_before = Some(status.into_response());
        let failure = failed_probe(&provider, &host.call("2", 4), HTTP, aim).await;
        assert_eq!(failure.verdict, FailureEffect::CannotTell, "{failure}");
        assert!(
            failure.message.contains("anneal resource resolve"),
            "{failure}"
        );
    }
    api.lock().unwrap().fail_before = Some(StatusCode::UNAUTHORIZED.into_response());
    let failure = failed_probe(&provider, &host.call("2", 5), HTTP, aim).await;
    assert_eq!(failure.class, FailureClass::Permanent);
}

fn partially_known<'a>(properties: &'a Values, left_out: &'a [String]) -> Aim<'a> {
    Aim {
        certain: Some(PartialProperties {
            properties,
            left_out,
        }),
        ..Aim::new(ActionKind::Create, None)
    }
}

#[tokio::test]
async fn lost_create_with_unknown_body_is_found_without_resending() {
    let (host, provider, (url, api)) = (Host::new(), HttpProvider::default(), serve().await);
    let mut wanted = object_properties(&url);
    api.lock().unwrap().fail_after = Some(StatusCode::BAD_GATEWAY.into_response());
    create(&provider, &host.call("1", 1), HTTP, &wanted)
        .await
        .unwrap_err();
    wanted.remove("body");
    let body = ["body".to_owned()];
    let observed = expect_present(
        probe(
            &provider,
            &host.call("1", 2),
            HTTP,
            partially_known(&wanted, &body),
        )
        .await,
    );
    assert_eq!(observed.made.physical_id, "1");
    let nowhere = probe(
        &provider,
        &host.call("2", 3),
        HTTP,
        partially_known(&wanted, &body),
    )
    .await;
    assert_eq!(nowhere, Observed::absent());

    // If `url` is unknown as well as `body`, the provider does not know which server to query, so
    // the probe is inconclusive.
    let url_too = ["body".to_owned(), "url".to_owned()];
    let failure = failed_probe(
        &provider,
        &host.call("1", 4),
        HTTP,
        partially_known(&wanted, &url_too),
    )
    .await;
    assert_eq!(failure.verdict, FailureEffect::CannotTell, "{failure}");

    // Without `find`, the probe would have to resend the create request. That is impossible with an
    // incomplete body, so the probe must fail without contacting the server.
    wanted.remove("find");
    let calls = api.lock().unwrap().calls.len();
    let failure = failed_probe(
        &provider,
        &host.call("2", 5),
        HTTP,
        partially_known(&wanted, &body),
    )
    .await;
    assert_eq!(failure.verdict, FailureEffect::CannotTell, "{failure}");
    assert_eq!(api.lock().unwrap().calls.len(), calls);

    delete(&provider, &host.call("1", 6), HTTP, &observed.made)
        .await
        .unwrap();
    assert!(api.lock().unwrap().objects.is_empty());
}

#[tokio::test]
async fn unreported_create_is_recognized_by_the_tag_in_its_partial_body() {
    let (host, provider, (url, _api)) = (Host::new(), HttpProvider::default(), serve().await);
    let mut wanted = object_properties(&url);
    wanted["find"]["path"] = "/things?tag=web".into();
    wanted["body"] = json!({"tag": "web", "owner": "{instance}", "peer": 1});
    // After a successful create, the provider keeps no local record of the call. The probe below
    // must therefore recognize the object by its ownership tag.
    let created = create(&provider, &host.call("1", 1), HTTP, &wanted).await;
    created.unwrap();

    wanted["body"]["peer"] = Value::Null;
    let body = ["body".to_owned()];
    let aim = partially_known(&wanted, &body);
    let found = expect_present(probe(&provider, &host.call("1", 2), HTTP, aim).await);
    assert_eq!(found.made.physical_id, "1");
    let of_other_instance = probe(&provider, &host.call("2", 3), HTTP, aim).await;
    assert_eq!(of_other_instance, Observed::absent());
}

#[tokio::test]
async fn create_is_not_sent_if_the_lease_expires_while_connecting() {
    let (host, provider, (url, api)) = (Host::new(), HttpProvider::default(), serve().await);
    let (wanted, call) = (object_properties(&url), host.call("1", 1));
    let expire = async { call.lease.send_replace(BootTime::now()) };
    let (result, _) = tokio::join!(biased; create(&provider, &call, HTTP, &wanted), expire);
    let failure = result.unwrap_err();
    // On a busy machine, the call notices the lapse before the connection is ready.
    let reasons = ["before it was sent", "lease ended"];
    assert!(
        reasons.iter().any(|it| failure.message.contains(it)),
        "{failure}"
    );
    assert!(api.lock().unwrap().objects.is_empty());
}

#[tokio::test]
async fn inconclusive_probe_never_reports_absent() {
    let (host, provider, (url, api)) = (Host::new(), HttpProvider::default(), serve().await);
    let call = host.call("1", 1);
    let aim = |properties| Aim::new(ActionKind::Create, properties);
    let mut blind = object_properties(&url);
    blind.remove("find");
    blind.remove("idempotency_header");
    for aim in [aim(Some(&blind)), aim(None)] {
        let failure = failed_probe(&provider, &call, HTTP, aim).await;
        assert_eq!(failure.verdict, FailureEffect::CannotTell, "{failure}");
    }
    // Make the search by ownership tag return two objects, as a server that ignores the filter
    // would. Either could be the result of the interrupted create, so the probe must fail.
    let tagged = object_properties(&url);
    for id in ["1", "2"] {
        let object = json!({"id": id, "tag": "cluster-1"});
        api.lock().unwrap().objects.insert(id.to_owned(), object);
    }
    let failure = failed_probe(&provider, &call, HTTP, aim(Some(&tagged))).await;
    assert_eq!(failure.verdict, FailureEffect::CannotTell, "{failure}");
    assert!(failure.message.contains("2 objects"), "{failure}");
    // The server may respond with HTML, such as a login page. That response does not show whether
    // the object exists, so the probe must fail with a transient error.
    api.lock().unwrap().fail_before = Some((StatusCode::OK, "<html>").into_response());
    let failure = failed_probe(&provider, &call, HTTP, aim(Some(&tagged))).await;
    assert_eq!(
        (failure.class, failure.verdict),
        (FailureClass::Transient, FailureEffect::NothingDone)
    );

    let capabilities = &provider.schemas()[0].capabilities;
    assert!(capabilities.looks.holds(&blind) && !capabilities.finds.holds(&blind));
    assert!(capabilities.finds.holds(&tagged) && capabilities.fences.holds(&tagged));
    let neither = values(json!({"url": url, "create": {}}));
    assert!(!capabilities.looks.holds(&neither));
}

#[tokio::test]
async fn error_statuses_are_classified_and_retry_after_is_honoured() {
    let (host, provider, (url, api)) = (Host::new(), HttpProvider::default(), serve().await);
    let call = host.call("1", 1);
    let refused = async |status: StatusCode, wait: Option<&str>| {
        let headers: Vec<_> = wait
            .map(|wait| ("retry-after", wait.to_owned()))
            .into_iter()
            .collect();
        let refusal = (
            status,
            headers
                .first()
                .map(|one| [one.clone()])
                .unwrap_or([("x-none", String::new())]),
            "busy",
        );
        api.lock().unwrap().fail_before = Some(refusal.into_response());
        create(&provider, &call, HTTP, &object_properties(&url))
            .await
            .unwrap_err()
    };
    let failure = refused(StatusCode::TOO_MANY_REQUESTS, Some("7")).await;
    assert_eq!(
        (failure.class, failure.verdict),
        (FailureClass::Quota, FailureEffect::NothingDone)
    );
    assert_eq!(failure.retry_after, Some(Duration::from_secs(7)));
    assert_eq!(
        failure.message,
        "create request returned 429 Too Many Requests: busy"
    );

    let date = httpdate::fmt_http_date(SystemTime::now() + Duration::from_secs(1800));
    let failure = refused(StatusCode::SERVICE_UNAVAILABLE, Some(&date)).await;
    // `Retry-After` may be a date. The outcome of a 503 is unknown, because a proxy can return that
    // status after the backend has accepted the request.
    assert!(failure.retry_after.unwrap() > Duration::from_secs(1700));
    assert_eq!(
        (failure.class, failure.verdict),
        (FailureClass::Transient, FailureEffect::Unknown)
    );
    let failure = refused(StatusCode::BAD_GATEWAY, Some("7")).await;
    assert_eq!(
        (failure.verdict, failure.retry_after),
        (FailureEffect::Unknown, Some(Duration::from_secs(7)))
    );
    let failure = refused(StatusCode::INTERNAL_SERVER_ERROR, None).await;
    assert_eq!(
        (failure.class, failure.verdict),
        (FailureClass::Transient, FailureEffect::Unknown)
    );
    let failure = refused(StatusCode::UNPROCESSABLE_ENTITY, None).await;
    assert_eq!(
        (failure.class, failure.verdict),
        (FailureClass::Permanent, FailureEffect::NothingDone)
    );
    assert!(api.lock().unwrap().objects.is_empty());
}

#[tokio::test]
async fn only_unsent_requests_are_known_to_have_no_effect() {
    let (host, provider, (url, api)) = (Host::new(), HttpProvider::default(), serve().await);
    // Bind without listening, so that connections are refused and no other process can take the
    // port.
    let taken = tokio::net::TcpSocket::new_v4().unwrap();
    taken.bind(([127, 0, 0, 1], 0).into()).unwrap();
    let free = taken.local_addr().unwrap();
    let call = host.call("1", 1);
    let failure = create(
        &provider,
        &call,
        HTTP,
        &object_properties(&format!("http://{free}")),
    )
    .await
    .unwrap_err();
    assert_eq!(
        (failure.class, &failure.verdict),
        (FailureClass::Transient, &FailureEffect::NothingDone),
        "{failure}"
    );

    api.lock().unwrap().hangs = true;
    let mut short_timeout = object_properties(&url);
    short_timeout.insert("timeout_seconds".to_owned(), json!(0.2));
    let failure = create(&provider, &call, HTTP, &short_timeout)
        .await
        .unwrap_err();
    assert_eq!(
        (failure.class, &failure.verdict),
        (FailureClass::Transient, &FailureEffect::Unknown)
    );
    assert!(failure.message.contains("timed out"), "{failure}");

    call.ctx.cancel.cancel();
    let failure = create(&provider, &call, HTTP, &object_properties(&url))
        .await
        .unwrap_err();
    assert_eq!(
        (failure.class, failure.verdict),
        (FailureClass::Aborted, FailureEffect::NothingDone)
    );
}

#[tokio::test]
async fn change_without_update_request_requires_replacement() {
    let (host, provider, (url, api)) = (Host::new(), HttpProvider::default(), serve().await);
    let call = host.call("1", 1);
    let mut fixed = object_properties(&url);
    fixed.remove("update");
    let object = expect_done(create(&provider, &call, HTTP, &fixed).await);
    let mut other = fixed.clone();
    other["body"]["name"] = json!("db");
    let applied = update(&provider, &call, HTTP, &object, &other)
        .await
        .unwrap();
    assert!(
        matches!(applied, Applied::NeedsReplace { because } if because[0].to_string() == "body")
    );
    // Changing only the attribute mappings sends no update request.
    let mut remapped = fixed.clone();
    remapped["attributes"]["called"] = json!("/name");
    let object = expect_done(update(&provider, &call, HTTP, &object, &remapped).await);
    assert_eq!(object.attributes["called"], json!("web"));
    let calls = api.lock().unwrap().calls.clone();
    // A single `GET` follows the create, and each of the two updates sends only another.
    assert_eq!(calls[0], "POST /things cluster-1-create-1 1");
    assert_eq!(calls[1..], ["GET /things/1 - 1"; 3]);
}

#[tokio::test]
async fn read_only_resource_never_modifies_object() {
    let (host, provider, (url, api)) = (Host::new(), HttpProvider::default(), serve().await);
    let call = host.call("1", 1);
    let page = values(
        json!({"url": format!("{url}/things/1"), "read": {}, "attributes": {"called": "/name"}}),
    );
    let failure = create(&provider, &call, HTTP, &page).await.unwrap_err();
    assert_eq!(
        (failure.class, failure.verdict),
        (FailureClass::Transient, FailureEffect::NothingDone)
    );

    api.lock()
        .unwrap()
        .objects
        .insert("1".to_owned(), json!({"name": "web"}));
    let created = expect_done(create(&provider, &call, HTTP, &page).await);
    assert_eq!(
        (&created.attributes["status"], &created.attributes["called"]),
        (&json!(200), &json!("web"))
    );
    assert_eq!(created.attributes["body"], json!({"name": "web"}));
    assert!(expect_present(read(&provider, &call, HTTP, &created).await).as_aimed);
    assert_eq!(
        delete(&provider, &call, HTTP, &created).await.unwrap(),
        Applied::Deleted
    );
    assert_eq!(api.lock().unwrap().objects.len(), 1);

    let neither = provider
        .validate(
            HTTP,
            &values(json!({"url": "http://x", "attributes": {"a": "b"}})),
            &[],
        )
        .await;
    assert_eq!(neither.len(), 2, "{neither:?}");
}

#[tokio::test]
async fn missing_id_never_targets_the_collection() {
    let (host, provider, (url, api)) = (Host::new(), HttpProvider::default(), serve().await);
    let call = host.call("1", 1);
    let created = expect_done(create(&provider, &call, HTTP, &object_properties(&url)).await);
    for id in ["", ".", ".."] {
        let nameless = anneal_provider::ObjectState {
            physical_id: id.to_owned(),
            ..created.clone()
        };
        let failure = delete(&provider, &call, HTTP, &nameless).await.unwrap_err();
        assert_eq!(failure.verdict, FailureEffect::NothingDone);
        assert!(failure.message.contains("not known"), "{failure}");
    }
    assert_eq!(api.lock().unwrap().calls.len(), 2);
}

#[tokio::test]
async fn maintenance_page_is_not_a_success() {
    let (host, provider, (url, api)) = (Host::new(), HttpProvider::default(), serve().await);
    let (call, properties) = (host.call("1", 1), untagged_properties(&url));
    let created = expect_done(create(&provider, &call, HTTP, &properties).await);
    let answer = |text: &'static str| {
        api.lock().unwrap().fail_before = Some(axum::response::Html(text).into_response());
    };
    let page = "<h1>Back soon</h1>";
    let mut changed = properties.clone();
    changed["body"]["size"] = 77.into();
    answer(page);
    let updated = update(&provider, &call, HTTP, &created, &changed).await;
    answer(page);
    assert_eq!(updated.unwrap_err().verdict, FailureEffect::Unknown);
    let failure = delete(&provider, &call, HTTP, &created).await.unwrap_err();
    assert!(matches!(failure.verdict, FailureEffect::LeftBehind(_)));
    // The same page counts as a success if the request has had its effect.
    let confirm =
        || api.lock().unwrap().fail_after = Some(axum::response::Html(page).into_response());
    confirm();
    expect_done(update(&provider, &call, HTTP, &created, &changed).await);
    confirm();
    assert_eq!(
        delete(&provider, &call, HTTP, &created).await,
        Ok(Applied::Deleted)
    );
    let mut unreadable = properties.clone();
    unreadable.retain(|name, _| name != "read" && name != "find");
    let other = host.call("2", 1);
    let created = expect_done(create(&provider, &other, HTTP, &unreadable).await);
    answer(page);
    assert!(delete(&provider, &other, HTTP, &created).await.is_err());
    for (mut properties, text, is_success) in [
        (json!({"create": {"body": {}}}), page, true),
        (
            json!({"create": {}, "delete": {"path": "/{id}"}}),
            page,
            false,
        ),
        (json!({"read": {}, "attributes": {"a": "/a"}}), page, false),
        (json!({"read": {}}), page, true),
    ] {
        properties["url"] = url.as_str().into();
        answer(text);
        let result = create(&provider, &call, HTTP, &values(properties.clone())).await;
        assert_eq!(result.is_ok(), is_success, "{properties}");
    }
}

#[tokio::test]
async fn plain_text_confirms_a_deletion_unless_every_request_gets_it() {
    let (host, provider) = (Host::new(), HttpProvider::default());
    for (read, is_deleted) in [("Back soon", false), ("{}", true)] {
        let answer = move |method: Method| async move {
            match method {
                Method::POST => r#"{"id": "1"}"#,
                Method::GET => read,
                _ => "Back soon",
            }
        };
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("http://{}", listener.local_addr().unwrap());
        let router = Router::new().fallback(any(answer));
        tokio::spawn(async { axum::serve(listener, router).await });
        let (call, item) = (host.call("1", 1), json!({"path": "/{id}"}));
        let spec = json!({"url": url, "body": {}, "create": {}, "read": item, "delete": item});
        let created = expect_done(create(&provider, &call, HTTP, &values(spec)).await);
        let result = delete(&provider, &call, HTTP, &created).await;
        assert_eq!(result.is_ok(), is_deleted, "{read}");
    }
}

#[tokio::test]
async fn html_404_counts_unless_read_finds_the_object() {
    let (host, provider, (url, api)) = (Host::new(), HttpProvider::default(), serve().await);
    for (instance, has_find, is_gone) in
        [("1", false, true), ("2", true, true), ("3", false, false)]
    {
        let (call, mut properties) = (host.call(instance, 1), untagged_properties(&url));
        properties.retain(|name, _| has_find || name != "find");
        let created = expect_done(create(&provider, &call, HTTP, &properties).await);
        api.lock().unwrap().objects.retain(|_, _| !is_gone);
        let answer = || {
            api.lock().unwrap().fail_before =
                Some((StatusCode::NOT_FOUND, "<html>").into_response())
        };
        answer();
        let updated = update(&provider, &call, HTTP, &created, &properties).await;
        assert_eq!(updated == Ok(Applied::Gone), is_gone, "{updated:?}");
        answer();
        let deleted = delete(&provider, &call, HTTP, &created).await;
        assert_eq!(deleted.is_ok(), is_gone, "{instance}: {deleted:?}");
        if is_gone {
            answer();
            assert_eq!(
                read(&provider, &call, HTTP, &created).await,
                Observed::absent()
            );
        }
    }
}

#[tokio::test]
async fn html_response_is_not_drift() {
    let (host, provider, (url, api)) = (Host::new(), HttpProvider::default(), serve().await);
    let call = host.call("1", 1);
    let created = expect_done(create(&provider, &call, HTTP, &object_properties(&url)).await);
    api.lock().unwrap().fail_before = Some((StatusCode::OK, "<html>busy").into_response());
    let request = anneal_provider::ReadRequest {
        type_name: HTTP,
        prior: prior(&created),
        aim: None,
    };
    let failure = provider.read(&call.ctx, request).await.unwrap_err();
    assert_eq!(
        (failure.class, failure.verdict),
        (FailureClass::Transient, FailureEffect::NothingDone)
    );
}

#[tokio::test]
async fn oversized_response_and_redirect_have_unknown_outcome() {
    let (host, provider, (url, api)) = (Host::new(), HttpProvider::default(), serve().await);
    let call = host.call("1", 1);
    let oversized = vec![b'x'; 5 * 1024 * 1024];
    api.lock().unwrap().fail_after = Some((StatusCode::CREATED, oversized).into_response());
    let failure = create(&provider, &call, HTTP, &object_properties(&url))
        .await
        .unwrap_err();
    assert_eq!(failure.verdict, FailureEffect::Unknown);
    assert!(
        failure.message.contains("the response exceeds"),
        "{failure}"
    );

    let redirect = (StatusCode::FOUND, [("location", "/elsewhere")]).into_response();
    api.lock().unwrap().fail_before = Some(redirect);
    let failure = create(&provider, &call, HTTP, &object_properties(&url))
        .await
        .unwrap_err();
    assert_eq!(failure.verdict, FailureEffect::Unknown);
    let calls = api.lock().unwrap().calls.len();
    assert_eq!(
        calls, 2,
        "the redirect should not be followed and no request should be repeated"
    );
}
