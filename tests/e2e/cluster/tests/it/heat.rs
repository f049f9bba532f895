//! Runs the official Heat clients against a real member. The clients are installed once from PyPI
//! into a virtual environment in the target directory.

use std::{
    fs,
    path::{Path, PathBuf},
    process::Command,
};

use anneal_openstack_fake::FakeOpenStack;
use anneal_test_harness::{Cluster, binary, python};

fn fixture_path(name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR"))
        .join("../../compare/heat")
        .join(name)
}

#[test]
fn openstack_client_works_as_with_heat() {
    let packages =
        fs::read_to_string(fixture_path("requirements.txt")).expect("a list of packages");
    let python = python("heat-client", &packages)
        .unwrap_or_else(|error| panic!("cannot install the Heat clients: {error}"));
    let cluster = Cluster::start(1, &[]);
    let url = format!("http://{}/v1/default", cluster.members[0].address());
    let output = Command::new(python)
        .arg(fixture_path("commands.py"))
        .arg(url)
        .output();
    let output = output.expect("the process starts");
    let stdout = String::from_utf8_lossy(&output.stdout);
    assert!(
        output.status.success(),
        "{stdout}{}",
        String::from_utf8_lossy(&output.stderr)
    );
}

/// Replays updates that were recorded with Heat on a real cloud, and compares the results.
#[tokio::test(flavor = "multi_thread")]
async fn updates_match_recordings_of_heat() {
    let cloud = FakeOpenStack::start().await;
    let output = Command::new("python3")
        .args(["-B", "-m", "differential", "replay", "--anneal"])
        .arg(binary())
        .current_dir(fixture_path(""))
        .envs(cloud.admin_env())
        .output()
        .expect("python3 starts");
    assert!(
        output.status.success(),
        "{}{}",
        String::from_utf8_lossy(&output.stdout),
        String::from_utf8_lossy(&output.stderr)
    );
}
