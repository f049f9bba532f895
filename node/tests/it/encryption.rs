//! Tests that a member with a key encrypts all data at rest, including existing data and
//! checkpoints received from peers.

use std::{
    fs,
    path::{Path, PathBuf},
};

use crate::cluster::{
    FIRST_FAKE_MEMBER, config, propose, register, small_log, start, until_leading,
};
use anneal_node::{Config, Member, member::KeySource, replica::Replica};
use anneal_provider::Registry;
use anneal_test_support::eventually_async;

/// Environment variable that passes the data directory to the child process.
#[cfg(feature = "failpoints")]
const DIRECTORY_VAR: &str = "ANNEAL_TEST_ENCRYPTED_DIRECTORY";
const SECRET: &str = "correct-horse-battery-staple";
/// Number of entries that triggers a checkpoint and a purge.
const ENTRIES: u64 = 120;

fn key(letter: char) -> String {
    letter.to_string().repeat(40)
}

fn encrypted(directory: &Path, join: &[&str], key: &str) -> Config {
    let mut config = plain(directory, join);
    config.encryption = Some(KeySource::Text(key.into()));
    config
}

fn with_optional_key(key: Option<&str>, directory: &Path, join: &[&str]) -> Config {
    match key {
        Some(key) => encrypted(directory, join, key),
        None => plain(directory, join),
    }
}

fn plain(directory: &Path, join: &[&str]) -> Config {
    let mut config = config(directory, join);
    config.replica.limits = small_log();
    config
}

/// Returns the files under `directory` that contain the secret in plaintext.
fn leaks(directory: &Path) -> Vec<PathBuf> {
    let mut leaks = Vec::new();
    for entry in fs::read_dir(directory).unwrap() {
        let path = entry.unwrap().path();
        if path.is_dir() {
            leaks.extend(self::leaks(&path));
        } else if fs::read(&path).is_ok_and(|bytes| holds_secret(&bytes)) {
            leaks.push(path);
        }
    }
    leaks
}

fn holds_secret(bytes: &[u8]) -> bool {
    let secret = SECRET.as_bytes();
    bytes.windows(secret.len()).any(|part| part == secret)
}

/// Writes secrets until the member has taken a checkpoint and purged its log.
async fn write_secrets(member: &Member) {
    until_leading(member.replica()).await;
    let purged = member.replica().cluster().purged_index;
    for number in 0..ENTRIES {
        propose(&[member], register(number % 30, SECRET)).await;
    }
    eventually_async("the log is purged", async || {
        (member.replica().cluster().purged_index > purged.max(50)).then_some(())
    })
    .await;
}

fn has_secrets(replica: &Replica) -> bool {
    let has = |number| {
        replica.read(|state| {
            let engine = state.engine(FIRST_FAKE_MEMBER + number);
            engine.is_some_and(|engine| *engine.row.address == *SECRET)
        })
    };
    (0..30).all(has)
}

async fn start_error(config: Config) -> String {
    let started = crate::cluster::try_start(config, Registry::empty()).await;
    started.err().expect("the start should fail").to_string()
}

/// Returns the sorted entry names of `directory`.
fn names(directory: &Path) -> Vec<String> {
    let entries = fs::read_dir(directory).unwrap();
    let names = entries.map(|entry| entry.unwrap().file_name().into_string().unwrap());
    let mut names: Vec<_> = names.collect();
    names.sort();
    names
}

