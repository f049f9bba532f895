//! Tests for atomically installing providers from local directories.

use std::fs::{self, File};
use std::os::unix::fs::PermissionsExt;
use std::time::{Duration, SystemTime};

use anneal_terraform::install::{
    Constraint, Error, Installed, Origin, ProviderSources, install, installed,
};

use crate::host::{Host, current_platform, packed, put, put_packed, zip};

async fn install_from(
    host: &Host,
    places: &ProviderSources,
    source: &str,
    folder: &str,
) -> Result<Installed, Error> {
    let (source, version) = source.split_once('@').unwrap_or((source, ""));
    let constraint: Constraint = version.parse().unwrap();
    let origin = Origin::Folder(host.path(folder));
    install(places, &source.parse().unwrap(), &constraint, Some(&origin)).await
}

async fn install_error(host: &Host, source: &str, folder: &str) -> String {
    let refused = install_from(host, &host.places(&[]), source, folder).await;
    assert_eq!(host.files_in("host/providers"), [""; 0]);
    refused.unwrap_err().to_string()
}

#[tokio::test]
async fn every_package_format_installs_with_its_licence() {
    let host = Host::new();
    put(
        &host.path("unpacked"),
        "acme/box",
        "1.0.0",
        &current_platform(),
        "boxes",
    );
    put_packed(
        &host.path("packed"),
        "1.0.0",
        &current_platform(),
        &packed("1.0.0", "boxes"),
    );
    let name = format!("terraform-provider-box_1.0.0_{}.zip", current_platform());
    fs::create_dir(host.path("downloaded")).unwrap();
    fs::write(
        host.path("downloaded").join(&name),
        packed("1.0.0", "boxes"),
    )
    .unwrap();
    fs::create_dir(host.path("built")).unwrap();
    fs::write(host.path("built/terraform-provider-box"), "boxes").unwrap();
    fs::write(host.path("built/LICENSE.txt"), "free").unwrap();
    fs::write(host.path("built/main.go"), "package main").unwrap();
    let file = format!("downloaded/{name}");
    for folder in ["unpacked", "packed", "downloaded", &file, "built"] {
        let places = host.places(&[]);
        let installed = install_from(&host, &places, "acme/box@1.0.0", folder)
            .await
            .unwrap();
        let mode = fs::metadata(&installed.program)
            .unwrap()
            .permissions()
            .mode();
        assert_eq!(mode & 0o777, 0o755, "{folder}");
        let files = host.files_in("host/providers");
        assert_eq!(files.len(), 2, "{folder}: {files:?}");
        let top = format!(
            "registry.terraform.io/acme/box/1.0.0/{}",
            current_platform()
        );
        assert_eq!(files[0], format!("{top}/LICENSE.txt"));
        fs::remove_dir_all(places.install_dir()).unwrap();
    }
}

#[tokio::test]
async fn install_replaces_different_build_and_keeps_identical_build() {
    let host = Host::new();
    let places = host.places(&[]);
    put(
        &host.path("one"),
        "acme/box",
        "1.0.0",
        &current_platform(),
        "one",
    );
    put(
        &host.path("two"),
        "acme/box",
        "1.0.0",
        &current_platform(),
        "two",
    );
    let one = install_from(&host, &places, "acme/box", "one")
        .await
        .unwrap();
    let before = fs::metadata(&one.program).unwrap().modified().unwrap();
    assert_eq!(
        install_from(&host, &places, "acme/box", "one")
            .await
            .unwrap(),
        one
    );
    assert_eq!(
        fs::metadata(&one.program).unwrap().modified().unwrap(),
        before
    );
    let two = install_from(&host, &places, "acme/box", "two")
        .await
        .unwrap();
    assert_ne!(one.chosen, two.chosen);
    assert_eq!(fs::read_to_string(&two.program).unwrap(), "two");
    assert_eq!(host.files_in("host/providers").len(), 2);
}

#[tokio::test]
async fn concurrent_installs_succeed() {
    let host = Host::new();
    let places = host.places(&[]);
    let program = "boxes".repeat(100_000);
    put_packed(
        &host.path("one"),
        "1.0.0",
        &current_platform(),
        &packed("1.0.0", &program),
    );
    let mut running = Vec::new();
    for _ in 0..8 {
        let (places, folder) = (places.clone(), host.path("one"));
        running.push(tokio::spawn(async move {
            let source = "acme/box".parse().unwrap();
            let origin = Origin::Folder(folder);
            install(&places, &source, &Constraint::default(), Some(&origin)).await
        }));
    }
    for one in running {
        let installed = one.await.unwrap().unwrap();
        assert_eq!(fs::read_to_string(installed.program).unwrap(), program);
    }
    assert_eq!(host.files_in("host/providers").len(), 2);
}

#[tokio::test]
async fn missing_provider_error_lists_alternatives() {
    let host = Host::new();
    put(&host.path("one"), "acme/box", "5.1.0", "plan9_mips", "no");
    put(
        &host.path("one"),
        "acme/box",
        "5.0.0",
        &current_platform(),
        "old",
    );
    for (source, part) in [
        ("acme/bux", "did you mean registry.terraform.io/acme/box?"),
        ("aws", "available providers: registry.terraform.io/acme/box"),
        ("acme/box@6.0.0", "available versions: 5.1.0, 5.0.0"),
        (
            "acme/box@>5.0",
            "version 5.1.0 is available only for plan9_mips, but this platform is ",
        ),
    ] {
        let message = install_error(&host, source, "one").await;
        assert!(message.contains(part), "{source}: {message}");
    }
    let message = install_error(&host, "acme/box", "nowhere").await;
    assert!(message.contains("does not exist"), "{message}");
}

