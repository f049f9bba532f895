//! Tests the rules with the test provider, installed as `hashicorp/aws`.

use std::fs;
use std::sync::Arc;
use std::time::Duration;

use anneal_provider::{CallContext, Hosts as _, Progress as _};
use anneal_provider_core::lost_create::LostCreateFinding::{NotListed, Repeatable};
use anneal_provider_core::lost_create::{LostCreateConsent, Recovery};
use anneal_terraform::install::Platform;
use anneal_test_support::write_executable;
use serde_json::{Value as Json, json};
use sha2::{Digest as _, Sha256};
use tempfile::TempDir;

use super::{Account, Create, PROGRAM, Probed, TAG};

struct Cloud {
    dir: TempDir,
    account: Arc<Account>,
}

impl Cloud {
    /// Runs the provider with the environment `variables`, and ignores the tags `ignored`.
    fn with(variables: &str, ignored: &[&str]) -> Self {
        let dir = tempfile::tempdir().unwrap();
        let root = dir.path().display();
        let script = format!(
            "#!/bin/sh\n{variables} REHEARSAL_AWS='{root}/objects' REHEARSAL_MODE='{root}/mode' \
             exec '{PROGRAM}'\n"
        );
        let package = dir.path().join(format!(
            "host/providers/registry.terraform.io/hashicorp/aws/6.0.0/{}",
            Platform::current()
        ));
        fs::create_dir_all(&package).unwrap();
        fs::create_dir(dir.path().join("objects")).unwrap();
        write_executable(package.join("terraform-provider-aws"), &script);
        let digest = Vec::from_iter(Sha256::digest(&script).iter().map(|it| format!("{it:02x}")));
        let mut config = json!({
            "$program": {"source": "hashicorp/aws", "version": "6.0.0", "sha256": digest.concat()},
        });
        if !ignored.is_empty() {
            config["ignore_tags"] = json!([{"keys": ignored}]);
        }
        let account = Account::new(&dir.path().join("host"), config);
        Self { dir, account }
    }

    fn new() -> Self {
        Self::with("", &[])
    }

    fn vpc(&self, key: &str) -> Create {
        self.account.plan(key, "aws_vpc", &json!({}))
    }

    fn set_mode(&self, mode: &str) {
        fs::write(self.dir.path().join("mode"), mode).unwrap();
    }

    fn objects(&self) -> Vec<Json> {
        let files = fs::read_dir(self.dir.path().join("objects")).unwrap();
        let contents = files.map(|file| fs::read(file.unwrap().path()).unwrap());
        Vec::from_iter(contents.map(|it| serde_json::from_slice(&it).unwrap()))
    }

    fn write(&self, object: &Json) {
        let name = format!("objects/{}", object["id"].as_str().unwrap());
        fs::write(self.dir.path().join(name), object.to_string()).unwrap();
    }
}

#[tokio::test]
async fn only_the_object_with_the_token_is_found_in_both_protocols() {
    for variables in ["REHEARSAL_PROTOCOL=5", "REHEARSAL_PROTOCOL=6"] {
        // A user who shares the objects with OpenTofu ignores the tag too.
        let cloud = Cloud::with(variables, &[TAG]);
        let namesake = cloud.vpc("namesake").send().await;
        let create = cloud.vpc("lost");
        let lost = create.send().await;
        assert_eq!(create.log.recovery(), Some(Recovery::Replace));
        assert_eq!(
            create.late_duplicates().await,
            Ok(vec![lost.reference_id.unwrap()])
        );

        let found = create.probe().await.created();
        assert_eq!(found.attributes, lost.attributes, "the planned options");
        create.delete(&found).await;
        assert_eq!(create.probe().await, Probed::Absent(Some(NotListed)));
        assert_eq!(create.late_duplicates().await, Ok(Vec::new()));
        assert!(create.read(&namesake).await.is_some());
    }
}

#[tokio::test]
async fn tag_is_hidden_beside_the_users_ignored_tags() {
    let cloud = Cloud::with("", &["owner"]);
    let create = cloud.account.plan("lost", "aws_vpc", &json!({"tags": {}}));
    let created = create.send().await;
    assert_eq!(created.attributes["tags"], json!({}));
    let mut object = cloud.objects().remove(0);
    assert!(object["tags"][TAG].is_string());
    object["tags"]["owner"] = json!("someone");
    cloud.write(&object);
    assert!(create.read(&created).await.unwrap().as_aimed);
}

#[tokio::test]
async fn create_is_untagged_and_held_without_consent_room_or_a_list_resource() {
    let full = Json::from_iter((0..50).map(|index| (index.to_string(), "value")));
    for (variables, consent, tags, reason) in [
        ("", LostCreateConsent::None, &Json::Null, "do not identify"),
        ("", LostCreateConsent::Replace, &full, "no room"),
        (
            "REHEARSAL_AWS_OLD=1",
            LostCreateConsent::Replace,
            &Json::Null,
            "cannot search",
        ),
    ] {
        let cloud = Cloud::with(variables, &[]);
        let create = cloud
            .account
            .plan("lost", "aws_vpc", &json!({"tags": tags}));
        let create = create.with_consent(consent);
        create.send().await;
        assert_eq!(cloud.objects()[0]["tags"], *tags);
        assert_eq!(create.log.recovery(), None);
        create.probe().await.assert_held(reason);
    }
}

