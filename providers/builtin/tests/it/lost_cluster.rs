//! Tests recovery after a cluster and its state are lost: a new cluster must adopt the objects that
//! the old cluster created. Objects without an ownership tag are identified by their location, such
//! as a path.

use std::fs;
use std::path::{Path, PathBuf};

use crate::support::{
    Call, Host, create, delete, expect_done, expect_present, is_running, read, update, values,
};
use anneal_provider::{
    Applied, CommandProvider, Companion, Failure, ImportRequest, LookUpRequest, ObjectState,
    ProcessProvider, Provider, Values,
};
use serde_json::json;

fn companion() -> Companion {
    Companion {
        program: PathBuf::from(env!("CARGO_BIN_EXE_anneal-companion")),
    }
}

/// Like `Host::call`, but simulates a call from another cluster by changing the instance id's
/// prefix.
fn foreign_cluster_call(host: &Host, instance: &str) -> Call {
    let mut call = host.call(instance, 1);
    call.ctx.instance_id = format!("lost{}", call.ctx.instance_id);
    call
}

async fn find_leftover(
    provider: &dyn Provider,
    call: &Call,
    type_name: &str,
    wanted: &Values,
) -> Result<Option<String>, Failure> {
    let request = LookUpRequest {
        type_name,
        properties: Some(wanted),
    };
    provider.left_by_another_cluster(&call.ctx, request).await
}

async fn import(
    provider: &dyn Provider,
    call: &Call,
    physical_id: &str,
    properties: &Values,
) -> Result<ObjectState, Failure> {
    let request = ImportRequest {
        type_name: &provider.schemas()[0].name,
        physical_id,
        properties,
        private: &[],
    };
    provider.import(&call.ctx, request).await
}

#[tokio::test]
async fn command_object_is_adopted_through_its_read_script() {
    const COMMAND: &str = "Anneal::Command";
    let (host, provider) = (Host::new(), CommandProvider::new(companion()));
    let path = host.path("volume");
    let wanted = values(json!({
        "create": format!("mkdir {path}"),
        "read": format!("test -d {path}"),
        "update": format!("touch {path}/updated"),
        "delete": format!("rm -r {path}"),
    }));
    let call = host.call("1", 2);
    assert_eq!(
        find_leftover(&provider, &call, COMMAND, &wanted).await,
        Ok(None)
    );
    expect_done(
        create(
            &provider,
            &foreign_cluster_call(&host, "7"),
            COMMAND,
            &wanted,
        )
        .await,
    );
    fs::write(format!("{path}/rows"), "three years").unwrap();

    let id = find_leftover(&provider, &call, COMMAND, &wanted)
        .await
        .unwrap()
        .unwrap();
    let object = import(&provider, &call, &id, &wanted).await.unwrap();
    assert_eq!(object.physical_id, id);
    let object = expect_done(update(&provider, &call, COMMAND, &object, &wanted).await);
    assert!(Path::new(&path).join("updated").exists() && Path::new(&path).join("rows").exists());
    let deleted = delete(&provider, &call, COMMAND, &object).await;
    assert_eq!(deleted, Ok(Applied::Deleted));
    assert!(!Path::new(&path).exists());
    // This `read` script succeeds whether or not an object exists, so its success must not count as
    // finding a leftover object. The new cluster creates the resource again instead.
    let blind = values(json!({"create": "true", "read": "true"}));
    assert_eq!(
        find_leftover(&provider, &call, COMMAND, &blind).await,
        Ok(None)
    );
}

#[tokio::test]
async fn leftover_process_is_restarted_under_new_cluster() {
    const PROCESS: &str = "Anneal::Process";
    let host = Host::with_unique_cluster();
    let provider = ProcessProvider::new(companion());
    let wanted = values(json!({"command": ["sleep", "1000"], "stop_timeout_seconds": 5}));
    let pid = |imported: &ObjectState| imported.attributes["pid"].to_string();
    let call = host.call("1", 2);
    // Processes of another resource, or of another instance in this cluster, must not match.
    let mut other = foreign_cluster_call(&host, "6");
    other.ctx.resource = "other".into();
    let others = expect_done(create(&provider, &other, PROCESS, &wanted).await);
    let ours = host.call("2", 2);
    let own = expect_done(create(&provider, &ours, PROCESS, &wanted).await);
    assert_eq!(
        find_leftover(&provider, &call, PROCESS, &wanted).await,
        Ok(None)
    );

    let before = expect_done(
        create(
            &provider,
            &foreign_cluster_call(&host, "7"),
            PROCESS,
            &wanted,
        )
        .await,
    );
    let id = find_leftover(&provider, &call, PROCESS, &wanted)
        .await
        .unwrap();
    assert_eq!(id.as_ref(), Some(&before.physical_id));
    let refused = import(&provider, &call, "no such process", &wanted).await;
    assert!(
        refused
            .unwrap_err()
            .message
            .contains("no process from a lost cluster has this id")
    );
    assert!(is_running(&pid(&before)));
    let imported = import(&provider, &call, &before.physical_id, &wanted)
        .await
        .unwrap();
    assert!(!is_running(&pid(&before)) && is_running(&pid(&imported)));
    assert!(expect_present(read(&provider, &call, PROCESS, &imported).await).as_aimed);
    assert_eq!(
        find_leftover(&provider, &call, PROCESS, &wanted).await,
        Ok(None)
    );

    // Simulate a previous cluster that left two processes running for the same resource. The
    // provider cannot tell which process to adopt, so it must fail and ask the user to choose with
    // `--import`.
    let again = ["8", "9"].map(|instance| foreign_cluster_call(&host, instance));
    let mut all = vec![(&call, imported), (&ours, own), (&other, others)];
    for call in &again {
        all.push((
            call,
            expect_done(create(&provider, call, PROCESS, &wanted).await),
        ));
    }
    let refused = find_leftover(&provider, &call, PROCESS, &wanted)
        .await
        .unwrap_err();
    assert!(refused.message.contains("--import site=ID"), "{refused}");
    for (call, imported) in all {
        assert!(
            is_running(&pid(&imported)),
            "unrelated processes should keep running"
        );
        let deleted = delete(&provider, call, PROCESS, &imported).await;
        assert_eq!(deleted, Ok(Applied::Deleted));
    }
}
