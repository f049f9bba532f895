//! Tests that `Anneal::Http` loses track of an object neither through a false 404 nor through a
//! repeated create.

use anneal_provider::{
    ActionKind, Aim, Applied, FailureEffect, HttpProvider, ObjectState, Observed, Provider,
    ReadRequest,
};
use serde_json::json;

use crate::http_ownership::{lost_create, named, serve};
use crate::support::{
    Call, Host, Remarks, create, delete, expect_done, expect_present, failed_probe, prior, probe,
    update,
};

const HTTP: &str = "Anneal::Http";

/// Returns a call of instance 1 whose idempotency key ends in `action`.
fn call_for(host: &Host, action: &str) -> Call {
    let mut call = host.call("1", 2);
    call.ctx.idempotency_key = format!("cluster-1-{action}");
    call
}

fn read_request<'a>(object: &'a ObjectState, aim: Option<Aim<'a>>) -> ReadRequest<'a> {
    ReadRequest {
        type_name: HTTP,
        prior: prior(object),
        aim,
    }
}

/// Returns the id of each duplicate of `object`, and whether the duplicate is proven.
async fn duplicates(host: &Host, object: &ObjectState) -> Vec<(String, bool)> {
    let (provider, call) = (HttpProvider::default(), call_for(host, "delete-9"));
    let found = provider.duplicates(&call.ctx, read_request(object, None));
    (found.await.unwrap().into_iter())
        .map(|duplicate| (duplicate.physical_id, duplicate.is_proven))
        .collect()
}

#[tokio::test]
async fn find_confirms_a_deletion_or_casts_doubt_on_it() {
    let (host, provider, (url, site)) = (Host::new(), HttpProvider::default(), serve().await);
    let call = host.call("1", 1);
    let object = expect_done(create(&provider, &call, HTTP, &named(&url, json!({}))).await);
    let lost_delete = read_request(&object, Some(Aim::new(ActionKind::Delete, None)));

    site.lock().unwrap().false_not_found = 1;
    assert!(!expect_present(provider.look(&call.ctx, lost_delete).await.unwrap()).as_aimed);

    site.lock().unwrap().objects.clear();
    let deleted = delete(&provider, &call, HTTP, &object).await;
    assert_eq!(deleted, Ok(Applied::Gone));
    let observed = provider.look(&call.ctx, lost_delete).await;
    assert_eq!(observed, Ok(Observed::absent()));
}

#[tokio::test]
async fn delete_fails_if_another_request_casts_doubt_on_not_found() {
    let (host, provider, (url, _site)) = (Host::new(), HttpProvider::default(), serve().await);
    let call = host.call("1", 1);
    for (find, reason) in [
        (json!({"path": "?name=web"}), "`find` still lists"),
        (
            json!({"path": "?name=web", "items": "/all"}),
            "`find.items`",
        ),
        (json!({"path": "?name=other"}), "`read` still finds"),
        (json!(null), "`read` still finds"),
    ] {
        let more = json!({"find": find, "delete": {"path": "/typo/{id}"}});
        let object = expect_done(create(&provider, &call, HTTP, &named(&url, more)).await);
        let failure = delete(&provider, &call, HTTP, &object).await.unwrap_err();
        assert_eq!(failure.verdict, FailureEffect::NothingDone, "{failure}");
        assert!(failure.message.contains(reason), "{failure}");
    }
}

#[tokio::test]
async fn unverifiable_not_found_ends_the_delete_with_a_remark() {
    let (host, provider) = (Host::new(), HttpProvider::default());
    for more in [
        json!({}),
        json!({"find": null}),
        json!({"find": {"path": "?name=web", "expected": [200, 404]}}),
        json!({"delete": {"path": "/{id}", "expected": [204, 404]}}),
    ] {
        let (url, site) = serve().await;
        let mut call = host.call("1", 1);
        let remarks = Remarks::of(&mut call);
        let object = expect_done(create(&provider, &call, HTTP, &named(&url, more)).await);
        site.lock().unwrap().is_down = true;
        let deleted = delete(&provider, &call, HTTP, &object).await;
        assert_eq!(deleted, Ok(Applied::Deleted));
        let remarks = remarks.text();
        let expected = "answered 404 to the delete request for 1,";
        assert!(remarks.contains(expected), "{remarks}");
    }
}

