//! Runs every row of the table of AWS types with the real provider.
//! `tests/compare/hcl/aws_types.py` starts moto, and passes the provider's selection.
//!
//! A key of `cases.json` is a type, and optionally a variant after a space. `by` says how the
//! create is recovered; an entry without `by` is only a prerequisite. `updates_tags` is false if
//! moto cannot change the type's tags. In `arguments`, `${KEY.ATTRIBUTE}` creates a prerequisite,
//! `${name}` is unique to the case, and `${copy}` is 1 for a namesake and otherwise 2.

use std::collections::BTreeMap;
use std::sync::{Arc, LazyLock};

use anneal_provider::{Applied, ApplyRequest, ObjectState, Progress as _};
use anneal_provider_core::lost_create::LostCreateFinding::{NotListed, Repeatable};
use anneal_provider_core::lost_create::{LostCreateConsent, Recovery};
use serde_json::{Value as Json, json};
use tokio::sync::Semaphore;

use super::{Account, Create, Probed, assert_hidden};

const TABLE: &str = include_str!("../../../../../../providers/terraform/plugins/src/aws/types.txt");
const MANUAL: &str = include_str!("../../../../../../docs/reference/lost-creates-on-aws.md");
/// Moto serves one request at a time. Running cases together only overlaps the provider's waits.
const CONCURRENT_CASES: usize = 16;

static CASES: LazyLock<BTreeMap<String, Json>> =
    LazyLock::new(|| serde_json::from_str(include_str!("cases.json")).unwrap());

fn type_of(case: &str) -> &str {
    case.split(' ').next().unwrap()
}