#[tokio::test(flavor = "multi_thread")]
async fn encrypted_directory_contains_no_plaintext_secret() {
    let directory = tempfile::tempdir().unwrap();
    for _ in 0..2 {
        let member = start(encrypted(directory.path(), &[], &key('a'))).await;
        write_secrets(&member).await;
        assert_eq!(leaks(directory.path()), Vec::<PathBuf>::new());
        member.shutdown().await.unwrap();
        assert_eq!(leaks(directory.path()), Vec::<PathBuf>::new());
    }
    let member = start(encrypted(directory.path(), &[], &key('a'))).await;
    assert!(has_secrets(member.replica()));
    member.shutdown().await.unwrap();

    for (config, reason) in [
        (plain(directory.path(), &[]), "is encrypted"),
        (
            encrypted(directory.path(), &[], &key('b')),
            "encrypted with a different key",
        ),
        (encrypted(directory.path(), &[], "short"), "at least 32"),
    ] {
        let error = start_error(config).await;
        assert!(error.contains(reason), "{error}");
        assert!(error.contains("--encryption-key-file"), "{error}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn plaintext_directory_is_encrypted_once() {
    let directory = tempfile::tempdir().unwrap();
    let member = start(plain(directory.path(), &[])).await;
    write_secrets(&member).await;
    member.shutdown().await.unwrap();
    for part in ["raft", "state", "checkpoints"] {
        assert!(!leaks(&directory.path().join(part)).is_empty(), "{part}");
    }
    let (state, checkpoints) = (
        directory.path().join("state"),
        directory.path().join("checkpoints"),
    );
    let before = names(&state);

    let member = start(encrypted(directory.path(), &[], &key('a'))).await;
    until_leading(member.replica()).await;
    assert!(has_secrets(member.replica()));
    assert_eq!(leaks(directory.path()), Vec::<PathBuf>::new());
    member.shutdown().await.unwrap();
    let after = names(&state);
    assert_ne!(after, before);
    let checkpoint = names(&checkpoints);
    assert_eq!(checkpoint.len(), 1);

    for _ in 0..3 {
        let member = start(encrypted(directory.path(), &[], &key('a'))).await;
        until_leading(member.replica()).await;
        assert!(has_secrets(member.replica()));
        member.shutdown().await.unwrap();
        assert_eq!(names(&state), after, "the state should not be copied again");
        assert_eq!(names(&checkpoints), checkpoint);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn key_can_be_rotated_while_running() {
    let directory = tempfile::tempdir().unwrap();
    let keys = tempfile::tempdir().unwrap();
    let file = keys.path().join("key");
    fs::write(&file, key('a')).unwrap();
    let with_file = || Config {
        encryption: Some(KeySource::File(file.clone())),
        ..plain(directory.path(), &[])
    };
    let member = start(with_file()).await;
    write_secrets(&member).await;
    let encryption = member.context().encryption.clone();
    assert!(!encryption.reload(false).await.unwrap());
    fs::write(&file, "no key").unwrap();
    let reason = encryption.reload(false).await.unwrap_err().to_string();
    assert!(reason.contains("at least 32"), "{reason}");
    assert!(
        !encryption.reload(false).await.unwrap(),
        "the error should be reported only once"
    );

    fs::write(&file, format!("{}\n{}\n", key('b'), key('a'))).unwrap();
    assert!(encryption.reload(false).await.unwrap());
    assert!(!encryption.reload(true).await.unwrap());
    write_secrets(&member).await;
    drop(encryption);
    member.shutdown().await.unwrap();

    let error = start_error(encrypted(directory.path(), &[], &key('a'))).await;
    assert!(error.contains("encrypted with a different key"), "{error}");
    fs::write(&file, key('b')).unwrap();
    let member = start(with_file()).await;
    until_leading(member.replica()).await;
    assert!(has_secrets(member.replica()));
    member.shutdown().await.unwrap();
    assert_eq!(leaks(directory.path()), Vec::<PathBuf>::new());
}

#[tokio::test(flavor = "multi_thread")]
async fn checkpoints_transfer_between_members_with_different_keys() {
    for first_key in [Some(key('a')), None] {
        let directory = tempfile::tempdir().unwrap();
        let first = start(with_optional_key(
            first_key.as_deref(),
            directory.path(),
            &[],
        ))
        .await;
        write_secrets(&first).await;
        for other_key in [Some(key('b')), None] {
            let joined = tempfile::tempdir().unwrap();
            let join = [first.address()];
            let other = start(Config {
                learner: true,
                ..with_optional_key(other_key.as_deref(), joined.path(), &join)
            })
            .await;
            eventually_async("the checkpoint is installed", async || {
                has_secrets(other.replica()).then_some(())
            })
            .await;
            other.shutdown().await.unwrap();
            let leaks = leaks(joined.path());
            assert_eq!(leaks.is_empty(), other_key.is_some(), "{leaks:?}");
        }
        first.shutdown().await.unwrap();
    }
}

/// Entry point of the child process that is killed while encrypting its directory.
#[cfg(feature = "failpoints")]
#[tokio::test(flavor = "multi_thread")]
#[ignore = "entry point of a child process"]
async fn process_that_dies() {
    let directory = std::env::var(DIRECTORY_VAR).expect("the parent test sets the variable");
    let _armed = anneal_node::failpoint::arm();
    let member = start(encrypted(Path::new(&directory), &[], &key('a'))).await;
    member.shutdown().await.unwrap();
}

#[cfg(feature = "failpoints")]
#[tokio::test(flavor = "multi_thread")]
async fn crash_during_encryption_loses_no_data() {
    use std::{os::unix::process::ExitStatusExt, process::Command};

    let directory = tempfile::tempdir().unwrap();
    let member = start(plain(directory.path(), &[])).await;
    write_secrets(&member).await;
    member.shutdown().await.unwrap();
    // Kill the process at each step of the encryption in turn. The failpoints are listed in the
    // order in which they are reached, and each new process continues from the files that the
    // previous process left.
    for point in [
        "install_unnamed",
        "checkpoint_unflushed",
        "checkpoint_unnamed",
        "checkpoint_named",
        "checkpoint_half_removed",
    ] {
        let this = std::env::current_exe().unwrap();
        let output = Command::new(this)
            .args([
                "encryption::process_that_dies",
                "--exact",
                "--ignored",
                "--nocapture",
            ])
            .env(DIRECTORY_VAR, directory.path())
            .env("FAILPOINTS", format!("{point}=return(die)"))
            .output()
            .unwrap();
        let stderr = String::from_utf8_lossy(&output.stderr);
        assert_eq!(output.status.signal(), Some(9), "{point}: {stderr}");
    }
    let member = start(encrypted(directory.path(), &[], &key('a'))).await;
    until_leading(member.replica()).await;
    assert!(has_secrets(member.replica()));
    member.shutdown().await.unwrap();
    assert_eq!(leaks(directory.path()), Vec::<PathBuf>::new());
}
