//! Tests that `Anneal::Command` never modifies or deletes a foreign object unless asked to adopt
//! it.

use std::fs;
use std::path::PathBuf;

use crate::support::{
    Call, Host, Remarks, create, delete, expect_done, expect_present, failed_probe, prior, probe,
    values,
};
use anneal_provider::{
    ActionKind, Aim, Applied, ApplyRequest, CommandProvider, Companion, Failure, FailureClass,
    FailureEffect, ObjectState, Observed, Provider, Values,
};
use anneal_test_support::eventually_async;
use serde_json::{Value, json};

const COMMAND: &str = "Anneal::Command";

fn provider() -> CommandProvider {
    CommandProvider::new(Companion {
        program: PathBuf::from(env!("CARGO_BIN_EXE_anneal-companion")),
    })
}

/// Returns the properties of a command that manages a directory. Entries of `more` add or override
/// properties, and `null` removes a property.
fn directory(path: &str, more: Value) -> Values {
    let mut wanted = values(json!({
        "create": format!("mkdir {path}"),
        "read": format!("test -d {path}"),
        "delete": format!("rm -r {path}"),
    }));
    wanted.extend(values(more));
    wanted.retain(|_, value| !value.is_null());
    wanted
}

/// Creates a foreign directory with data that must survive.
fn foreign_directory(host: &Host) -> String {
    let path = host.path("orders");
    fs::create_dir(&path).unwrap();
    fs::write(format!("{path}/rows"), "three years").unwrap();
    path
}

fn is_untouched(path: &str) -> bool {
    fs::read_to_string(format!("{path}/rows")).is_ok_and(|rows| rows == "three years")
}

async fn expect_conflict(provider: &CommandProvider, call: &Call, wanted: &Values) -> String {
    match create(provider, call, COMMAND, wanted).await.unwrap() {
        Applied::Conflict { message, .. } => message,
        other => panic!("expected a conflict, got {other:?}"),
    }
}

/// Runs a create and drops the call once the directory exists, as if the engine had died.
async fn interrupt_create(
    provider: &CommandProvider,
    call: &Call,
    path: &str,
    more: Value,
) -> Values {
    let mut wanted = directory(path, more);
    let tag = format!("echo $ANNEAL_INSTANCE_ID > {path}.new/owner");
    let cut_off = json!(format!(
        "mkdir {path}.new && {tag} && mv {path}.new {path} && sleep 1000"
    ));
    wanted.insert("create".to_owned(), cut_off);
    tokio::select! {
        ended = create(provider, call, COMMAND, &wanted) => panic!("the command should hang, but returned {ended:?}"),
        () = eventually_async("the directory is created", async || fs::exists(path).unwrap()) => {}
    }
    wanted
}

#[tokio::test]
async fn existing_object_conflicts_without_running_create() {
    let (host, provider) = (Host::new(), provider());
    let path = foreign_directory(&host);
    let overwriting = json!({"create": format!("rm {path}/rows")});
    for (token, more) in [json!({}), overwriting].into_iter().enumerate() {
        let call = host.call("1", token as u64 + 1);
        let message = expect_conflict(&provider, &call, &directory(&path, more)).await;
        assert!(
            message.contains("found an existing object") && message.contains("adopt: true"),
            "{message}"
        );
    }
    assert!(is_untouched(&path));
}

