//! Tests for `anneal webhook` and the delivery of notifications.

mod out_of_date;
mod receiver;

use std::{fs, net::TcpListener, thread, time::Duration};

use anneal_test_harness::Cluster;
use anneal_test_support::{Anneal, eventually, free_address};
use serde_json::{Value, json};

use self::receiver::Receiver;

const TIMEOUT: Duration = Duration::from_secs(60);
/// A marker for detecting leaks. The tests put this string in URLs, response bodies, properties and
/// provider errors.
const SECRET: &str = "planted-secret";

fn words(line: &str) -> Vec<&str> {
    line.split_whitespace().collect()
}

fn run(cluster: &Cluster, line: &str) -> String {
    cluster.anneal().ok(&words(line)).out
}

#[track_caller]
fn assert_fails(anneal: &Anneal, line: &str, reason: &str) {
    let output = anneal.run(&words(line));
    assert!(
        output.code != 0 && output.err.contains(reason),
        "{line}: {}",
        output.err
    );
    assert!(!output.err.contains(SECRET), "{}", output.err);
}

/// Adds a webhook and returns its signing key.
fn add(cluster: &Cluster, arguments: &str, url: &str) -> String {
    run(cluster, &format!("webhook add {arguments} --url {url}"))
        .trim()
        .to_owned()
}

fn write_template(cluster: &Cluster, stack: &str, resources: &Value) {
    let template = json!({"heat_template_version": "2021-04-16", "resources": resources});
    fs::write(
        cluster.dir().join(format!("{stack}.yaml")),
        template.to_string(),
    )
    .unwrap();
}

fn create_stack(cluster: &Cluster, stack: &str) {
    write_template(cluster, stack, &json!({"a": {"type": "OS::Heat::None"}}));
    run(cluster, &format!("up {stack}.yaml"));
}

#[track_caller]
fn wait_for_state(cluster: &Cluster, name: &str, condition: impl Fn(&Value) -> bool) -> Value {
    eventually("the webhook's delivery state", TIMEOUT, || {
        let list = cluster.anneal().json(&["webhook", "list"])?;
        let mut webhooks = list.as_array().unwrap().iter();
        let found = webhooks.find(|webhook| webhook["name"] == name && condition(webhook));
        found.cloned().ok_or(list.to_string())
    })
}

#[test]
fn failing_drift_checks_appear_everywhere_until_they_recover() {
    let cluster = Cluster::start(1, &[]);
    let receiver = Receiver::start(200);
    add(&cluster, "all", &receiver.url);
    let (object, expired) = (cluster.dir().join("object"), cluster.dir().join("expired"));
    let read = format!(
        "test -e {expired:?} && {{ echo token expired >&2; exit 3; }}; sleep 0.5; test -e {object:?}"
    );
    let lost = cluster.dir().join("lost");
    let properties = json!({"create": format!("touch {object:?}"), "read": read});
    write_template(
        &cluster,
        "shop",
        &json!({
            "bucket": {"type": "Anneal::Command", "properties": properties},
            "lost": {"type": "Anneal::Command", "properties": {"create": format!("touch {lost:?}"), "read": format!("test -e {lost:?}")}},
        }),
    );
    run(
        &cluster,
        "up shop.yaml --observe-interval 1s --drift report",
    );
    // Finding a missing object starts a survey, which takes over the slow read of `bucket`.
    fs::remove_file(&lost).unwrap();
    receiver.wait_for("stack.drifted", "shop");
    let wait_for_unreadable = |count: u64| {
        eventually("the stack shows the result of its scans", TIMEOUT, || {
            let stack = cluster.anneal().json(&words("stack show shop"))?;
            let verified_ms = stack["verified_ms"].as_u64();
            (stack["unreadable"] == count)
                .then_some(verified_ms)
                .ok_or(stack.to_string())
        })
    };
    let metrics = || {
        let url = format!("http://{}/metrics", cluster.endpoints());
        let runtime = tokio::runtime::Runtime::new().unwrap();
        runtime.block_on(async {
            anneal_test_support::http_client()
                .get(url)
                .send()
                .await
                .unwrap()
                .text()
                .await
                .unwrap()
        })
    };

    fs::write(&expired, "").unwrap();
    let before = wait_for_unreadable(1);
    for (line, expected) in [
        ("stack list", "drift checks cannot read 1 object"),
        ("stack show shop", "drift checks cannot read 1 object"),
        ("stack events shop", "token expired"),
    ] {
        assert!(run(&cluster, line).contains(expected), "{line}");
    }
    assert!(metrics().contains("anneal_stacks_unverified 1"));
    assert!(
        !receiver
            .wait_for("stack.unverified", "shop")
            .to_string()
            .contains("token expired")
    );

    fs::remove_file(&expired).unwrap();
    assert!(wait_for_unreadable(0) > before);
    for expected in [
        "anneal_stacks_unverified 0",
        "anneal_resources_missing 1",
        r#"anneal_resources{phase="on_hold"} 1"#,
        r#"anneal_stacks_by_sync{sync="missing"} 1"#,
    ] {
        assert!(metrics().contains(expected), "{expected}");
    }
}

