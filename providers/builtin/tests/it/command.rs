//! Tests for `Anneal::Command`: lifecycle, environment, output and error reporting.

use std::fs;
use std::path::PathBuf;

use crate::support::{
    Host, create, delete, expect_done, expect_present, failed_probe, log_tail, prior, probe, read,
    update, values,
};
use anneal_provider::{
    ActionKind, Aim, Applied, CommandProvider, Companion, FailureClass, FailureEffect, Observed,
    PlanRequest, PlannedAction, Provider, ReadRequest,
};
use anneal_test_support::eventually_async;
use serde_json::json;

const COMMAND: &str = "Anneal::Command";

fn provider() -> CommandProvider {
    CommandProvider::new(Companion {
        program: PathBuf::from(env!("CARGO_BIN_EXE_anneal-companion")),
    })
}

#[tokio::test]
async fn scripts_create_read_update_and_delete() {
    let (host, provider) = (Host::new(), provider());
    let call = host.call("1", 77);
    let object = host.path("object");
    let wanted = values(json!({
        "create": "echo $CONTENT > $OBJECT; echo noise; echo '{\"id\": 42, \"size\": 5}'",
        "update": ["sh", "-c", "echo $ANNEAL_PHYSICAL_ID $CONTENT $ANNEAL_ATTRIBUTES > $OBJECT"],
        "read": "test -e $OBJECT && echo '{\"size\": 6}'",
        "delete": "rm $OBJECT",
        "environment": {"CONTENT": "hello", "OBJECT": object},
    }));
    let state = expect_done(create(&provider, &call, COMMAND, &wanted).await);
    assert_eq!(
        (state.physical_id.as_str(), &state.attributes["size"]),
        ("42", &json!(5))
    );
    assert_eq!(fs::read_to_string(&object).unwrap(), "hello\n");
    let observed = expect_present(read(&provider, &call, COMMAND, &state).await);
    assert_eq!(
        (observed.as_aimed, &observed.made.attributes),
        (true, &values(json!({"id": 42, "size": 6})))
    );

    let mut changed = wanted.clone();
    changed["environment"]["CONTENT"] = json!("bye");
    let state = expect_done(update(&provider, &call, COMMAND, &state, &changed).await);
    assert_eq!(
        fs::read_to_string(&object).unwrap(),
        "42 bye {\"id\":42,\"size\":5}\n"
    );
    assert_eq!(state.attributes["size"], json!(5));

    assert_eq!(
        delete(&provider, &call, COMMAND, &state).await.unwrap(),
        Applied::Deleted
    );
    assert_eq!(
        read(&provider, &call, COMMAND, &state).await,
        Observed::absent()
    );
}

#[tokio::test]
async fn commands_keep_addressing_the_created_object() {
    let (host, provider) = (Host::new(), provider());
    let mut call = host.call("1", 1);
    let mut wanted = values(json!({
        "create": r#"touch $DB.$ANNEAL_RESOURCE; echo '{"password": "once"}'"#,
        "update": r#"test $DB = scratch && echo '{"ok": true}'"#,
        "delete": "rm $DB.$ANNEAL_RESOURCE",
        "environment": {"DB": "scratch"},
        "working_directory": host.path(""),
    }));
    let object = expect_done(create(&provider, &call, COMMAND, &wanted).await);
    call.ctx.resource = "renamed".into();
    let object = expect_done(update(&provider, &call, COMMAND, &object, &wanted).await);
    assert_eq!(object.attributes["password"], "once");

    fs::write(host.path("orders.site"), "").unwrap();
    wanted["environment"]["DB"] = json!("orders");
    let failed = update(&provider, &call, COMMAND, &object, &wanted).await;
    let FailureEffect::LeftBehind(object) = failed.unwrap_err().verdict else {
        panic!("a failed update must return the object");
    };
    delete(&provider, &call, COMMAND, &object).await.unwrap();
    assert_eq!(host.entries(), ["orders.site"]);
}