#[tokio::test]
async fn damaged_or_malicious_package_leaves_no_files() {
    let host = Host::new();
    let whole = packed("1.0.0", &"boxes".repeat(10_000));
    let mut flipped = whole.clone();
    let middle = flipped.len() / 2;
    flipped[middle] ^= 0xff;
    let program = "terraform-provider-box";
    for (bytes, part) in [
        (whole[..whole.len() / 2].to_vec(), "damaged"),
        (b"<html>".to_vec(), "damaged"),
        (flipped, "damaged"),
        (
            zip(&[(program, "x"), ("../../../escaped", "x")]),
            "outside the package directory",
        ),
        (
            zip(&[(program, "x"), ("/tmp/escaped", "x")]),
            "outside the package directory",
        ),
        (
            zip(&[(program, "x"), ("a\\..\\b", "x")]),
            "outside the package directory",
        ),
        (zip(&[("a", "x"), ("a/b", "x")]), "twice"),
        (
            zip(&[("terraform-provider-boxer", "x")]),
            "contains no executable",
        ),
    ] {
        put_packed(&host.path("one"), "1.0.0", &current_platform(), &bytes);
        let message = install_error(&host, "acme/box", "one").await;
        assert!(message.contains(part), "{part}: {message}");
        assert!(
            message.contains("provider registry.terraform.io/acme/box"),
            "{message}"
        );
    }
    assert!(
        host.files_in("")
            .iter()
            .all(|file| !file.contains("escaped"))
    );
}

#[tokio::test]
async fn install_without_origin_uses_configured_sources() {
    let host = Host::new();
    put(
        &host.path("one"),
        "acme/box",
        "1.0.0",
        &current_platform(),
        "one",
    );
    let source = "acme/box".parse().unwrap();
    let any = Constraint::default();
    let installed = install(&host.places(&["one"]), &source, &any, None).await;
    let installed = installed.unwrap();
    // Install again without the source directory. The copy that is already installed must be
    // returned.
    let again = install(&host.places(&[]), &source, &any, None).await;
    assert_eq!(again.unwrap(), installed);
    let newer = "~> 2.0".parse().unwrap();
    let refused = install(&host.places(&["one"]), &source, &newer, None).await;
    let message = refused.unwrap_err().to_string();
    assert!(message.contains("available versions: 1.0.0"), "{message}");
}

#[tokio::test]
async fn installed_providers_are_sorted_by_name_and_version() {
    let host = Host::new();
    let places = host.places(&["one"]);
    assert_eq!(installed(&places).await.unwrap(), []);
    for (source, version) in [
        ("acme/cup", "1.0.0"),
        ("acme/box", "1.10.0"),
        ("acme/box", "1.9.0"),
    ] {
        put(
            &host.path("one"),
            source,
            version,
            &current_platform(),
            version,
        );
        install_from(&host, &places, &format!("{source}@{version}"), "one")
            .await
            .unwrap();
    }
    let listed = installed(&places).await.unwrap();
    let listed: Vec<_> = listed
        .iter()
        .map(|one| format!("{} {}", one.chosen.source.kind(), one.chosen.version))
        .collect();
    assert_eq!(listed, ["box 1.9.0", "box 1.10.0", "cup 1.0.0"]);
}

#[tokio::test]
async fn abandoned_staging_directories_are_removed() {
    let host = Host::new();
    let places = host.places(&[]);
    let long_ago = SystemTime::now() - Duration::from_secs(3600);
    let mut dirs = Vec::new();
    for name in [".new-dead", ".new-busy"] {
        let dir = places.install_dir().join(name);
        fs::create_dir_all(&dir).unwrap();
        fs::write(dir.join("file"), "part").unwrap();
        dirs.push(File::open(&dir).unwrap());
        dirs.last().unwrap().set_modified(long_ago).unwrap();
    }
    rustix::fs::flock(&dirs[1], rustix::fs::FlockOperation::LockExclusive).unwrap();
    put(
        &host.path("one"),
        "acme/box",
        "1.0.0",
        &current_platform(),
        "one",
    );
    install_from(&host, &places, "acme/box", "one")
        .await
        .unwrap();
    assert!(!places.install_dir().join(".new-dead").exists());
    assert!(places.install_dir().join(".new-busy").exists());
}

#[tokio::test]
async fn package_with_too_many_files_is_rejected() {
    let host = Host::new();
    let names: Vec<String> = (0..2_000).map(|number| number.to_string()).collect();
    let files: Vec<_> = names.iter().map(|name| (name.as_str(), "")).collect();
    put_packed(
        &host.path("one"),
        "1.0.0",
        &current_platform(),
        &zip(&files),
    );
    let message = install_error(&host, "acme/box", "one").await;
    assert!(message.contains("more than 1000 files"), "{message}");
}
