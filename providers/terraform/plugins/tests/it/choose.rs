//! Tests for selecting a provider version from local directories and locating its executable.

use std::fs;

use anneal_terraform::install::{Constraint, SelectedProvider, choose, executable};

use crate::host::{Host, current_platform, packed, put, put_packed, select_box};

#[tokio::test]
async fn newest_matching_version_is_selected_and_pinned() {
    let host = Host::new();
    let here = current_platform();
    let one = host.path("one");
    for version in ["1.9.0", "1.10.0", "2.0.0", "2.1.0-beta1"] {
        put(&one, "acme/box", version, &here, version);
    }
    put(&one, "acme/box", "3.0.0", "plan9_mips", "no");
    put(&one, "acme/boxer", "4.0.0", &here, "another");
    let places = host.places(&["one", "none"]);
    let first = select_box(&places, "~> 1.0", None).await.unwrap();
    assert_eq!(first.version.to_string(), "1.10.0");
    assert_eq!(
        select_box(&places, "", None)
            .await
            .unwrap()
            .version
            .to_string(),
        "2.0.0"
    );

    put(&one, "acme/box", "1.11.0", &here, "newer");
    assert_eq!(
        select_box(&places, "~> 1.0", Some(&first)).await.unwrap(),
        first
    );
    let other = select_box(&places, ">= 2.0", Some(&first)).await.unwrap();
    assert_eq!(other.version.to_string(), "2.0.0");
}

#[tokio::test]
async fn selection_serializes_as_plain_json() {
    let host = Host::new();
    let here = current_platform();
    put(&host.path("one"), "acme/box", "1.0.0", &here, "one");
    let chosen = select_box(&host.places(&["one"]), "1.0.0", None)
        .await
        .unwrap();
    let json = serde_json::to_string(&chosen).unwrap();
    let sha256 = "7692c3ad3540bb803c020b3aee66cd8887123234ea0c6e7143c0add73ff431ed";
    assert_eq!(
        json,
        format!(
            r#"{{"source":"registry.terraform.io/acme/box","version":"1.0.0","sha256":"{sha256}"}}"#
        )
    );
    assert_eq!(
        serde_json::from_str::<SelectedProvider>(&json).unwrap(),
        chosen
    );
}

#[tokio::test]
async fn executable_is_located_by_digest() {
    let host = Host::new();
    let here = current_platform();
    put(
        &host.path("one"),
        "acme/box",
        "1.0.0",
        &here,
        "another build",
    );
    let wanted = put(&host.path("two"), "acme/box", "1.0.0", &here, "this one");
    let chosen = select_box(&host.places(&["two"]), "", None).await.unwrap();
    let program = executable(&host.places(&["one", "two"]), &chosen).await;
    assert_eq!(program.unwrap(), wanted);

    let refused = executable(&host.places(&["one"]), &chosen).await;
    let message = refused.unwrap_err().to_string();
    assert!(
        message.contains("registry.terraform.io/acme/box 1.0.0"),
        "{message}"
    );
    assert!(
        message.contains("does not match the checksum of the selected provider build"),
        "{message}"
    );
}

#[tokio::test]
async fn platform_mismatch_lists_available_platforms() {
    let host = Host::new();
    put(&host.path("one"), "acme/box", "5.1.0", "plan9_mips", "no");
    let places = host.places(&["one"]);
    let source = "acme/box".parse().unwrap();
    let refused = choose(&places, &source, &Constraint::default(), None).await;
    let message = refused.unwrap_err().to_string();
    assert!(
        message.contains("5.1.0 is available only for plan9_mips"),
        "{message}"
    );
}

#[tokio::test]
async fn selecting_packed_provider_unpacks_it() {
    let host = Host::new();
    put_packed(
        &host.path("one"),
        "1.2.0",
        &current_platform(),
        &packed("1.2.0", "boxes"),
    );
    let places = host.places(&["one"]);
    let chosen = select_box(&places, "~> 1.0", None).await.unwrap();
    let program = executable(&places, &chosen).await.unwrap();
    assert!(program.starts_with(places.install_dir()));
    assert_eq!(fs::read_to_string(&program).unwrap(), "boxes");

    fs::remove_dir_all(places.install_dir()).unwrap();
    assert_eq!(executable(&places, &chosen).await.unwrap(), program);
    put_packed(
        &host.path("one"),
        "1.2.0",
        &current_platform(),
        &packed("1.2.0", "others"),
    );
    fs::remove_dir_all(places.install_dir()).unwrap();
    let message = executable(&places, &chosen).await.unwrap_err().to_string();
    assert!(
        message.contains("does not match the checksum of the selected provider build"),
        "{message}"
    );
    assert_eq!(host.files_in("host/providers"), [""; 0]);
}

#[tokio::test]
async fn dev_override_takes_precedence() {
    let host = Host::new();
    put(
        &host.path("host/providers"),
        "acme/box",
        "1.0.0",
        &current_platform(),
        "released",
    );
    let released = select_box(&host.places(&[]), "", None).await.unwrap();
    let built = host.path("terraform-provider-box");
    fs::write(&built, "built").unwrap();
    let dir = host.path("");
    let settings = format!(
        "provider_installation {{ dev_overrides {{ \"acme/box\" = \"{}\" }} }}",
        dir.display()
    );
    let places = host.with_cli_config(&settings).unwrap();
    let chosen = select_box(&places, "~> 1.0", Some(&released))
        .await
        .unwrap();
    assert_eq!(chosen.version.to_string(), "0.0.0-dev");
    assert_eq!(executable(&places, &chosen).await.unwrap(), built);
    assert!(executable(&places, &released).await.is_ok());

    fs::write(&built, "built again").unwrap();
    let message = executable(&places, &chosen).await.unwrap_err().to_string();
    assert!(message.contains("submit the stack again"), "{message}");
    let back = select_box(&host.places(&[]), "~> 1.0", Some(&chosen))
        .await
        .unwrap();
    assert_eq!(back, released);
}
