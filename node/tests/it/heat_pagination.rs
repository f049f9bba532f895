//! Tests that paginated Heat API listings match the unpaginated result.

use crate::service::{TestServer, template, up, values};
use anneal_client::SubmitOptions;
use anneal_proto::v1;
use serde_json::Value;

/// Fetches the list at `path`, relative to the project URL.
async fn list(world: &TestServer, path: &str) -> Vec<Value> {
    let address = world.member.address();
    let request =
        format!("GET /v1/default/{path} HTTP/1.1\r\nHost: {address}\r\nConnection: close\r\n\r\n");
    let (head, body) = world.http(&request).await;
    assert!(head.contains(" 200 "), "{path}: {head}\n{body}");
    let body: Value = serde_json::from_str(&body).expect("JSON");
    let (_, list) = body
        .as_object()
        .and_then(|body| body.iter().next())
        .expect("a list");
    list.as_array().expect("a list").clone()
}

/// Fetches a list in pages of `limit` items and concatenates the pages.
async fn list_paginated(world: &TestServer, path: &str, limit: usize) -> Vec<Value> {
    let mut all: Vec<Value> = Vec::new();
    loop {
        let marker = all.last().and_then(|last| last["id"].as_str());
        let marker = marker.map_or(String::new(), |id| format!("&marker={id}"));
        let page = list(world, &format!("{path}limit={limit}{marker}")).await;
        assert!(page.len() <= limit, "{path}");
        if page.is_empty() {
            return all;
        }
        all.extend(page);
    }
}

fn names(stacks: &[Value]) -> Vec<&str> {
    let names = stacks.iter().map(|stack| &stack["stack_name"]);
    names.filter_map(Value::as_str).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn stacks_are_paginated_newest_first() {
    let world = TestServer::new().await;
    // Give each stack a resource. The test compares listings, and the status of an empty stack
    // could change between two listings.
    let single = template("resources: { it: { type: OS::Heat::None } }\n");
    for name in ["b", "d", "a", "c"] {
        world.up_and_converge(name, &single).await;
    }
    let hidden = SubmitOptions {
        tags: Some(vec!["hidden".into()]),
        ..SubmitOptions::default()
    };
    let submission = up("e", &single);
    let reply = world.client.submit_with(&submission, &hidden).await;
    world.wait_converged("e", &reply.unwrap()).await;

    let all = list(&world, "stacks").await;
    assert_eq!(names(&all), ["c", "a", "d", "b"]);
    for limit in 1..=5 {
        assert_eq!(
            list_paginated(&world, "stacks?", limit).await,
            all,
            "{limit}"
        );
    }
    let with_hidden = list(&world, "stacks?limit=2&show_hidden=True").await;
    assert_eq!(names(&with_hidden), ["e", "c"]);
    let oldest = list(&world, "stacks?limit=2&sort_dir=asc").await;
    assert_eq!(names(&oldest), ["b", "d"]);
    let two = list(&world, "stacks?limit=9&name=a&name=b").await;
    assert_eq!(names(&two), ["a", "b"]);
    let marker = all[1]["id"].as_str().unwrap();
    let next = list(
        &world,
        &format!("stacks?limit=9&name=a&name=b&marker={marker}"),
    )
    .await;
    assert_eq!(names(&next), ["b"]);
    let unmatched_marker = list(&world, &format!("stacks?limit=9&name=b&marker={marker}")).await;
    assert_eq!(
        names(&unmatched_marker),
        [""; 0],
        "the marker is not in the filtered list"
    );

    let mut pages = world.client.find_stacks(v1::ListStacksRequest {
        newest_first: true,
        page_size: 2,
        ..Default::default()
    });
    let mut page_names = Vec::new();
    while let Some(page) = pages.next().await.unwrap() {
        page_names.push(page.into_iter().map(|stack| stack.name).collect::<String>());
    }
    assert_eq!(page_names, ["ec", "ad", "b"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn events_paginate_consistently_in_both_directions() {
    let world = TestServer::new().await;
    world.up_and_converge("web", &values(30)).await;
    let web = list(&world, "stacks").await[0]["id"].clone();
    let events = format!("stacks/web/{}/events?", web.as_str().unwrap());
    let all = list(&world, &events).await;
    assert_eq!(all.len(), 62, "each resource and the stack begin and end");
    assert_eq!(all[0]["resource_name"], "web");
    assert_eq!(all[0]["resource_status"], "CREATE_COMPLETE");
    for limit in [1, 7, 100] {
        assert_eq!(list_paginated(&world, &events, limit).await, all, "{limit}");
    }
    let mut back = list_paginated(&world, &format!("{events}sort_dir=asc&"), 7).await;
    back.reverse();
    assert_eq!(back, all);

    let begun = |event: &&Value| event["resource_status"] == "CREATE_IN_PROGRESS";
    let begun: Vec<Value> = all.iter().filter(begun).take(3).cloned().collect();
    let query = format!("{events}resource_status=CREATE_IN_PROGRESS&limit=3");
    assert_eq!(list(&world, &query).await, begun);
    let newest = all[0]["id"].as_str().unwrap();
    let since = format!("{events}sort_dir=asc&marker={newest}");
    assert_eq!(list(&world, &since).await, [Value::Null; 0]);
}