#[tokio::test]
async fn read_by_id_does_not_prove_that_a_create_had_no_effect() {
    let (host, provider) = (Host::new(), provider());
    let call = host.call("1", 1);
    let read = r#"test -f "$ANNEAL_PHYSICAL_ID""#;
    let wanted = values(json!({"create": "false", "read": read, "delete": "true"}));
    let failure = create(&provider, &call, COMMAND, &wanted)
        .await
        .unwrap_err();
    assert!(failure.message.contains("without the output"), "{failure}");
    let lost = Aim::new(ActionKind::Create, Some(&wanted));
    let failure = failed_probe(&provider, &call, COMMAND, lost).await;
    assert_eq!(failure.verdict, FailureEffect::CannotTell);
}

#[tokio::test]
async fn crashed_read_does_not_prove_absence() {
    let (host, provider) = (Host::new(), provider());
    let call = host.call("1", 1);
    let read = r#"printf 'Traceback\n  File "check.py"' >&2; exit 1"#;
    let wanted = values(json!({"create": "true", "read": read}));
    let object = expect_done(create(&provider, &call, COMMAND, &wanted).await);
    let request = ReadRequest {
        type_name: COMMAND,
        prior: prior(&object),
        aim: None,
    };
    let check = host.call("1", 0);
    let failure = provider.read(&check.ctx, request).await.unwrap_err();
    assert!(failure.message.contains("crashed"), "{failure}");
}

#[tokio::test]
async fn environment_identifies_instance_and_action() {
    let (host, provider) = (Host::new(), provider());
    let script = "printf '{\"id\": \"%s|%s|%s|%s\"}' $ANNEAL_INSTANCE_ID $ANNEAL_IDEMPOTENCY_KEY \
                  $ANNEAL_FENCING_TOKEN $ANNEAL_ACTION";
    let wanted = values(json!({"create": script, "working_directory": host.path("")}));
    let created = expect_done(create(&provider, &host.call("1", 77), COMMAND, &wanted).await);
    assert_eq!(
        created.physical_id,
        "cluster-1|cluster-1-create-1|77|create"
    );
    // Without JSON output, the resource has no attributes and uses the idempotency key as its id.
    let quiet = values(json!({"create": ["pwd"]}));
    let created = expect_done(create(&provider, &host.call("2", 78), COMMAND, &quiet).await);
    assert_eq!(
        (created.physical_id.as_str(), created.attributes.len()),
        ("cluster-2-create-1", 0)
    );
}

#[tokio::test]
async fn without_update_script_only_read_and_delete_change_in_place() {
    let (host, provider) = (Host::new(), provider());
    let call = host.call("1", 1);
    let object = expect_done(
        create(
            &provider,
            &call,
            COMMAND,
            &values(json!({"create": "true", "delete": "false"})),
        )
        .await,
    );
    let plan = async |properties| {
        let request = PlanRequest {
            type_name: COMMAND,
            prior: Some(prior(&object)),
            properties,
            unknown: &[],
            config: &serde_json::Value::Null,
        };
        provider.plan(request).await.unwrap().action
    };
    let other = values(json!({"create": "echo", "delete": "false"}));
    assert!(matches!(plan(&other).await, PlannedAction::Replace { .. }));
    let applied = update(&provider, &call, COMMAND, &object, &other)
        .await
        .unwrap();
    assert!(
        matches!(applied, Applied::NeedsReplace { because } if because[0].to_string() == "create")
    );

    let fixed = values(json!({"create": "true", "delete": "true"}));
    assert!(matches!(plan(&fixed).await, PlannedAction::Update { .. }));
    let object = expect_done(update(&provider, &call, COMMAND, &object, &fixed).await);
    assert_eq!(
        delete(&provider, &call, COMMAND, &object).await.unwrap(),
        Applied::Deleted
    );
}