#[tokio::test]
async fn copy_with_the_same_token_holds_the_create() {
    let cloud = Cloud::new();
    let create = cloud.vpc("lost");
    create.send().await;
    let mut copy = cloud.objects().remove(0);
    copy["id"] = json!("copy");
    cloud.write(&copy);
    create.probe().await.assert_held("2 objects");
    assert_eq!(create.log.candidates.lock().unwrap().len(), 2);
}

#[tokio::test]
async fn only_a_working_filter_in_the_standard_partition_proves_absence() {
    let cloud = Cloud::new();
    cloud.vpc("namesake").send().await;
    let create = cloud.vpc("lost").undelivered();
    assert_eq!(create.probe().await, Probed::Absent(Some(NotListed)));
    // The host was lost before the create had recorded or sent anything.
    let unsent = cloud.vpc("unsent");
    assert_eq!(unsent.probe().await, Probed::Absent(Some(NotListed)));
    let second = cloud
        .vpc("second")
        .with_consent(LostCreateConsent::TokenOnly);
    second
        .undelivered()
        .probe()
        .await
        .assert_held("may still arrive");
    for (mode, reason) in [
        ("ignore_filter", "may be incomplete"),
        ("reject_list", "cannot list"),
        ("china", "standard partition"),
    ] {
        cloud.set_mode(mode);
        create.probe().await.assert_held(reason);
    }
}

#[tokio::test]
async fn unreadable_candidate_is_not_absent() {
    let cloud = Cloud::new();
    let create = cloud.vpc("lost");
    create.send().await;
    cloud.set_mode("reject_read");
    assert!(matches!(create.probe().await, Probed::Failed(_)));
    create.late_duplicates().await.unwrap_err();
}

#[tokio::test]
async fn plain_listing_finds_a_generated_name_but_proves_no_absence() {
    let cloud = Cloud::new();
    let role = |key| (cloud.account).plan(key, "aws_iam_role", &json!({"name_prefix": "app-"}));
    role("namesake").send().await;
    let create = role("lost");
    let lost = create.send().await;
    assert_eq!(create.probe().await.created().attributes, lost.attributes);
    let undelivered = role("undelivered").undelivered();
    undelivered.probe().await.assert_held("may be incomplete");
}

#[tokio::test]
async fn named_object_is_ours_only_if_it_was_absent() {
    let cloud = Cloud::new();
    let arguments = json!({"name": "app", "force_destroy": false});
    let first = cloud.account.plan("first", "aws_iam_role", &arguments);
    let lost = first.send().await;
    assert_eq!(cloud.objects()[0]["tags"], Json::Null);
    assert_eq!(first.probe().await.created().attributes, lost.attributes);

    let second = cloud.account.plan("second", "aws_iam_role", &arguments);
    second.send().await;
    assert_eq!(second.log.recovery(), Some(Recovery::IfAbsent));
    second.probe().await.assert_held("may have existed before");
}

#[tokio::test]
async fn queue_is_repeated_or_held_although_its_identity_finds_it() {
    let cloud = Cloud::new();
    let named = (cloud.account).plan("named", "aws_sqs_queue", &json!({"name": "jobs"}));
    named.send().await;
    assert_eq!(named.log.recovery(), Some(Recovery::Repeat));
    let probed = named.undelivered().probe().await;
    assert_eq!(probed, Probed::Absent(Some(Repeatable)));

    let generated = cloud.account.plan("generated", "aws_sqs_queue", &json!({}));
    generated.send().await;
    generated.probe().await.assert_held("another name");
}

#[tokio::test]
async fn object_that_a_delete_would_keep_is_held() {
    let cloud = Cloud::new();
    let create = (cloud.account).plan("lost", "aws_vpc", &json!({"skip_destroy": true}));
    create.send().await;
    assert_eq!(create.log.recovery(), Some(Recovery::IfAbsent));
    create.probe().await.assert_held("`skip_destroy`");
}

async fn probe_on_own_host(create: &Create) -> Probed {
    let ctx = CallContext {
        host_bound: true,
        ..create.context("create")
    };
    create.probe_in(&ctx).await
}

#[tokio::test]
async fn cancelled_create_without_a_state_is_searched_for_on_its_own_host() {
    for consent in [LostCreateConsent::Replace, LostCreateConsent::TokenOnly] {
        let cloud = Cloud::new();
        cloud.set_mode("cancel");
        let create = cloud.vpc("lost");
        let stop = async {
            let objects = cloud.dir.path().join("objects");
            while fs::read_dir(&objects).unwrap().next().is_none() {
                tokio::time::sleep(Duration::from_millis(10)).await;
            }
            let account = &cloud.account;
            account.hosts.stop_calls(&account.lease.subscribe());
        };
        let (result, ()) = tokio::join!(create.try_send(), stop);
        result.unwrap_err();
        // A destroy, for example, lowers the consent after the call has started.
        let create = create.with_consent(consent);
        let found = probe_on_own_host(&create).await.created();
        assert_eq!(found.attributes["id"], cloud.objects()[0]["id"]);
    }
}

#[tokio::test]
async fn create_that_fails_by_itself_does_not_claim_a_namesake() {
    let cloud = Cloud::new();
    cloud.set_mode("conflict");
    let create = (cloud.account).plan("lost", "aws_iam_role", &json!({"name": "app"}));
    create.try_send().await.unwrap_err();
    assert!(create.log.was_absent());
    assert_eq!(probe_on_own_host(&create).await, Probed::Absent(None));
}
