//! Commands meet what somebody else has made, in every way in which they can come upon it: it stays as it is.

use std::fs;
use std::path::PathBuf;

use crate::support::{Call, Host, create, delete, done, failed_look, found, look, prior, values};
use anneal_provider::{
    ActionKind, Aim, Applied, ApplyRequest, CommandProvider, Companion, Failure, Made, Observed,
    Provider, Values, Verdict,
};
use anneal_test_support::eventually_async;
use serde_json::{Value, json};

const COMMAND: &str = "Anneal::Command";

fn provider() -> CommandProvider {
    CommandProvider::new(Companion {
        program: PathBuf::from(env!("CARGO_BIN_EXE_anneal-companion")),
    })
}

/// A directory that a command makes, looks at and deletes, with `more` properties or others instead.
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

/// Somebody's directory, with something in it that must stay.
fn theirs(host: &Host) -> String {
    let path = host.path("orders");
    fs::create_dir(&path).unwrap();
    fs::write(format!("{path}/rows"), "three years").unwrap();
    path
}

fn is_untouched(path: &str) -> bool {
    fs::read_to_string(format!("{path}/rows")).is_ok_and(|rows| rows == "three years")
}

async fn conflict(provider: &CommandProvider, call: &Call, wanted: &Values) -> String {
    match create(provider, call, COMMAND, wanted).await.unwrap() {
        Applied::Conflict { message, .. } => message,
        other => panic!("a conflict expected, but it is {other:?}"),
    }
}

/// A create that is cut off after it has made its directory, as by the end of its engine.
async fn lose(provider: &CommandProvider, call: &Call, path: &str, more: Value) -> Values {
    let mut wanted = directory(path, more);
    let cut_off = json!(format!("mkdir {path} && sleep 1000"));
    wanted.insert("create".to_owned(), cut_off);
    tokio::select! {
        ended = create(provider, call, COMMAND, &wanted) => panic!("it hangs, but {ended:?}"),
        () = eventually_async("it is made", async || fs::exists(path).unwrap()) => {}
    }
    wanted
}

#[tokio::test]
async fn what_is_there_before_a_create_is_a_conflict_and_the_create_never_runs() {
    let (host, provider) = (Host::new(), provider());
    let path = theirs(&host);
    let overwriting = json!({"create": format!("rm {path}/rows")});
    for (token, more) in [json!({}), overwriting].into_iter().enumerate() {
        let call = host.call("1", token as u64 + 1);
        let message = conflict(&provider, &call, &directory(&path, more)).await;
        assert!(
            message.contains("there already") && message.contains("adopt: true"),
            "{message}"
        );
    }
    assert!(is_untouched(&path));
}

#[tokio::test]
async fn a_failed_create_that_nobody_can_look_at_leaves_nothing_to_be_deleted() {
    let (host, provider) = (Host::new(), provider());
    let path = theirs(&host);
    let failure = async |more: Value, call: &Call| {
        let wanted = directory(&path, more);
        create(&provider, call, COMMAND, &wanted).await.unwrap_err()
    };
    let blind = failure(json!({"read": null}), &host.call("1", 1)).await;
    assert!(
        blind
            .message
            .contains("Nothing was deleted: without `read`"),
        "{blind}"
    );
    // The same if `read` says yes to everything, or neither yes nor no.
    let yes = failure(json!({"read": "true"}), &host.call("2", 1)).await;
    let unclear = failure(json!({"read": "exit 2"}), &host.call("3", 1)).await;
    assert!(
        unclear.message.contains("`read` ended with exit code 2"),
        "{unclear}"
    );
    for failure in [blind, yes, unclear] {
        assert!(failure.message.contains("File exists"), "{failure}");
        assert_eq!(failure.verdict, Verdict::NothingDone);
    }
    // Who deletes nothing needs no word about it.
    let never = failure(json!({"read": null, "delete": null}), &host.call("4", 1)).await;
    assert!(!never.message.contains("deleted"), "{never}");
    assert!(is_untouched(&path));
}

