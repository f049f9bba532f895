//! A cluster is lost, and a new one is to take over what it has left: what cannot be marked is known by its place.

use std::fs;
use std::path::{Path, PathBuf};

use crate::support::{Call, Host, create, delete, done, found, read, runs, update, values};
use anneal_provider::{
    Applied, CommandProvider, Companion, Failure, ImportRequest, LookUpRequest, Made,
    ProcessProvider, Provider, Values,
};
use serde_json::json;

fn companion() -> Companion {
    Companion {
        program: PathBuf::from(env!("CARGO_BIN_EXE_anneal-companion")),
    }
}

/// A call of another cluster, about the same resource on the same host.
fn of_another_cluster(host: &Host, instance: &str) -> Call {
    let mut call = host.call(instance, 1);
    call.ctx.instance_id = format!("lost{}", call.ctx.instance_id);
    call
}

async fn left(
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
) -> Result<Made, Failure> {
    let request = ImportRequest {
        type_name: &provider.schemas()[0].name,
        physical_id,
        properties,
        private: &[],
    };
    provider.import(&call.ctx, request).await
}

#[tokio::test]
async fn what_a_command_has_made_is_taken_over_by_its_read() {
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
    assert_eq!(left(&provider, &call, COMMAND, &wanted).await, Ok(None));
    done(create(&provider, &of_another_cluster(&host, "7"), COMMAND, &wanted).await);
    fs::write(format!("{path}/rows"), "three years").unwrap();

    let id = left(&provider, &call, COMMAND, &wanted)
        .await
        .unwrap()
        .unwrap();
    let made = import(&provider, &call, &id, &wanted).await.unwrap();
    assert_eq!(made.physical_id, id);
    let made = done(update(&provider, &call, COMMAND, &made, &wanted).await);
    assert!(Path::new(&path).join("updated").exists() && Path::new(&path).join("rows").exists());
    let deleted = delete(&provider, &call, COMMAND, &made).await;
    assert_eq!(deleted, Ok(Applied::Deleted));
    assert!(!Path::new(&path).exists());
    // One that nobody can look at is made anew.
    let blind = values(json!({"create": "true", "read": "true"}));
    assert_eq!(left(&provider, &call, COMMAND, &blind).await, Ok(None));
}

#[tokio::test]
async fn a_process_that_runs_on_is_ended_and_started_as_the_new_clusters() {
    const PROCESS: &str = "Anneal::Process";
    let host = Host::of_its_own_cluster();
    let provider = ProcessProvider::new(companion());
    let wanted = values(json!({"command": ["sleep", "1000"], "stop_timeout_seconds": 5}));
    let pid = |made: &Made| made.attributes["pid"].to_string();
    let call = host.call("1", 2);
    // Another resource's, and another one of this cluster, are not what is looked for.
    let mut other = of_another_cluster(&host, "6");
    other.ctx.resource = "other".into();
    let others = done(create(&provider, &other, PROCESS, &wanted).await);
    let ours = host.call("2", 2);
    let own = done(create(&provider, &ours, PROCESS, &wanted).await);
    assert_eq!(left(&provider, &call, PROCESS, &wanted).await, Ok(None));

    let before = done(create(&provider, &of_another_cluster(&host, "7"), PROCESS, &wanted).await);
    let id = left(&provider, &call, PROCESS, &wanted).await.unwrap();
    assert_eq!(id.as_ref(), Some(&before.physical_id));
    let refused = import(&provider, &call, "no such process", &wanted).await;
    assert!(
        refused
            .unwrap_err()
            .message
            .contains("no process runs here")
    );
    assert!(runs(&pid(&before)));
    let made = import(&provider, &call, &before.physical_id, &wanted)
        .await
        .unwrap();
    assert!(!runs(&pid(&before)) && runs(&pid(&made)));
    assert!(found(read(&provider, &call, PROCESS, &made).await).as_aimed);
    assert_eq!(left(&provider, &call, PROCESS, &wanted).await, Ok(None));

    // Two of them can't both become this one.
    let again = ["8", "9"].map(|instance| of_another_cluster(&host, instance));
    let mut all = vec![(&call, made), (&ours, own), (&other, others)];
    for call in &again {
        all.push((call, done(create(&provider, call, PROCESS, &wanted).await)));
    }
    let refused = left(&provider, &call, PROCESS, &wanted).await.unwrap_err();
    assert!(refused.message.contains("--import site=ID"), "{refused}");
    for (call, made) in all {
        assert!(runs(&pid(&made)), "nobody else's was touched");
        let deleted = delete(&provider, call, PROCESS, &made).await;
        assert_eq!(deleted, Ok(Applied::Deleted));
    }
}