#[test]
fn every_event_is_delivered_signed_and_without_secrets() {
    let cluster = Cluster::start(3, &[]);
    create_stack(&cluster, "earlier");
    let [all, chat, other] = [200; 3].map(Receiver::start);
    let unresponsive = TcpListener::bind("127.0.0.1:0").unwrap();
    add(
        &cluster,
        "absent",
        &format!("http://{}", unresponsive.local_addr().unwrap()),
    );
    let key = add(&cluster, "all", &all.url);
    let chat_key = add(&cluster, "chat --format slack --event held", &chat.url);
    add(&cluster, "all --namespace other", &other.url);

    // Set up a stack that can trigger an approval request. The path of the directory `data`
    // contains the id of `origin`. Recreating `origin` therefore replaces the directory, which
    // needs approval.
    let (page, origin) = (cluster.dir().join("page"), cluster.dir().join("origin"));
    let origin_path = origin.display();
    let resources = json!({
        "page": {"type": "Anneal::File", "properties": {"path": page, "content": SECRET}},
        "origin": {"type": "Anneal::Command", "drift": "heal", "properties": {
            "create": format!("touch {origin_path}"),
            "read": format!("test -e {origin_path}"),
            "delete": format!("rm {origin_path}"),
        }},
        "data": {"type": "Anneal::Directory", "properties": {
            "path": {"list_join": ["/", [cluster.dir(), {"digest": ["sha256", {"get_resource": "origin"}]}]]},
        }},
    });
    write_template(&cluster, "shop", &resources);
    run(&cluster, "up shop.yaml");
    assert_eq!(all.wait_for("stack.converged", "shop")["revision"], 1);

    // `stack.drifted` must be delivered even though the drift is repaired before the notification
    // is sent.
    fs::write(&page, "edited").unwrap();
    cluster.anneal().run(&words("stack check shop"));
    assert_eq!(
        all.wait_for("stack.drifted", "shop")["resources"],
        json!(["page"])
    );

    fs::remove_file(&origin).unwrap();
    cluster.anneal().run(&words("stack check shop"));
    let held = all.wait_for("stack.held", "shop");
    assert_eq!(held["resources"], json!(["data"]));
    assert_eq!(held["reasons"], json!(["replacement_held"]));

    // Provoke an error message that contains `SECRET`. The new file's path includes the secret, and
    // the create fails because the parent `page` is not a directory.
    let properties = json!({"path": page.join(SECRET), "content": ""});
    write_template(
        &cluster,
        "broken",
        &json!({"file": {"type": "Anneal::File", "properties": properties}}),
    );
    cluster.anneal().run(&words("up broken.yaml"));
    assert!(run(&cluster, "stack events broken -o json").contains(SECRET));
    assert_eq!(
        all.wait_for("stack.failed", "broken")["resources"],
        json!(["file"])
    );

    write_template(&cluster, "next", &json!({"a": {"type": "OS::Heat::None"}}));
    run(&cluster, "plan next.yaml --request-review");
    let plan = all.wait_for("plan.pending", "next");
    run(
        &cluster,
        &format!("review show {}", plan["review_id"].as_str().unwrap()),
    );

    for request in all.requests() {
        assert!(request.is_signed_with(&key) && !request.is_signed_with(&chat_key));
        assert_eq!(request.json()["id"], request.id());
        assert!(!request.body.contains(SECRET) && !request.body.contains("earlier"));
    }
    wait_for_state(&cluster, "chat", |state| state["delivered"] == 1);
    let message = chat.requests()[0].json();
    assert!(
        message["text"]
            .as_str()
            .unwrap()
            .contains("`anneal stack approve shop")
    );
    assert!(other.requests().is_empty());
    wait_for_state(&cluster, "absent", |state| {
        state["pending"].as_u64() >= Some(5)
    });
}

