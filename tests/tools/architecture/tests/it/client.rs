//! Keeps the server out of the client's dependencies.

use std::collections::BTreeSet;
use std::process::Command;

/// Packages that run a member, need Linux or C++, or demand a C++ compiler in their build script.
const SERVER_PACKAGES: [&str; 10] = [
    "anneal-failpoint",
    "anneal-node",
    "anneal-provider",
    "anneal-statemachine",
    "anneal-store",
    "bindgen",
    "librocksdb-sys",
    "netlink-sys",
    "openraft",
    "tikv-jemalloc-sys",
];

/// Returns the names in the binary's dependency tree for `features`, which `filter` may narrow.
fn packages(features: &[&str], filter: &[&str]) -> BTreeSet<String> {
    let output = Command::new(std::env::var_os("CARGO").unwrap_or("cargo".into()))
        .args(["tree", "--locked", "--offline", "--package=anneal"])
        .args(["--edges=no-dev", "--prefix=none"])
        .args([features, filter].concat())
        .current_dir(env!("CARGO_MANIFEST_DIR"))
        .output()
        .expect("cargo runs");
    let errors = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "{errors}");
    let tree = String::from_utf8(output.stdout).expect("cargo prints UTF-8");
    let names = tree.lines().filter_map(|line| line.split(' ').next());
    names.map(str::to_owned).collect()
}

const CLIENT: &[&str] = &["--no-default-features", "--features=client"];

#[test]
fn client_contains_no_server() {
    let (full, client) = (packages(&[], &[]), packages(CLIENT, &[]));
    for name in SERVER_PACKAGES {
        assert!(full.contains(name), "the default build lacks {name}");
        assert!(!client.contains(name), "the client depends on {name}");
    }
}

#[test]
fn client_compiles_no_cpp() {
    // The build scripts that can call a compiler. Both of these contain only C and assembly.
    let users = packages(CLIENT, &["--invert=cc", "--depth=1"]);
    assert_eq!(Vec::from_iter(users), ["blake3", "cc", "ring"]);
}