#[tokio::test]
async fn not_found_from_find_is_an_empty_result() {
    let (host, provider, (url, _site)) = (Host::new(), HttpProvider::default(), serve().await);
    let call = host.call("1", 1);
    let mut wanted = named(&url, json!({"find": {"path": "/by-name/web"}}));
    let observed = probe(&provider, &call, HTTP, lost_create(&wanted)).await;
    assert_eq!(observed, Observed::absent());
    let object = expect_done(create(&provider, &call, HTTP, &wanted).await);
    let deleted = delete(&provider, &call, HTTP, &object).await;
    assert_eq!(deleted, Ok(Applied::Deleted));

    wanted["find"]["expected"] = json!([200, 404]);
    let observed = probe(&provider, &call, HTTP, lost_create(&wanted)).await;
    assert_eq!(observed, Observed::absent());
}

#[tokio::test]
async fn duplicates_are_searched_with_the_key_of_the_create() {
    let (host, provider, (url, site)) = (Host::new(), HttpProvider::default(), serve().await);
    // The service does not know this idempotency header, and so executes every request.
    let mut wanted = named(
        &url,
        json!({
            "body": {"name": "web", "key": "{key}"}, "find": {"path": "?key={key}"},
            "update": {"path": "/{id}"}, "idempotency_header": "X-Unknown",
        }),
    );
    let call = host.call("1", 1);
    site.lock().unwrap().drop_response = true;
    create(&provider, &call, HTTP, &wanted).await.unwrap_err();
    let probed = expect_present(probe(&provider, &call, HTTP, lost_create(&wanted)).await).made;
    let created = expect_done(create(&provider, &call, HTTP, &wanted).await);
    assert_eq!(duplicates(&host, &probed).await, [("2".to_owned(), true)]);
    assert_eq!(duplicates(&host, &created).await, [("1".to_owned(), true)]);

    wanted["body"]["name"] = json!("shop");
    let call = call_for(&host, "update-5");
    let updated = expect_done(update(&provider, &call, HTTP, &created, &wanted).await);
    assert_eq!(duplicates(&host, &updated).await, [("1".to_owned(), true)]);
}

#[tokio::test]
async fn duplicate_is_recognized_by_the_key_of_an_earlier_create() {
    let (host, provider, (url, _site)) = (Host::new(), HttpProvider::default(), serve().await);
    let wanted = named(&url, json!({"body": {"name": "web", "key": "{key}"}}));
    expect_done(create(&provider, &host.call("1", 1), HTTP, &wanted).await);
    expect_done(create(&provider, &host.call("11", 1), HTTP, &wanted).await);
    let own = expect_done(create(&provider, &call_for(&host, "create-5"), HTTP, &wanted).await);
    assert_eq!(duplicates(&host, &own).await, [("1".to_owned(), true)]);
}

#[tokio::test]
async fn lost_create_is_not_repeated_if_only_its_key_finds_it() {
    let (host, provider, (url, _site)) = (Host::new(), HttpProvider::default(), serve().await);
    let (call, find) = (host.call("1", 1), json!({"path": "?key={key}"}));
    let wanted = named(&url, json!({"find": find}));
    let failure = failed_probe(&provider, &call, HTTP, lost_create(&wanted)).await;
    assert_eq!(failure.verdict, FailureEffect::CannotTell, "{failure}");
    assert!(failure.message.contains("cluster-1-create-1"), "{failure}");
    for more in [
        json!({"find": find, "idempotency_header": "Idempotency-Key"}),
        json!({"find": find, "fencing_header": "Fencing-Token"}),
        json!({"find": {"path": "?owner={instance}"}, "headers": {"X-Request": "{key}"}}),
    ] {
        let observed = probe(&provider, &call, HTTP, lost_create(&named(&url, more))).await;
        assert_eq!(observed, Observed::absent());
    }
}