#[test]
fn notifications_survive_a_failover_while_the_receiver_is_down() {
    let mut cluster = Cluster::start(3, &[]);
    let receiver = Receiver::start(503);
    add(&cluster, "ci", &receiver.url);
    create_stack(&cluster, "before");
    let state = wait_for_state(&cluster, "ci", |state| {
        state["failed_attempts"].as_u64() >= Some(2)
    });
    assert_eq!(state["last_error"], "the receiver returned HTTP 503");
    // The first retry normally follows after one second, but the receiver's `Retry-After` header
    // asks for a longer delay.
    let attempts = receiver.requests();
    assert!(attempts[1].received_at - attempts[0].received_at >= Duration::from_secs(2));

    // Check that notifications survive a leader failure. The leader collects notifications for
    // `COMMIT_DELAY` before committing them. Create and delete a stack, and kill the leader within
    // that delay. The new leader must rebuild the notifications from the deleted stack's events.
    let leader = cluster.leader();
    create_stack(&cluster, "brief");
    run(&cluster, "stack delete brief --wait");
    cluster.members[leader].kill();
    wait_for_state(&cluster, "ci", |state| state["pending"] == 3);
    receiver.respond_with(200);
    receiver.wait_for("stack.deleted", "brief");
    let state = wait_for_state(&cluster, "ci", |state| state["pending"] == 0);
    assert_eq!(
        [
            &state["delivered"],
            &state["dropped"],
            &state["failed_attempts"]
        ],
        [3, 0, 0]
    );

    receiver.wait_for("stack.converged", "before");
    receiver.wait_for("stack.converged", "brief");
    let requests = receiver.requests();
    let accepted = requests
        .iter()
        .find(|request| request.status == 200)
        .unwrap();
    assert_eq!(
        (accepted.id(), &accepted.body),
        (requests[0].id(), &requests[0].body)
    );
}

#[test]
fn replacing_keeps_the_queue_and_an_idle_webhook_writes_no_entries() {
    let cluster = Cluster::start(1, &[]);
    let closed = format!("http://{}/{SECRET}", free_address());
    add(&cluster, "ci", &closed);
    add(&cluster, "removed", &closed);
    create_stack(&cluster, "shop");
    wait_for_state(&cluster, "removed", |state| {
        state["last_error"] == "the receiver refused the connection"
    });
    run(&cluster, "webhook remove removed");
    let [receiver, successor] = [429, 200].map(Receiver::start);
    add(&cluster, "removed", &successor.url);

    let key = add(&cluster, "ci --replace", &receiver.url);
    wait_for_state(&cluster, "ci", |state| {
        state["last_error"] == "the receiver returned HTTP 429"
    });
    receiver.respond_with(200);
    wait_for_state(&cluster, "ci", |state| state["delivered"] == 1);
    let requests = receiver.requests();
    assert!(requests[0].is_signed_with(&key));

    let applied_index = || {
        cluster.list_members().unwrap()[0]["applied_index"]
            .as_u64()
            .unwrap()
    };
    let before = applied_index();
    thread::sleep(Duration::from_millis(2500));
    assert_eq!(applied_index(), before);
    assert!(successor.requests().is_empty());

    let audit = run(&cluster, "cluster audit -o json");
    assert!(audit.contains("add_webhook") && audit.contains("remove_webhook"));
    for text in [
        audit,
        run(&cluster, "webhook list -o json"),
        cluster.members[0].log(),
    ] {
        assert!(!text.contains(SECRET) && !text.contains(&key), "{text}");
    }
}