#[tokio::test]
async fn failed_read_stops_the_create_unless_it_works_only_afterwards() {
    let (host, provider) = (Host::new(), provider());
    let path = foreign_directory(&host);
    let erase = format!("rm {path}/rows");
    for more in [
        json!({"create": erase, "read": "exit 2"}),
        json!({"create": erase, "read": "exit 2", "adopt": true}),
        json!({"create": erase, "read": [host.path("no-such-program")]}),
    ] {
        let wanted = directory(&path, more);
        let failure = create(&provider, &host.call("1", 1), COMMAND, &wanted).await;
        let failure = failure.unwrap_err();
        assert!(failure.message.contains("read_needs_create"), "{failure}");
        assert_eq!(failure.verdict, FailureEffect::NothingDone);
        assert!(failure.class == FailureClass::Transient && !failure.is_final());
        assert!(is_untouched(&path));
    }
    for (instance, more) in [
        ("2", json!({"read": "exit 2", "read_needs_create": true})),
        ("3", json!({"read": r#"ls "$ANNEAL_PHYSICAL_ID""#})),
    ] {
        let wanted = directory(&host.path(instance), more);
        expect_done(create(&provider, &host.call(instance, 1), COMMAND, &wanted).await);
    }
}

#[tokio::test]
async fn failed_command_is_retried_only_on_a_read_or_a_declaration() {
    let (host, provider) = (Host::new(), provider());
    let by_id = r#"test -e "$ANNEAL_PHYSICAL_ID""#;
    for (properties, is_retried) in [
        (json!({"create": "false"}), false),
        (json!({"create": "false", "read": by_id}), false),
        (
            json!({"create": "false", "read": "exit 2", "read_needs_create": true}),
            false,
        ),
        (json!({"create": "false", "read": "exit 1"}), true),
        (json!({"create": "false", "idempotent": true}), true),
    ] {
        let wanted = values(properties);
        let failure = create(&provider, &host.call("1", 1), COMMAND, &wanted).await;
        assert_eq!(failure.unwrap_err().is_final(), !is_retried, "{wanted:?}");
    }

    // `read` shows that a delete has missed its goal, but says nothing about an update.
    for (instance, more, is_update_retried, is_delete_retried) in [
        ("2", json!({"read": null}), false, false),
        ("3", json!({}), false, true),
        ("4", json!({"read": null, "idempotent": true}), true, true),
    ] {
        let call = host.call(instance, 1);
        let mut wanted = directory(&host.path(instance), more);
        wanted.extend(values(json!({"update": "false", "delete": "false"})));
        let created = expect_done(create(&provider, &call, COMMAND, &wanted).await);
        wanted.insert("environment".to_owned(), json!({"VERSION": "2"}));
        let updated = crate::support::update(&provider, &call, COMMAND, &created, &wanted).await;
        assert_eq!(updated.unwrap_err().is_final(), !is_update_retried);
        let deleted = delete(&provider, &call, COMMAND, &created).await;
        assert_eq!(deleted.unwrap_err().is_final(), !is_delete_retried);
    }
}

#[tokio::test]
async fn failed_create_without_usable_read_reports_no_leftover() {
    let (host, provider) = (Host::new(), provider());
    let path = foreign_directory(&host);
    let failure = async |more: Value, call: &Call| {
        let wanted = directory(&path, more);
        create(&provider, call, COMMAND, &wanted).await.unwrap_err()
    };
    let blind = failure(json!({"read": null}), &host.call("1", 1)).await;
    assert!(
        blind.message.contains(
            "Nothing was deleted: cannot check for a partially created object without a `read`"
        ),
        "{blind}"
    );
    // Repeat the failing create with two unreliable `read` scripts: `true` always reports that the
    // object exists, and `exit 2` always fails. In both cases, the provider must not delete the
    // pre-existing directory.
    let yes = failure(json!({"read": "true"}), &host.call("2", 1)).await;
    let late_read = json!({"read": "exit 2", "read_needs_create": true});
    let unclear = failure(late_read, &host.call("3", 1)).await;
    assert!(
        unclear.message.contains("`read` ended with exit code 2"),
        "{unclear}"
    );
    assert!(blind.is_final() && unclear.is_final());
    for failure in [blind, yes, unclear] {
        assert!(failure.message.contains("File exists"), "{failure}");
        assert_eq!(failure.verdict, FailureEffect::NothingDone);
    }
    // Without a `delete` script, the message does not mention deletion.
    let never = failure(json!({"read": null, "delete": null}), &host.call("4", 1)).await;
    assert!(!never.message.contains("deleted"), "{never}");
    assert!(is_untouched(&path));
}

/// Returns a `read` script that prints the owner that `create` has written into the directory.
fn read_owner(path: &str) -> String {
    format!(r#"test -d {path} && echo "{{\"anneal_instance_id\": \"$(cat {path}/owner)\"}}""#)
}

/// Runs a create that must fail with a leftover. Also returns whether the leftover is unproven.
async fn expect_leftover(mut call: Call, wanted: &Values) -> (ObjectState, bool) {
    let remarks = Remarks::of(&mut call);
    let failure = create(&provider(), &call, COMMAND, wanted)
        .await
        .unwrap_err();
    let FailureEffect::LeftBehind(left) = failure.verdict else {
        panic!("expected a leftover: {failure:?}");
    };
    (*left, remarks.has_unproven_leftover())
}

#[tokio::test]
async fn untagged_leftover_is_unproven_and_can_be_deleted() {
    let (host, provider) = (Host::new(), provider());
    let path = host.path("made");
    // `ls` exits with 2 for a missing file, which is not a clear "absent".
    for (instance, read) in [("1", "test -d"), ("2", "ls")] {
        let more = json!({
            "create": format!("mkdir {path}; exit 1"),
            "read": format!("{read} {path}"),
            "read_needs_create": true,
        });
        let (left, is_unproven) =
            expect_leftover(host.call(instance, 1), &directory(&path, more)).await;
        assert!(is_unproven);
        assert_eq!(
            delete_tainted(&provider, &host.call(instance, 2), &left).await,
            Ok(Applied::Deleted)
        );
        assert!(!fs::exists(&path).unwrap());
    }
    expect_done(
        create(
            &provider,
            &host.call("3", 1),
            COMMAND,
            &directory(&path, json!({})),
        )
        .await,
    );
}

#[tokio::test]
async fn object_that_read_found_before_the_create_is_no_leftover() {
    let (host, provider) = (Host::new(), provider());
    let (call, path) = (host.call("1", 1), host.path("made"));
    let kept = directory(&path, json!({"delete": null}));
    let created = expect_done(create(&provider, &call, COMMAND, &kept).await);
    delete(&provider, &call, COMMAND, &created).await.unwrap();
    let again = create(
        &provider,
        &host.call("2", 1),
        COMMAND,
        &directory(&path, json!({})),
    )
    .await;
    assert_eq!(again.unwrap_err().verdict, FailureEffect::NothingDone);
}

#[tokio::test]
async fn leftover_is_deleted_if_read_shows_its_owner() {
    let (host, provider) = (Host::new(), provider());
    let path = host.path("made");
    let partial = format!("mkdir {path}; echo $ANNEAL_INSTANCE_ID > {path}/owner; exit 1");
    let wanted = directory(&path, json!({"create": partial, "read": read_owner(&path)}));
    let (left, is_unproven) = expect_leftover(host.call("1", 1), &wanted).await;
    assert!(!is_unproven);
    assert_eq!(
        delete_tainted(&provider, &host.call("1", 2), &left).await,
        Ok(Applied::Deleted)
    );
    assert!(!fs::exists(&path).unwrap());
}

#[tokio::test]
async fn existing_object_that_read_missed_is_unproven_and_no_probe_claims_it() {
    let (host, provider) = (Host::new(), provider());
    let path = foreign_directory(&host);
    // The first `read` reports that the object is absent (1), or fails (2).
    for (instance, code) in [("1", 1), ("2", 2)] {
        let online = host.path(&format!("online-{instance}"));
        let outage = format!("test -e {online} || {{ touch {online}; exit {code}; }}");
        let wanted = directory(
            &path,
            json!({"read": format!("{outage}; {}", read_owner(&path)), "read_needs_create": true}),
        );
        let (_, is_unproven) = expect_leftover(host.call(instance, 1), &wanted).await;
        assert!(is_unproven);
        // If that result is lost, the cluster probes instead of tainting the object.
        let aim = Aim::new(ActionKind::Create, Some(&wanted));
        let failure = failed_probe(&provider, &host.call(instance, 2), COMMAND, aim).await;
        assert_eq!(failure.verdict, FailureEffect::CannotTell, "{failure}");
        expect_conflict(&provider, &host.call(instance, 3), &wanted).await;
    }
    assert!(is_untouched(&path));
}

async fn delete_tainted(
    provider: &CommandProvider,
    call: &Call,
    object: &ObjectState,
) -> Result<Applied, Failure> {
    let request = ApplyRequest::Delete {
        type_name: COMMAND,
        prior: prior(object),
        half_made: true,
    };
    provider.apply(&call.ctx, request).await
}

#[tokio::test]
async fn probe_distinguishes_lost_create_from_existing_object() {
    let (host, provider) = (Host::new(), provider());
    let path = host.path("made");
    let tagged = json!({"read": read_owner(&path)});
    let wanted = interrupt_create(&provider, &host.call("1", 1), &path, tagged).await;
    let aim = Aim::new(ActionKind::Create, Some(&wanted));
    let observed = expect_present(probe(&provider, &host.call("1", 2), COMMAND, aim).await);
    assert!(observed.as_aimed);
    // The tag is proof even on a host that has no record of the create.
    expect_present(probe(&provider, &Host::new().call("1", 2), COMMAND, aim).await);
    assert_eq!(
        delete(&provider, &host.call("1", 3), COMMAND, &observed.made).await,
        Ok(Applied::Deleted)
    );

    // Probe a second instance as if its engine had died before running the create command. A
    // directory exists at the path, but the instance did not create that directory, so the probe
    // must report `Absent`.
    let path = foreign_directory(&host);
    let wanted = directory(&path, json!({}));
    let aim = Aim::new(ActionKind::Create, Some(&wanted));
    let absent = probe(&provider, &host.call("2", 4), COMMAND, aim).await;
    assert!(
        matches!(absent, Observed::Absent { because: Some(_) }),
        "{absent:?}"
    );
    // If the create may have run on another host, local records cannot show who created the
    // directory. The probe must fail.
    let mut elsewhere = host.call("2", 5);
    elsewhere.ctx.host_bound = false;
    let failure = failed_probe(&provider, &elsewhere, COMMAND, aim).await;
    assert_eq!(failure.verdict, FailureEffect::CannotTell);
    assert!(is_untouched(&path));
}

#[tokio::test]
async fn crash_after_a_failed_create_does_not_claim_an_object_that_read_missed() {
    let (host, provider) = (Host::new(), provider());
    let path = foreign_directory(&host);
    let [online, hangs] = ["online", "hangs"].map(|name| host.path(name));
    let outage = format!("test -e {online} || {{ touch {online}; exit 1; }}");
    let hang = format!("test -e {hangs} || {{ touch {hangs}; sleep 1000; }}");
    let more = json!({"read": format!("{outage}; {hang}; test -d {path}")});
    let (wanted, call) = (directory(&path, more), host.call("1", 1));
    tokio::select! {
        ended = create(&provider, &call, COMMAND, &wanted) => panic!("the command should hang, but returned {ended:?}"),
        () = eventually_async("the command hangs", async || fs::exists(&hangs).unwrap()) => {}
    }
    let aim = Aim::new(ActionKind::Create, Some(&wanted));
    let failure = failed_probe(&provider, &host.call("1", 2), COMMAND, aim).await;
    assert_eq!(failure.verdict, FailureEffect::CannotTell, "{failure}");
    expect_conflict(&provider, &host.call("1", 3), &wanted).await;
    assert!(is_untouched(&path));
}

#[tokio::test]
async fn failure_of_an_earlier_attempt_does_not_disown_an_interrupted_create() {
    let (host, provider) = (Host::new(), provider());
    let path = host.path("made");
    let failing = directory(&path, json!({"create": "exit 3"}));
    create(&provider, &host.call("1", 1), COMMAND, &failing)
        .await
        .unwrap_err();
    let wanted = interrupt_create(&provider, &host.call("1", 2), &path, json!({})).await;
    let aim = Aim::new(ActionKind::Create, Some(&wanted));
    expect_present(probe(&provider, &host.call("1", 3), COMMAND, aim).await);
}

#[tokio::test]
async fn object_appearing_after_absent_probe_is_foreign() {
    let (host, provider) = (Host::new(), provider());
    let path = host.path("orders");
    let wanted = interrupt_create(&provider, &host.call("1", 1), &path, json!({})).await;
    fs::remove_dir_all(&path).unwrap();
    let aim = Aim::new(ActionKind::Create, Some(&wanted));
    let observed = probe(&provider, &host.call("1", 2), COMMAND, aim).await;
    assert_eq!(observed, Observed::absent());
    foreign_directory(&host);
    expect_conflict(&provider, &host.call("1", 3), &directory(&path, json!({}))).await;
    assert!(is_untouched(&path));
}

#[tokio::test]
async fn unreadable_leftover_is_reported_by_next_attempt() {
    let (host, provider) = (Host::new(), provider());
    let path = host.path("made");
    // `read` works before the create, and fails temporarily afterwards.
    let read = format!("if [ -e {path}.broken ]; then exit 7; else test -d {path}; fi");
    let create_fails = format!("mkdir {path}; touch {path}.broken; exit 1");
    let wanted = directory(&path, json!({"read": read, "create": create_fails}));
    let failure = create(&provider, &host.call("1", 1), COMMAND, &wanted)
        .await
        .unwrap_err();
    assert_eq!(failure.verdict, FailureEffect::NothingDone, "{failure}");
    fs::remove_file(format!("{path}.broken")).unwrap();
    let (_, is_unproven) = expect_leftover(host.call("1", 2), &wanted).await;
    assert!(is_unproven);
}

#[tokio::test]
async fn adoption_is_opt_in_and_keeps_object_on_failure() {
    let (host, provider) = (Host::new(), provider());
    let path = foreign_directory(&host);
    let bad = json!({"adopt": true, "update": format!("touch {path}/seen; exit 1")});
    let failure = create(
        &provider,
        &host.call("1", 1),
        COMMAND,
        &directory(&path, bad),
    )
    .await
    .unwrap_err();
    assert_eq!(failure.verdict, FailureEffect::NothingDone, "{failure}");
    assert!(is_untouched(&path) && fs::exists(format!("{path}/seen")).unwrap());

    let good = directory(&path, json!({"adopt": true}));
    let created = expect_done(create(&provider, &host.call("1", 2), COMMAND, &good).await);
    assert!(is_untouched(&path));
    assert_eq!(
        delete(&provider, &host.call("1", 3), COMMAND, &created).await,
        Ok(Applied::Deleted)
    );
    assert!(!fs::exists(&path).unwrap());
}

#[tokio::test]
async fn undeleted_object_is_reused_only_by_successor() {
    let (host, provider) = (Host::new(), provider());
    let path = host.path("settings");
    let wanted = |size: u32| {
        let create = format!("echo {size} > {path}");
        values(json!({"create": create, "read": format!("test -f {path}")}))
    };
    let created = expect_done(create(&provider, &host.call("1", 1), COMMAND, &wanted(1)).await);
    assert_eq!(
        delete(&provider, &host.call("1", 2), COMMAND, &created).await,
        Ok(Applied::Deleted)
    );
    let mut other = host.call("2", 3);
    other.ctx.resource = "other".into();
    expect_conflict(&provider, &other, &wanted(2)).await;
    assert_eq!(fs::read_to_string(&path).unwrap(), "1\n");
    expect_done(create(&provider, &host.call("3", 4), COMMAND, &wanted(3)).await);
    assert_eq!(fs::read_to_string(&path).unwrap(), "3\n");
    expect_conflict(&provider, &host.call("4", 5), &wanted(4)).await;
}

#[tokio::test]
async fn successor_conflict_reports_predecessor_id() {
    let (host, provider) = (Host::new(), provider());
    let wanted = directory(&host.path("made"), json!({}));
    let created = expect_done(create(&provider, &host.call("1", 1), COMMAND, &wanted).await);
    let successor = host.call("2", 2);
    let applied = create(&provider, &successor, COMMAND, &wanted).await;
    // The old instance's directory is in the way. The `Conflict` result must report that
    // directory's physical id, so that the state machine can find the old instance and delete it
    // first.
    assert!(
        matches!(&applied, Ok(Applied::Conflict { physical_id, .. }) if *physical_id == created.physical_id),
        "{applied:?}"
    );
    assert_eq!(
        delete(&provider, &host.call("1", 3), COMMAND, &created).await,
        Ok(Applied::Deleted)
    );
    expect_done(create(&provider, &successor, COMMAND, &wanted).await);
}

#[tokio::test]
async fn concurrent_creates_yield_one_success_and_one_conflict() {
    let (host, provider) = (Host::new(), provider());
    let path = host.path("made");
    let wanted = directory(&path, json!({"create": format!("sleep 0.3; mkdir {path}")}));
    let calls = [host.call("1", 1), host.call("2", 2)];
    let (one, other) = tokio::join!(
        create(&provider, &calls[0], COMMAND, &wanted),
        create(&provider, &calls[1], COMMAND, &wanted)
    );
    let ended = [one.unwrap(), other.unwrap()];
    let done = ended.iter().filter(|one| matches!(one, Applied::Done(_)));
    let conflicts = ended
        .iter()
        .filter(|one| matches!(one, Applied::Conflict { .. }));
    assert_eq!((done.count(), conflicts.count()), (1, 1), "{ended:?}");
}

#[tokio::test]
async fn tainted_object_from_first_release_is_not_deleted() {
    let (host, provider) = (Host::new(), provider());
    let path = foreign_directory(&host);
    let script = |script: String| json!(["sh", "-c", script]);
    let private = json!({
        "create": script(format!("mkdir {path}")), "update": null, "read": null,
        "delete": script(format!("rm -r {path}")), "environment": [], "working_directory": null,
        "timeout": {"secs": 600, "nanos": 0}, "made_of": null,
    });
    let left = ObjectState {
        physical_id: "cluster-1-create-1".to_owned(),
        private: private.to_string().into(),
        ..ObjectState::default()
    };
    assert_eq!(
        delete_tainted(&provider, &host.call("1", 2), &left).await,
        Ok(Applied::Deleted)
    );
    assert!(is_untouched(&path));
    // Repeat the delete for an instance that is not tainted. Such an instance was created
    // successfully and owns the directory, so the directory must be removed.
    assert_eq!(
        delete(&provider, &host.call("1", 3), COMMAND, &left).await,
        Ok(Applied::Deleted)
    );
    assert!(!fs::exists(&path).unwrap());
}

#[tokio::test]
async fn failed_delete_of_missing_object_succeeds_with_a_remark() {
    let (host, provider) = (Host::new(), provider());
    let path = host.path("made");
    let wanted = directory(&path, json!({}));
    let created = expect_done(create(&provider, &host.call("1", 1), COMMAND, &wanted).await);
    fs::remove_dir(&path).unwrap();
    let mut call = host.call("1", 2);
    let remarks = Remarks::of(&mut call);
    assert_eq!(
        delete(&provider, &call, COMMAND, &created).await,
        Ok(Applied::Gone)
    );
    let remarks = remarks.text();
    assert!(remarks.contains(&created.physical_id), "{remarks}");
}

#[tokio::test]
async fn revoked_token_hides_no_object() {
    let (host, provider) = (Host::new(), provider());
    let (call, path) = (host.call("1", 1), host.path("made"));
    let check = format!("test -d {path} && test ! -e {path}/$TOKEN");
    let more = json!({"read": check, "delete": check, "update": "false"});
    let mut wanted = directory(&path, more);
    wanted.insert("environment".to_owned(), json!({"TOKEN": "old"}));
    let created = expect_done(create(&provider, &call, COMMAND, &wanted).await);

    fs::write(format!("{path}/old"), "revoked").unwrap();
    wanted["environment"]["TOKEN"] = "new".into();
    let updated = crate::support::update(&provider, &call, COMMAND, &created, &wanted).await;
    let FailureEffect::LeftBehind(left) = updated.unwrap_err().verdict else {
        panic!("the update should report the object");
    };
    // With the revoked token, `delete` fails and `read` finds nothing.
    let failure = delete(&provider, &call, COMMAND, &left).await.unwrap_err();
    let FailureEffect::LeftBehind(kept) = &failure.verdict else {
        panic!("the delete should report the object: {failure:?}");
    };
    assert_eq!(kept.physical_id, created.physical_id);
    for expected in [
        "`delete` ended with exit code 1",
        "ran with the previous `environment`",
    ] {
        assert!(failure.message.contains(expected), "{failure}");
    }
}
