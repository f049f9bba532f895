//! Tests the exchange of whole packages between members, and the repair of incomplete copies.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};

use anneal_provider::{DownloadOutcome, PluginDownload, PluginPeers};
use anneal_terraform::install::{
    LockedVersion, Origin, ProviderSources, Requirement, SelectedProvider, executable, install,
    offer, requested_file, resolve,
};
use async_trait::async_trait;
use serde_json::{Value, json};

use crate::host::{Host, current_platform, packed, put, put_packed};
use crate::servers::{registry, sha256};
use crate::site::FakeServer;

const PROGRAM: &str = "terraform-provider-box_v2.0.0_x5";
/// The name under which an executable is stored that arrives without its package.
const BARE_PROGRAM: &str = "terraform-provider-box_v2.0.0";

/// Another member, which answers from its own directories.
struct Lender {
    host: Host,
    /// Changes each offer before it is sent.
    alter: Box<dyn Fn(&mut Value) + Send + Sync>,
    /// The names of the files that were sent.
    sent: Mutex<Vec<String>>,
}

impl Lender {
    /// Returns a member that has a package with a licence, a script and an empty file.
    fn new() -> Self {
        let host = Host::new();
        let platform = current_platform();
        let program = put(
            &host.path("mirror"),
            "acme/box",
            "2.0.0",
            &platform,
            "boxes",
        );
        let tools = program.with_file_name("tools");
        fs::create_dir(&tools).unwrap();
        fs::write(tools.join("empty"), "").unwrap();
        fs::write(tools.join("helper"), "script").unwrap();
        fs::set_permissions(tools.join("helper"), fs::Permissions::from_mode(0o700)).unwrap();
        Self::on(host)
    }

    fn on(host: Host) -> Self {
        Self {
            host,
            alter: Box::new(|_| ()),
            sent: Mutex::default(),
        }
    }

    fn places(&self) -> ProviderSources {
        self.host.places(&["mirror"])
    }

    /// Returns the requirement of a lock file that `init` has written for this member's package.
    async fn lock_file(&self) -> Requirement {
        let package = resolve(&self.places(), &requirement(&[])).await.unwrap();
        Requirement {
            locked: package.locked,
            ..requirement(&[])
        }
    }
}

#[async_trait]
impl PluginPeers for Lender {
    fn are_there(&self) -> bool {
        true
    }

    async fn offered(&self, source: &str, versions: &str) -> Vec<Value> {
        let source = source.parse().unwrap();
        let versions = versions.parse().unwrap();
        let places = self.places();
        let mut offered = json!(offer(&places, &source, &versions).await.unwrap());
        if offered.is_null() {
            return Vec::new();
        }
        (self.alter)(&mut offered);
        vec![offered]
    }

    async fn lend(
        &self,
        wanted: PluginDownload<'_>,
        into: &Path,
    ) -> Result<DownloadOutcome, String> {
        let request = wanted.chosen.clone();
        let file = requested_file(&self.places(), &serde_json::from_value(request).unwrap()).await;
        let Some(file) = file.unwrap() else {
            return Ok(DownloadOutcome::ByNobody);
        };
        assert!(fs::copy(&file, into).unwrap() <= wanted.bytes_max);
        let name = file.file_name().unwrap().to_str().unwrap();
        self.sent.lock().unwrap().push(name.to_owned());
        Ok(DownloadOutcome::Whole)
    }
}

fn requirement(hashes: &[&str]) -> Requirement {
    Requirement {
        source: "acme/box".parse().unwrap(),
        constraint: "".parse().unwrap(),
        locked: Some(LockedVersion {
            version: "2.0.0".parse().unwrap(),
            hashes: hashes.iter().map(|hash| (*hash).to_owned()).collect(),
        }),
    }
}

fn chosen() -> SelectedProvider {
    SelectedProvider {
        source: "acme/box".parse().unwrap(),
        version: "2.0.0".parse().unwrap(),
        sha256: sha256(b"boxes"),
    }
}

fn borrowing(host: &Host, lender: &Arc<Lender>) -> ProviderSources {
    host.places(&[]).with_peers(Some(lender.clone()))
}