#[test]
fn paused_cluster_queues_notifications_until_it_resumes() {
    let (cluster, receiver) = (Cluster::start(1, &[]), Receiver::start(200));
    add(&cluster, "ci --event plan-pending", &receiver.url);
    run(&cluster, "cluster pause");
    let template = "heat_template_version: 2021-04-16\nresources: {a: {type: 'OS::Heat::None'}}";
    std::fs::write(cluster.dir().join("app.yaml"), template).unwrap();
    for count in 1..=2 {
        run(&cluster, "plan app.yaml --request-review");
        wait_for_state(&cluster, "ci", |state| state["pending"] == count);
    }
    assert!(receiver.requests().is_empty());
    run(&cluster, "cluster resume");
    wait_for_state(&cluster, "ci", |state| state["delivered"] == 2);
}

#[test]
fn unauthorized_invalid_and_redirected_webhooks_are_rejected() {
    let cluster = Cluster::start(1, &[]);
    let (anneal, receiver) = (cluster.anneal(), Receiver::start(307));
    let url = &receiver.url;
    add(&cluster, "ci", url);
    assert_fails(&anneal, "webhook test ci", "redirects are not followed");
    assert_eq!(receiver.requests().len(), 1);

    receiver.respond_with(204);
    let token = run(&cluster, "token create --role admin --namespace default");
    let team = cluster
        .anneal()
        .with_variables(vec![("ANNEAL_TOKEN".into(), token.trim().into())]);
    team.ok(&words("webhook test ci"));
    assert_fails(&team, &format!("webhook add own --url {url}"), "admin");
    assert_fails(&team, "webhook remove ci", "admin");
    assert_fails(&team, "webhook list --namespace other", "viewer");

    // Check that a webhook cannot call the member's own API with the privileges of the Unix user
    // who runs the member. The stack `shop` exists, so an authenticated request to this URL would
    // get a redirect instead of the expected 401.
    create_stack(&cluster, "shop");
    add(
        &cluster,
        "member",
        &format!(
            "http://{}/v1/default/stacks/shop/snapshots",
            cluster.endpoints()
        ),
    );
    assert_fails(&anneal, "webhook test member", "HTTP 401");

    fs::write(cluster.dir().join("short"), "whsec_AAAA\n").unwrap();
    fs::write(cluster.dir().join("two"), format!("{url}\n{url}\n")).unwrap();
    for (arguments, reason) in [
        (format!("add ci --url {url}"), "--replace"),
        (format!("add ci/0 --url {url}"), "invalid webhook name"),
        (
            format!("add a --url file:///{SECRET}"),
            "invalid webhook URL",
        ),
        ("add a --url-file two".into(), "invalid webhook URL"),
        (
            format!("add a --url {url} --signing-key-file short"),
            "invalid signing key",
        ),
        ("remove a".into(), "does not exist"),
    ] {
        assert_fails(&anneal, &format!("webhook {arguments}"), reason);
    }
    for number in 2..16 {
        add(&cluster, &format!("hook-{number}"), url);
    }
    assert_fails(
        &anneal,
        &format!("webhook add a --url {url}"),
        "already has 16",
    );
}