#[tokio::test]
async fn failure_message_includes_stderr() {
    let (host, provider) = (Host::new(), provider());
    let call = host.call("1", 1);
    let failure = async |script: &str| {
        create(
            &provider,
            &call,
            COMMAND,
            &values(json!({"create": script})),
        )
        .await
        .unwrap_err()
    };

    let failed = failure("echo first >&2; echo disk is full >&2; exit 3").await;
    let expected = "`create` ended with exit code 3: first\ndisk is full\nThe command may";
    assert!(failed.message.starts_with(expected), "{failed}");
    assert_eq!(
        failed.verdict,
        FailureEffect::NothingDone,
        "without `read`, leftovers cannot be detected"
    );

    let killed = failure("kill -TERM $$").await;
    assert_eq!(
        killed.message.lines().next(),
        Some("`create` was killed by signal 15")
    );
    let long = failure("yes error | head -c 100000 >&2; echo the end >&2; exit 1").await;
    assert!(
        long.message.contains("the end\nThe command may") && long.message.len() < 2450,
        "{}",
        long.message.len()
    );

    let none = values(json!({"create": ["/no/such/program"]}));
    let failure = create(&provider, &call, COMMAND, &none).await.unwrap_err();
    assert_eq!(
        failure.message,
        "program /no/such/program was not found or is not executable"
    );
    assert_eq!(
        (failure.class, failure.verdict),
        (FailureClass::Permanent, FailureEffect::NothingDone)
    );
}

#[tokio::test]
async fn failed_create_with_read_reports_leftovers() {
    let (host, provider) = (Host::new(), provider());
    let call = host.call("1", 1);
    let object = host.path("object");
    let failing = |create: String| {
        values(
            json!({"create": create, "read": format!("test -e {object}"), "delete": format!("rm {object}")}),
        )
    };
    let clean = create(&provider, &call, COMMAND, &failing("exit 1".to_owned()))
        .await
        .unwrap_err();
    assert_eq!(clean.verdict, FailureEffect::NothingDone);
    let records = || fs::read_dir(host.path("host/commands")).unwrap().count();
    assert_eq!(records(), 0, "an absent object should have no record");
    let partial = create(
        &provider,
        &call,
        COMMAND,
        &failing(format!("touch {object}; exit 1")),
    )
    .await
    .unwrap_err();
    assert!(
        matches!(partial.verdict, FailureEffect::LeftBehind(_)),
        "{partial}"
    );

    // Delete the object that the failed create left behind, passing only its physical id. The
    // engine has no other state if an operator resolved the object as present.
    assert_eq!(records(), 1);
    let left = anneal_provider::ObjectState {
        physical_id: "cluster-1-create-1".to_owned(),
        ..Default::default()
    };
    assert_eq!(
        delete(&provider, &call, COMMAND, &left).await.unwrap(),
        Applied::Deleted
    );
    assert!(!fs::exists(&object).unwrap());
}

#[tokio::test]
async fn interrupted_create_is_accepted_or_updated_if_present() {
    let (host, provider) = (Host::new(), provider());
    let (call, object) = (host.call("1", 2), host.path("object"));
    let create = format!("touch {object}; sleep 1000");
    let plain = values(json!({"create": create, "read": format!("test -e {object}")}));
    let aim = |properties| Aim::new(ActionKind::Create, Some(properties));
    assert_eq!(
        probe(&provider, &call, COMMAND, aim(&plain)).await,
        Observed::absent()
    );
    tokio::select! {
        ended = crate::support::create(&provider, &call, COMMAND, &plain) => panic!("the command should hang, but returned {ended:?}"),
        () = eventually_async("the object is created", async || fs::exists(&object).unwrap()) => {}
    }
    let observed = expect_present(probe(&provider, &call, COMMAND, aim(&plain)).await);
    assert!(observed.as_aimed);
    assert_eq!(observed.made.physical_id, "cluster-1-create-1");

    let mut updatable = plain.clone();
    updatable.insert(
        "update".to_owned(),
        json!(format!("echo again >> {object}")),
    );
    let observed = expect_present(probe(&provider, &call, COMMAND, aim(&updatable)).await);
    assert!(!observed.as_aimed);
    let state = expect_done(update(&provider, &call, COMMAND, &observed.made, &updatable).await);
    assert_eq!(fs::read_to_string(&object).unwrap(), "again\n");
    assert!(expect_present(read(&provider, &call, COMMAND, &state).await).as_aimed);

    // Exit code 2 from the `read` script means neither "exists" nor "absent", so the probe must
    // fail.
    let broken = values(json!({"create": "true", "read": "exit 2", "read_needs_create": true}));
    let request = ReadRequest {
        type_name: COMMAND,
        prior: prior(&state),
        aim: Some(aim(&broken)),
    };
    let failure = provider.look(&call.ctx, request).await.unwrap_err();
    assert!(failure.message.contains("exit code 2"), "{failure}");
    assert!(
        !provider.schemas()[0]
            .capabilities
            .looks
            .holds(&values(json!({"create": "true"})))
    );
}