fn package_dir(host: &Host) -> PathBuf {
    let versions = host.path("host/providers/registry.terraform.io/acme/box");
    versions.join("2.0.0").join(current_platform())
}

/// Returns a host with the copy that release 0.4.0 made of another member's provider.
fn host_with_incomplete_copy() -> Host {
    let host = Host::new();
    fs::create_dir_all(package_dir(&host)).unwrap();
    fs::write(package_dir(&host).join(BARE_PROGRAM), "boxes").unwrap();
    host
}

#[track_caller]
fn assert_repaired(host: &Host) {
    let read = |name| fs::read_to_string(package_dir(host).join(name)).unwrap();
    assert_eq!(read("LICENSE.txt"), "free");
    assert_eq!(read(PROGRAM), "boxes");
    assert_eq!(read(BARE_PROGRAM), "boxes", "an engine remembers this path");
    let files = host.files_in("host/providers");
    assert!(!files.iter().any(|it| it.starts_with('.')), "{files:?}");
}

#[tokio::test]
async fn engine_gets_every_file_with_its_name_and_executable_bit() {
    let host = Host::new();
    let lender = Arc::new(Lender::new());
    let program = executable(&borrowing(&host, &lender), &chosen()).await;
    assert_eq!(program.unwrap(), package_dir(&host).join(PROGRAM));
    assert_eq!(
        host.files_in("host/providers"),
        lender.host.files_in("mirror")
    );
    let may_run = |name| {
        let file = fs::metadata(package_dir(&host).join(name)).unwrap();
        file.permissions().mode() & 0o111 != 0
    };
    let names = [PROGRAM, "tools/helper", "tools/empty", "LICENSE.txt"];
    assert_eq!(names.map(may_run), [true, true, false, false]);
    let locked = lender.lock_file().await;
    resolve(&host.places(&[]), &locked).await.unwrap();
}

#[tokio::test]
async fn plan_borrows_only_a_package_that_its_lock_file_names() {
    let host = Host::new();
    let lender = Arc::new(Lender::on(Host::new()));
    let zip = packed("2.0.0", "boxes");
    put_packed(
        &lender.host.path("mirror"),
        "2.0.0",
        &current_platform(),
        &zip,
    );
    lender.lock_file().await;
    let places = borrowing(&host, &lender);
    let other = requirement(&["h1:other", "zh:00"]);
    resolve(&places, &other).await.unwrap_err();
    assert!(lender.sent.lock().unwrap().is_empty());

    // A lock file from another platform has only the hash of this platform's archive.
    let locked = requirement(&[&format!("zh:{}", sha256(&zip))]);
    let package = resolve(&places, &locked).await.unwrap();
    assert_eq!(
        package.program,
        package_dir(&host).canonicalize().unwrap().join(PROGRAM)
    );
}

#[tokio::test]
async fn offer_with_a_bad_path_size_or_digest_installs_nothing() {
    let licence = |bytes: u64, content: &[u8]| json!({ "sha256": sha256(content), "bytes": bytes, "is_executable": false });
    let paths = [
        "../escaped",
        "/absolute",
        "a//b",
        "a/./b",
        "",
        "a\nb",
        &"a/".repeat(20),
    ];
    let bad_paths = paths.map(|path| (vec![path.to_owned()], licence(4, b"free"), "invalid path"));
    let many = (0..1000).map(|number| number.to_string()).collect();
    let others = [
        (
            vec!["large".into()],
            licence(u64::MAX, b"free"),
            "is larger than",
        ),
        (many, licence(4, b"free"), "more than 1000 files"),
        (
            vec!["LICENSE.txt/a".into()],
            licence(4, b"free"),
            "appears twice",
        ),
        (
            vec!["absent".into()],
            licence(4, b"none"),
            "no longer has it",
        ),
    ];
    for (paths, file, expected) in bad_paths.into_iter().chain(others) {
        let host = Host::new();
        let lender = Arc::new(Lender {
            alter: Box::new(move |offer| {
                for path in &paths {
                    offer["packages"][0]["files"][path] = file.clone();
                }
            }),
            ..Lender::new()
        });
        let error = executable(&borrowing(&host, &lender), &chosen()).await;
        let error = error.unwrap_err().to_string();
        assert!(error.contains(expected), "{expected} in {error}");
        assert_eq!(host.files_in("host/providers"), [""; 0]);
    }
}

