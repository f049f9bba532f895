//! Which generated files are stored, and so can return to a checkout.

use anneal_planner::{StoredInstance, StoredStack};
use anneal_policy::Policy;
use serde_json::json;

use super::*;
use crate::directory::stored_outputs;

const UPLOAD: [(&str, &str); 1] = [("main.tf", "")];

/// Returns a cluster whose stack has the output `kubeconfig`, and `left` of 100 bytes of quota.
fn with_quota(left: u64) -> Cluster {
    let mut cluster = Cluster::new();
    cluster.outputs.insert("kubeconfig".into());
    let rules = v1::NamespacePolicy {
        max_storage_bytes: Some(100),
        ..Default::default()
    };
    (cluster.room).set(Room::of(&Policy::new("team", rules), 100 - left));
    cluster.apply("a", &UPLOAD);
    cluster
}

fn returned(cluster: &Cluster) -> v1::GeneratedFilesReply {
    returned_at(cluster, "kubeconfig")
}

fn returned_at(cluster: &Cluster, filename: &str) -> v1::GeneratedFilesReply {
    let attributes = json!({"filename": filename, "file_permission": "0644"});
    let stack = StoredStack {
        instances: vec![StoredInstance {
            type_name: "local_file".to_owned(),
            attributes: serde_json::from_value(attributes).unwrap(),
            ..StoredInstance::default()
        }],
        ..StoredStack::default()
    };
    stored_outputs(&cluster.log.borrow(), &stack, &[]).unwrap()
}

#[test]
fn only_outputs_are_stored_above_half_of_the_quota() {
    let cluster = with_quota(40);
    fs::write(cluster.path("a", "kubeconfig"), "hello").unwrap();
    fs::write(cluster.path("a", "log"), "1").unwrap();
    assert_eq!(cluster.capture("a", cluster.room.get().others), ["log"]);
    assert_eq!(returned(&cluster).files[0].data, "hello");
}

#[test]
fn apply_without_changes_stores_an_output_once_there_is_room() {
    let cluster = with_quota(8);
    fs::write(cluster.path("a", "kubeconfig"), "hello").unwrap();
    assert_eq!(cluster.capture("a", 0), ["kubeconfig"]);
    assert_eq!(returned(&cluster).unavailable, ["kubeconfig"]);
    assert_eq!(cluster.stage("a", &UPLOAD, &[], false), None);

    cluster.room.set(Room::UNLIMITED);
    let bundle = cluster.stage("a", &UPLOAD, &[], false);
    cluster.commit(|home| home.upload = bundle);
    assert_eq!(returned(&cluster).files[0].data, "hello");
    assert_eq!(cluster.stage("a", &UPLOAD, &[], false), None);
}

#[test]
fn output_with_a_token_is_neither_stored_nor_returned() {
    let cluster = with_quota(100);
    cluster.room.set(Room::UNLIMITED);
    let content = format!("token: {}.claims.signature", anneal_mask::TOKEN_PREFIX);
    fs::write(cluster.path("a", "kubeconfig"), content).unwrap();
    assert_eq!(cluster.capture("a", u64::MAX), ["kubeconfig"]);
    assert_eq!(returned(&cluster).unavailable, ["kubeconfig"]);
    assert_eq!(cluster.stage("a", &UPLOAD, &[], false), None);
    assert_eq!(cluster.files("b"), ["main.tf="]);

    cluster.generate("a", "kubeconfig", "tokenFile: token");
    assert_eq!(returned(&cluster).files[0].data, "tokenFile: token");
}

#[test]
fn output_returns_with_the_modes_that_it_has_on_the_member() {
    let cluster = Cluster::new();
    cluster.apply("a", &UPLOAD);
    let (directory, file) = (cluster.path("a", "out"), cluster.path("a", "out/key"));
    fs::create_dir(&directory).unwrap();
    fs::write(&file, "").unwrap();
    fs::set_permissions(directory, Permissions::from_mode(0o750)).unwrap();
    fs::set_permissions(file, Permissions::from_mode(0o600)).unwrap();
    cluster.capture("a", u64::MAX);
    let file = &returned_at(&cluster, "out/key").files[0];
    assert_eq!((file.mode, file.directory_mode), (0o600, 0o750));
}