#[tokio::test]
async fn what_appears_during_a_create_is_its_own_only_if_read_had_said_that_nothing_was_there() {
    let (host, provider) = (Host::new(), provider());
    let path = host.path("made");
    let half = json!({"create": format!("mkdir {path}; exit 1")});
    let failure = create(
        &provider,
        &host.call("1", 1),
        COMMAND,
        &directory(&path, half.clone()),
    )
    .await
    .unwrap_err();
    let Verdict::LeftBehind(left) = failure.verdict else {
        panic!("it has left a directory: {failure:?}");
    };
    assert_eq!(
        delete_half_made(&provider, &host.call("1", 2), &left).await,
        Ok(Applied::Deleted)
    );
    assert!(!fs::exists(&path).unwrap());

    // `ls` exits with 2 where there is nothing, which is neither yes nor no.
    let mut unsure = directory(&path, half);
    unsure.insert("read".to_owned(), json!(format!("ls {path}")));
    let failure = create(&provider, &host.call("2", 3), COMMAND, &unsure)
        .await
        .unwrap_err();
    assert_eq!(failure.verdict, Verdict::NothingDone);
    assert!(
        failure.message.contains("may have been there before"),
        "{failure}"
    );
    assert!(fs::exists(&path).unwrap());
}

async fn delete_half_made(
    provider: &CommandProvider,
    call: &Call,
    made: &Made,
) -> Result<Applied, Failure> {
    let request = ApplyRequest::Delete {
        type_name: COMMAND,
        prior: prior(made),
        half_made: true,
    };
    provider.apply(&call.ctx, request).await
}

#[tokio::test]
async fn what_a_lost_create_has_made_is_found_and_what_was_there_before_it_is_not_taken_for_it() {
    let (host, provider) = (Host::new(), provider());
    let path = host.path("made");
    let wanted = lose(&provider, &host.call("1", 1), &path, json!({})).await;
    let aim = Aim::new(ActionKind::Create, Some(&wanted));
    let seen = found(look(&provider, &host.call("1", 2), COMMAND, aim).await);
    assert!(seen.as_aimed);
    assert_eq!(
        delete(&provider, &host.call("1", 3), COMMAND, &seen.made).await,
        Ok(Applied::Deleted)
    );

    // The engine of another instance was lost before its command began.
    let path = theirs(&host);
    let wanted = directory(&path, json!({}));
    let aim = Aim::new(ActionKind::Create, Some(&wanted));
    let nothing = look(&provider, &host.call("2", 4), COMMAND, aim).await;
    assert!(
        matches!(nothing, Observed::Absent { because: Some(_) }),
        "{nothing:?}"
    );
    // Where another host may have begun it, nobody knows.
    let mut elsewhere = host.call("2", 5);
    elsewhere.ctx.host_bound = false;
    let failure = failed_look(&provider, &elsewhere, COMMAND, aim).await;
    assert_eq!(failure.verdict, Verdict::CannotTell);
    assert!(is_untouched(&path));
}

#[tokio::test]
async fn what_appears_after_a_look_saw_nothing_of_a_lost_create_is_somebody_elses() {
    let (host, provider) = (Host::new(), provider());
    let path = host.path("orders");
    let wanted = lose(&provider, &host.call("1", 1), &path, json!({})).await;
    fs::remove_dir(&path).unwrap();
    let aim = Aim::new(ActionKind::Create, Some(&wanted));
    let seen = look(&provider, &host.call("1", 2), COMMAND, aim).await;
    assert_eq!(seen, Observed::absent());
    theirs(&host);
    conflict(&provider, &host.call("1", 3), &directory(&path, json!({}))).await;
    assert!(is_untouched(&path));
}

#[tokio::test]
async fn a_leftover_that_could_not_be_looked_at_is_deleted_by_the_next_attempt() {
    let (host, provider) = (Host::new(), provider());
    let path = host.path("made");
    // `read` works before the create, and fails for a while after it.
    let read = format!("if [ -e {path}.broken ]; then exit 7; else test -d {path}; fi");
    let create_fails = format!("mkdir {path}; touch {path}.broken; exit 1");
    let wanted = directory(&path, json!({"read": read, "create": create_fails}));
    let failure = create(&provider, &host.call("1", 1), COMMAND, &wanted)
        .await
        .unwrap_err();
    assert_eq!(failure.verdict, Verdict::NothingDone, "{failure}");
    fs::remove_file(format!("{path}.broken")).unwrap();
    let failure = create(&provider, &host.call("1", 2), COMMAND, &wanted)
        .await
        .unwrap_err();
    assert!(
        matches!(failure.verdict, Verdict::LeftBehind(_)),
        "{failure:?}"
    );
}