#[test]
fn every_row_has_a_case_and_is_in_the_manual() {
    let rows = TABLE.lines().filter(|line| line.starts_with("aws_"));
    for row in rows {
        let words = Vec::from_iter(row.split_whitespace());
        let by = match words[1..] {
            ["tag", "none", ..] => "listing",
            _ => words[1],
        };
        let mut cases = CASES.iter().filter(|(name, _)| type_of(name) == words[0]);
        assert!(cases.any(|(_, case)| case["by"] == by), "{row}");
        assert!(MANUAL.contains(&words[0].replace("aws_", "`")), "{row}");
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs the AWS provider and moto: make compare NAME=aws-types"]
async fn every_row_recovers_on_moto() {
    let program: Json = serde_json::from_str(&std::env::var("AWS_TYPES_PROGRAM").unwrap()).unwrap();
    let only = std::env::var("ONLY").unwrap_or_default();
    let dir = tempfile::tempdir().unwrap();
    let config = json!({
        "$program": program,
        "s3_use_path_style": true,
        "http_proxy": std::env::var("AWS_ENDPOINT_URL").unwrap(),
        "default_tags": [{"tags": {"team": "shop"}}],
        "ignore_tags": [{"keys": ["owner"]}],
    });
    let account = Account::new(dir.path(), config);
    let permits = Arc::new(Semaphore::new(CONCURRENT_CASES));
    let mut running = Vec::new();
    for (index, (name, case)) in CASES.iter().enumerate() {
        if case["by"].is_null() || !only.split(',').any(|it| name.contains(it)) {
            continue;
        }
        let permit = Arc::clone(&permits).acquire_owned().await;
        let case = Case {
            account: Arc::clone(&account),
            name: format!("case{index}"),
            prerequisites: BTreeMap::new(),
        };
        let task = tokio::spawn(async move {
            case.run(name).await;
            drop(permit);
        });
        running.push((name, task));
    }
    assert!(!running.is_empty(), "no case matches `{only}`");
    let mut failed = 0;
    for (name, task) in running {
        match task.await {
            Ok(()) => println!("passed  {name}"),
            Err(error) => {
                println!("FAILED  {name}: {error}");
                failed += 1;
            }
        }
    }
    assert_eq!(failed, 0, "some cases failed");
}

struct Case {
    account: Arc<Account>,
    name: String,
    prerequisites: BTreeMap<String, ObjectState>,
}

impl Case {
    async fn run(mut self, entry: &str) {
        let lost = self.plan(entry, "lost", 2).await;
        let again = self.plan(entry, "again", 2).await;
        let undelivered = self.plan(entry, "undelivered", 2).await;
        match CASES[entry]["by"].as_str().unwrap() {
            "repeat" => repeat(lost, again).await,
            "id" => find_by_id(lost, again, undelivered).await,
            "reserves" => {
                let probed = undelivered.undelivered().probe().await;
                assert_eq!(probed, Probed::Absent(Some(NotListed)));
                let object = lost.send().await;
                lost.probe().await.assert_held("would stay taken");
                assert!(lost.read(&object).await.is_some());
            }
            by => {
                let other = self.plan(entry, "namesake", 1).await;
                let namesake = other.send().await;
                let probed = undelivered.undelivered().probe().await;
                if by == "listing" {
                    probed.assert_held("may be incomplete");
                } else {
                    assert_eq!(probed, Probed::Absent(Some(NotListed)));
                }
                let object = lost.send().await;
                if CASES[entry]["updates_tags"] != false {
                    update_tags(&lost, &object).await;
                }
                find_by_tag(lost, &object, again).await;
                assert!(
                    other.read(&namesake).await.is_some(),
                    "the namesake is gone"
                );
            }
        }
    }

    /// Describes a create of `entry`, after creating its prerequisites.
    async fn plan(&mut self, entry: &str, attempt: &str, copy: u8) -> Create {
        let mut text = CASES[entry]["arguments"].to_string();
        while let Some((before, rest)) = text.split_once("${") {
            let (reference, after) = rest.split_once('}').unwrap();
            let value = match reference.split_once('.') {
                Some((entry, attribute)) => self.prerequisite(entry, attribute).await,
                None if reference == "copy" => copy.to_string(),
                None => self.name.clone(),
            };
            text = format!("{before}{value}{after}");
        }
        let key = format!("{}-{}-{attempt}", self.name, entry.replace(' ', "-"));
        let arguments = serde_json::from_str(&text).unwrap();
        self.account.plan(&key, type_of(entry), &arguments)
    }

    async fn prerequisite(&mut self, entry: &str, attribute: &str) -> String {
        if !self.prerequisites.contains_key(entry) {
            let create = Box::pin(self.plan(entry, "prerequisite", 2)).await;
            let created = create
                .with_consent(LostCreateConsent::None)
                .try_send()
                .await;
            let Ok(Applied::Done(object)) = created else {
                panic!("cannot create the prerequisite {entry}: {created:?}");
            };
            self.prerequisites.insert(entry.to_owned(), object);
        }
        let value = &self.prerequisites[entry].attributes[attribute];
        value.as_str().unwrap().to_owned()
    }
}

async fn repeat(lost: Create, again: Create) {
    let first = lost.send().await;
    assert_eq!(lost.log.recovery(), Some(Recovery::Repeat));
    assert_eq!(lost.probe().await, Probed::Absent(Some(Repeatable)));
    let second = again.send().await;
    assert_eq!(second.reference_id, first.reference_id, "a second object");
}

async fn find_by_id(lost: Create, again: Create, other: Create) {
    assert_eq!(other.probe().await, Probed::Absent(None));
    let object = lost.send().await;
    // For a create that has not recorded its absence, the object is a namesake.
    other.probe().await.assert_held("may have existed before");
    replace(&lost, &object).await;
    assert_eq!(lost.probe().await, Probed::Absent(None));
    again.send().await;
}

async fn update_tags(lost: &Create, object: &ObjectState) {
    let mut properties = lost.properties.clone();
    properties.insert("tags".to_owned(), json!({"stage": "updated"}));
    let update = ApplyRequest::Update {
        type_name: &lost.type_name,
        prior: lost.prior(object),
        properties: &properties,
        heard: None,
    };
    match lost.apply("update", update).await {
        Ok(Applied::Done(updated)) => assert_hidden(&updated),
        other => panic!("cannot update the tags: {other:?}"),
    }
}

async fn find_by_tag(lost: Create, object: &ObjectState, again: Create) {
    replace(&lost, object).await;
    let new = again.send().await.reference_id.unwrap();
    assert_eq!(lost.late_duplicates().await, Ok(Vec::new()));
    assert_eq!(again.late_duplicates().await, Ok(vec![new]));
}

/// Finds the `object` of a create without its state, and deletes what was found.
async fn replace(lost: &Create, object: &ObjectState) {
    assert_eq!(lost.log.recovery(), Some(Recovery::Replace));
    let found = lost.probe().await.created();
    // The options for deletion are flags, numbers and timeouts.
    for (name, planned) in &lost.properties {
        if planned.is_boolean() || planned.is_number() || name == "timeouts" {
            assert_eq!(found.attributes[name], object.attributes[name], "{name}");
        }
    }
    lost.delete(&found).await;
    assert!(
        lost.read(object).await.is_none(),
        "the object is still there"
    );
}
