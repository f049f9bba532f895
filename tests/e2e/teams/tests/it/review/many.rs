//! Tests for namespaces with many reviews, and for the keys with which reviews replace each other.

use anneal_client::{Client, ConfigurationRequest, RequestId, StackName, Text, v1};
use anneal_test_support::{TEST_TIMEOUT, eventually};
use tokio::task::JoinSet;

use super::Team;

async fn request(client: Client, stack: String, key: &str) -> v1::Review {
    let mut change = ConfigurationRequest::new(&StackName::new(&stack), Default::default());
    let main = Text::new("main.tf", r#"resource "terraform_data" "a" {}"#);
    change.files.push(main);
    let mut request = change.review_request();
    request.key = key.to_owned();
    let request_id = RequestId::fresh();
    let created = client.create_review(&request_id, request).await;
    created.unwrap().review.unwrap()
}

/// Requests a review for each of `stacks`, a few at a time.
async fn request_all(client: &Client, stacks: &[String], key: &'static str) {
    for batch in stacks.chunks(8) {
        let requests = batch
            .iter()
            .map(|it| request(client.clone(), it.clone(), key));
        JoinSet::from_iter(requests).join_all().await;
    }
}

/// Returns the numbers of open and of closed reviews.
fn counts(team: &Team) -> (usize, usize) {
    let count = |command| team.ann.json(command).as_array().unwrap().len();
    let open = count("review list");
    (open, count("review list --all") - open)
}

#[test]
fn key_replaces_only_the_same_authors_review_of_the_same_stack() {
    let team = Team::start(2);
    let (ci, ann, ben) = (&team.ci, &team.ann, &team.ben);
    for stack in ["app", "db"] {
        team.write(&format!("{stack}/main.tf"), "output \"a\" { value = 1 }");
    }
    let first = ci.request("app --review-key pr-1");
    ben.ok(&format!("review approve {first} --yes"));
    let others = [
        ci.request("app"),
        ci.request("app --review-key pr-2"),
        ci.request("db --review-key pr-1"),
        ann.request("app --review-key pr-1"),
    ];

    let second = ci.request("app --review-key pr-1");
    let replaced = format!("is stale, because review {second} has replaced it");
    ann.fails(&format!("review apply {first}"), &replaced);
    ann.fails(&format!("review apply {second}"), "not approved yet");
    for id in &others {
        assert_eq!(ann.state_of(id), "pending");
    }
    for command in [
        "review list".to_owned(),
        format!("review show {}", others[1]),
    ] {
        assert!(ann.ok(&command).contains("pr-2"));
    }
    ci.fails("plan app --review-key pr-1", "needs --request-review");
    let long = format!("plan app --request-review --review-key {}", "k".repeat(256));
    ci.fails(&long, "at most 255 bytes");
}

#[tokio::test(flavor = "multi_thread")]
async fn open_reviews_are_not_counted_and_closed_ones_are_kept_in_proportion() {
    let team = Team::start(1);
    let client = Client::builder(&team.cluster.endpoints()).unwrap();
    let client = client.build().unwrap();
    let stacks = Vec::from_iter((0..110).map(|number| format!("root{number}")));
    request_all(&client, &stacks, "pr").await;
    assert_eq!(counts(&team), (110, 0));

    request_all(&client, &stacks, "pr").await;
    assert_eq!(counts(&team), (110, 110));
    // Concurrent requests with one key leave one review too.
    request_all(&client, &vec![stacks[0].clone(); 8], "pr").await;
    eventually("the oldest closed reviews are gone", TEST_TIMEOUT, || {
        let counts = counts(&team);
        (counts == (110, 110))
            .then_some(())
            .ok_or(format!("{counts:?}"))
    });
}