#[tokio::test]
async fn large_output_is_handled() {
    let (host, provider) = (Host::new(), provider());
    let call = host.call("1", 1);
    let lines = values(
        json!({"create": "yes | head -c 3000000; yes | head -c 3000000 >&2; echo; echo '{\"id\": 1}'"}),
    );
    assert_eq!(
        expect_done(create(&provider, &call, COMMAND, &lines).await).physical_id,
        "1"
    );
    let one_line = values(json!({"create": "head -c 3000000 /dev/zero | tr '\\0' x"}));
    assert!(
        expect_done(create(&provider, &call, COMMAND, &one_line).await)
            .attributes
            .is_empty()
    );
}

#[tokio::test]
async fn invalid_utf8_output_is_decoded_lossily() {
    let (host, provider) = (Host::new(), provider());
    let script = "printf 'caf\\351\\n{\"id\": 7}\\n'; printf 'r\\351sum\\351' >&2; exit $CODE";
    let wanted = |code: &str| values(json!({"create": script, "environment": {"CODE": code}}));
    let created = expect_done(create(&provider, &host.call("1", 1), COMMAND, &wanted("0")).await);
    assert_eq!(created.physical_id, "7");
    let failure = create(&provider, &host.call("2", 1), COMMAND, &wanted("1"))
        .await
        .unwrap_err();
    assert_eq!(
        failure.message.lines().next(),
        Some("`create` ended with exit code 1: r\u{fffd}sum\u{fffd}")
    );
}

#[tokio::test]
async fn unrecorded_lost_create_is_absent_only_if_host_bound() {
    let (host, provider) = (Host::new(), provider());
    let aim = Aim::new(ActionKind::Create, None);
    let mut call = host.call("1", 1);
    assert_eq!(
        probe(&provider, &call, COMMAND, aim).await,
        Observed::absent()
    );
    // Now allow for the command having run on another host. The lack of a local record then no
    // longer proves that the object is absent.
    call.ctx.host_bound = false;
    let failure = failed_probe(&provider, &call, COMMAND, aim).await;
    assert_eq!(failure.verdict, FailureEffect::CannotTell);
}

#[tokio::test]
async fn command_output_is_kept_until_deletion() {
    let (host, provider) = (Host::with_unique_cluster(), provider());
    let call = host.call("1", 1);
    assert_eq!(log_tail(&provider, &call, 1_000).await, None);
    let wanted = values(json!({
        "create": "echo begins; (sleep 1000 & echo $!) >&2; exit 3",
        "read": "echo looked; exit 1",
    }));
    let failure = create(&provider, &call, COMMAND, &wanted)
        .await
        .unwrap_err();
    assert!(
        failure
            .message
            .contains("(sleep) was started in the background by `create`"),
        "{failure}"
    );
    let text = log_tail(&provider, &call, 1_000).await.unwrap();
    let lines: Vec<&str> = text.lines().collect();
    assert!(lines[0].starts_with("--- `create` started at "), "{text}");
    assert!(lines.contains(&"begins") && !text.contains("looked"));
    let last = lines.last().unwrap();
    assert!(last.starts_with("--- exited with code 3, at "), "{text}");

    let wanted =
        values(json!({"create": "head -c 3000000 /dev/zero | tr '\\0' x; echo; echo made"}));
    let created = expect_done(create(&provider, &call, COMMAND, &wanted).await);
    let text = log_tail(&provider, &call, 1_000).await.unwrap();
    assert!(text.starts_with("made\n---"), "{text}");
    let kept: u64 = std::fs::read_dir(host.path("host/output"))
        .unwrap()
        .map(|file| file.unwrap().metadata().unwrap().len())
        .sum();
    assert!(kept < 2_000_000, "{kept}");
    assert_eq!(
        delete(&provider, &call, COMMAND, &created).await.unwrap(),
        Applied::Deleted
    );
    assert_eq!(log_tail(&provider, &call, 1_000).await, None);
}