#[tokio::test]
async fn bare_executable_is_completed_once_a_member_offers_its_package() {
    let host = Host::new();
    let unlisted = Arc::new(Lender {
        alter: Box::new(|offer| offer["packages"] = json!([])),
        ..Lender::new()
    });
    let program = executable(&borrowing(&host, &unlisted), &chosen())
        .await
        .unwrap();
    assert_eq!(program, package_dir(&host).join(BARE_PROGRAM));

    let listed = Arc::new(Lender::new());
    let places = borrowing(&host, &listed);
    assert_eq!(executable(&places, &chosen()).await.unwrap(), program);
    let completed = async {
        while !package_dir(&host).join("tools/helper").exists() {
            tokio::time::sleep(std::time::Duration::from_millis(10)).await;
        }
    };
    let limit = std::time::Duration::from_secs(60);
    tokio::time::timeout(limit, completed).await.unwrap();
    assert_eq!(fs::read_to_string(program).unwrap(), "boxes");
}

#[tokio::test(flavor = "multi_thread")]
async fn concurrent_plans_repair_an_incomplete_copy_once_without_sending_the_executable() {
    let host = host_with_incomplete_copy();
    let lender = Arc::new(Lender::new());
    let locked = lender.lock_file().await;
    let mut plans = tokio::task::JoinSet::new();
    for _ in 0..8 {
        let places = borrowing(&host, &lender);
        let locked = locked.clone();
        plans.spawn(async move { resolve(&places, &locked).await });
    }
    for package in plans.join_all().await {
        assert_eq!(package.unwrap().locked, locked.locked);
    }
    assert_repaired(&host);
    assert_eq!(
        *lender.sent.lock().unwrap(),
        ["LICENSE.txt", "empty", "helper"]
    );

    // The link that keeps the former name is not a file of the package.
    let third = Host::new();
    let repaired = Arc::new(Lender::on(host));
    resolve(&borrowing(&third, &repaired), &locked)
        .await
        .unwrap();
    assert_eq!(
        third.files_in("host/providers"),
        lender.host.files_in("mirror")
    );
}

#[tokio::test]
async fn download_and_explicit_install_repair_an_incomplete_copy() {
    let zip = packed("2.0.0", "boxes");
    let locked = requirement(&[&format!("zh:{}", sha256(&zip))]);
    let host = host_with_incomplete_copy();
    let site = FakeServer::open().await;
    let places = host.with_cli_config(&registry(&site, None, None)).unwrap();
    resolve(&places, &locked).await.unwrap();
    assert_repaired(&host);

    let host = host_with_incomplete_copy();
    let from = Origin::Folder(put_packed(
        &host.path("zips"),
        "2.0.0",
        &current_platform(),
        &zip,
    ));
    let places = host.places(&[]);
    let installed = install(&places, &locked.source, &locked.constraint, Some(&from));
    installed.await.unwrap();
    assert_repaired(&host);
}

#[tokio::test]
async fn whole_package_is_replaced_only_by_one_that_a_lock_file_names() {
    let host = Host::new();
    let lender = Arc::new(Lender::new());
    let locked = lender.lock_file().await;
    resolve(&borrowing(&host, &lender), &locked).await.unwrap();
    let whole = host.files_in("host/providers");

    // The registry's package has the same executable, but other files.
    let site = FakeServer::open().await;
    let places = host.with_cli_config(&registry(&site, None, None)).unwrap();
    resolve(&places, &requirement(&["h1:other"]))
        .await
        .unwrap_err();
    fs::write(host.path(BARE_PROGRAM), "boxes").unwrap();
    let from = Origin::Folder(host.path(BARE_PROGRAM));
    let installed = install(&places, &locked.source, &locked.constraint, Some(&from));
    installed.await.unwrap();
    assert_eq!(host.files_in("host/providers"), whole);

    let archive = format!("zh:{}", sha256(&packed("2.0.0", "boxes")));
    resolve(&places, &requirement(&[&archive])).await.unwrap();
    assert_eq!(host.files_in("host/providers").len(), 2);
}