#[tokio::test]
async fn what_is_there_is_taken_over_only_on_request_and_kept_if_that_fails() {
    let (host, provider) = (Host::new(), provider());
    let path = theirs(&host);
    let bad = json!({"adopt": true, "update": format!("touch {path}/seen; exit 1")});
    let failure = create(
        &provider,
        &host.call("1", 1),
        COMMAND,
        &directory(&path, bad),
    )
    .await
    .unwrap_err();
    assert_eq!(failure.verdict, Verdict::NothingDone, "{failure}");
    assert!(is_untouched(&path) && fs::exists(format!("{path}/seen")).unwrap());

    let good = directory(&path, json!({"adopt": true}));
    let made = done(create(&provider, &host.call("1", 2), COMMAND, &good).await);
    assert!(is_untouched(&path));
    assert_eq!(
        delete(&provider, &host.call("1", 3), COMMAND, &made).await,
        Ok(Applied::Deleted)
    );
    assert!(!fs::exists(&path).unwrap());
}

#[tokio::test]
async fn what_a_resource_without_delete_leaves_is_there_for_its_successor_and_no_other() {
    let (host, provider) = (Host::new(), provider());
    let path = host.path("settings");
    let wanted = |size: u32| {
        let create = format!("echo {size} > {path}");
        values(json!({"create": create, "read": format!("test -f {path}")}))
    };
    let made = done(create(&provider, &host.call("1", 1), COMMAND, &wanted(1)).await);
    assert_eq!(
        delete(&provider, &host.call("1", 2), COMMAND, &made).await,
        Ok(Applied::Deleted)
    );
    let mut other = host.call("2", 3);
    other.ctx.resource = "other".into();
    conflict(&provider, &other, &wanted(2)).await;
    assert_eq!(fs::read_to_string(&path).unwrap(), "1\n");
    done(create(&provider, &host.call("3", 4), COMMAND, &wanted(3)).await);
    assert_eq!(fs::read_to_string(&path).unwrap(), "3\n");
    conflict(&provider, &host.call("4", 5), &wanted(4)).await;
}

#[tokio::test]
async fn a_successor_that_finds_the_object_of_its_predecessor_says_whose_it_is() {
    let (host, provider) = (Host::new(), provider());
    let wanted = directory(&host.path("made"), json!({}));
    let made = done(create(&provider, &host.call("1", 1), COMMAND, &wanted).await);
    let successor = host.call("2", 2);
    let applied = create(&provider, &successor, COMMAND, &wanted).await;
    // By that name the state machine knows what has to go first.
    assert!(
        matches!(&applied, Ok(Applied::Conflict { physical_id, .. }) if *physical_id == made.physical_id),
        "{applied:?}"
    );
    assert_eq!(
        delete(&provider, &host.call("1", 3), COMMAND, &made).await,
        Ok(Applied::Deleted)
    );
    done(create(&provider, &successor, COMMAND, &wanted).await);
}

#[tokio::test]
async fn of_two_that_make_the_same_at_once_one_has_it_and_the_other_a_conflict() {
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
async fn what_the_first_release_took_for_half_made_is_left_alone() {
    let (host, provider) = (Host::new(), provider());
    let path = theirs(&host);
    let script = |script: String| json!(["sh", "-c", script]);
    let private = json!({
        "create": script(format!("mkdir {path}")), "update": null, "read": null,
        "delete": script(format!("rm -r {path}")), "environment": [], "working_directory": null,
        "timeout": {"secs": 600, "nanos": 0}, "made_of": null,
    });
    let left = Made {
        physical_id: "cluster-1-create-1".to_owned(),
        private: private.to_string().into(),
        ..Made::default()
    };
    assert_eq!(
        delete_half_made(&provider, &host.call("1", 2), &left).await,
        Ok(Applied::Deleted)
    );
    assert!(is_untouched(&path));
    // What it did make is deleted as ever.
    assert_eq!(
        delete(&provider, &host.call("1", 3), COMMAND, &left).await,
        Ok(Applied::Deleted)
    );
    assert!(!fs::exists(&path).unwrap());
}

#[tokio::test]
async fn a_deletion_that_fails_because_nothing_is_there_is_none() {
    let (host, provider) = (Host::new(), provider());
    let path = host.path("made");
    let wanted = directory(&path, json!({}));
    let made = done(create(&provider, &host.call("1", 1), COMMAND, &wanted).await);
    fs::remove_dir(&path).unwrap();
    assert_eq!(
        delete(&provider, &host.call("1", 2), COMMAND, &made).await,
        Ok(Applied::Gone)
    );
}
