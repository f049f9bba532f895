//! Plants a secret in a template and checks that the secret appears neither in the cluster's files
//! nor in any process's command line.

use std::{
    fs,
    path::{Path, PathBuf},
};

use anneal_test_harness::{Cluster, TEST_TIMEOUT, cloud::CloudProcess, eventually};
use serde_json::{Value, json};
use tempfile::TempDir;

/// Random strings that cannot occur by accident.
const PLANTED: [&str; 2] = ["Vq7ZkW3xTn9LpR5sYd2G", "Bm4JhF8cXe6QuN1vKa0T"];

/// Returns the encodings of `text` to search for: plain, hexadecimal, and base64 at each of the
/// three alignments.
fn encodings(text: &str) -> Vec<Vec<u8>> {
    let hexadecimal: String = text.bytes().map(|byte| format!("{byte:02x}")).collect();
    let mut variants = vec![
        text.into(),
        hexadecimal.to_uppercase().into(),
        hexadecimal.into(),
    ];
    for skipped in 0..3 {
        // Base64 encodes 3 bytes at a time. If `text` is embedded in other data, a partial group at
        // either end is encoded together with unknown bytes, so search only for the complete
        // groups.
        let whole = &text.as_bytes()[skipped..];
        let whole = &whole[..whole.len() / 3 * 3];
        variants.push(base64(whole));
    }
    variants
}

fn base64(bytes: &[u8]) -> Vec<u8> {
    const LETTERS: &[u8] = b"ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/";
    let groups = bytes.as_chunks::<3>().0.iter().flat_map(|three| {
        let number = three
            .iter()
            .fold(0, |sum, byte| sum << 8 | usize::from(*byte));
        [18, 12, 6, 0].map(|shift| LETTERS[number >> shift & 63])
    });
    groups.collect()
}

/// Returns the files under `directory` that contain any of `secrets` in any encoding.
fn files_containing(directory: &Path, secrets: &[&str]) -> Vec<PathBuf> {
    let needles: Vec<_> = secrets
        .iter()
        .flat_map(|secret| encodings(secret))
        .collect();
    let mut found = Vec::new();
    let mut pending = vec![directory.to_owned()];
    while let Some(path) = pending.pop() {
        if path.is_dir() {
            let entries = fs::read_dir(&path).expect("a directory");
            pending.extend(entries.map(|entry| entry.expect("an entry").path()));
        } else if path.is_file() {
            let bytes = fs::read(&path).expect("a readable file");
            let contains =
                |needle: &Vec<u8>| bytes.windows(needle.len()).any(|part| part == needle);
            if needles.iter().any(contains) {
                found.push(path);
            }
        }
    }
    found
}

/// Returns the command lines of all processes, which every local user can read.
fn all_command_lines() -> String {
    let processes = fs::read_dir("/proc").expect("/proc is readable");
    let arguments = processes
        .flatten()
        .map(|entry| fs::read(entry.path().join("cmdline")));
    let texts = arguments
        .flatten()
        .map(|bytes| String::from_utf8_lossy(&bytes).replace('\0', " "));
    texts.collect::<Vec<_>>().join("\n")
}

fn template(url: &str, user_dir: &Path) -> Value {
    let secret = json!({ "get_param": "secret" });
    let with_secret =
        |text: &str| json!({ "str_replace": { "template": text, "params": { "SECRET": secret } } });
    json!({
        "heat_template_version": "2021-04-16",
        "parameters": { "secret": { "type": "string", "hidden": true } },
        "resources": {
            "file": { "type": "Anneal::File", "properties": { "path": user_dir.join("file"), "content": secret } },
            "script": { "type": "Anneal::Command", "properties": {
                "create": with_secret("test -n SECRET && sleep 1"),
                "update": with_secret("test -n SECRET"),
                "environment": { "PASSWORD": secret },
            } },
            "service": { "type": "Anneal::Process", "properties": {
                "command": with_secret("echo SECRET; exec sleep 1000"),
                "environment": { "PASSWORD": secret },
            } },
            "remote": { "type": "Anneal::Http", "properties": {
                "url": url,
                "headers": {
                    "X-Instance": "{instance}", "X-Token": "{token}", "X-Stack": "secrets", "X-Name": "remote",
                    "Authorization": secret,
                },
                "body": { "stack": "secrets", "name": "remote", "value": 1, "refs": [], "saw": [] },
                "create": { "path": "/objects" }, "read": { "path": "/objects/{id}" },
                "update": { "path": "/objects/{id}" }, "delete": { "path": "/objects/{id}" },
                "attributes": { "id": "/id" },
            } },
            "talkative": { "type": "Anneal::Command", "properties": {
                "create": with_secret("echo SECRET is wrong >&2; exit 1"),
                // A member restart can interrupt the create. Anneal then runs `read` to find out
                // whether the object exists, and exit code 1 means that it does not.
                "read": "exit 1",
            } },
        },
        "outputs": { "told": { "value": secret } },
    })
}

#[test]
fn secret_appears_in_no_cluster_file_or_process_list() {
    // The user's own files (the template and the created objects) may contain the secret.
    let user_dir = TempDir::new().expect("a directory");
    let hosts = TempDir::new().expect("a directory");
    let cloud = Path::new(env!("CARGO_BIN_EXE_cloud"));
    let cloud = CloudProcess::start(cloud, user_dir.path(), "127.0.0.1").expect("a cloud");
    let variables = vec![(
        "ANNEAL_HOST_DIR".to_owned(),
        hosts.path().to_string_lossy().into_owned(),
    )];
    // Use small limits to trigger checkpoints and log purges.
    let flags = ["--log-checkpoint-entries=20", "--log-keep-entries=5"];
    let mut cluster = Cluster::start_secure(variables, 2, &flags);
    let anneal = cluster.anneal();
    let file = user_dir.path().join("stack.json");
    fs::write(&file, template(cloud.url(), user_dir.path()).to_string()).expect("a template");
    let file = file.to_string_lossy().into_owned();

    for secret in PLANTED {
        let environment = user_dir.path().join("secret.yaml");
        fs::write(
            &environment,
            format!("parameters: {{ secret: {secret} }}\n"),
        )
        .expect("an environment");
        let environment = environment.to_string_lossy().into_owned();

        anneal.submit(&["secrets", "-f", &file, "-e", &environment]);
        eventually(
            "all resources except the failing command settle",
            TEST_TIMEOUT,
            || {
                let command_lines = all_command_lines();
                assert!(!command_lines.contains(secret), "{command_lines}");
                let stack = anneal.json(&["stack", "show", "secrets"])?;
                let reason = anneal.json(&["resource", "show", "secrets", "talkative"])?["reason"]
                    .to_string();
                assert!(!reason.contains(secret), "{reason}");
                if stack["counts"]["settled"] == 4 && reason.contains("is wrong") {
                    Ok(())
                } else {
                    Err(format!("{stack} {reason}"))
                }
            },
        );
        let logs = ["resource", "logs", "secrets", "service", "--show-secrets"];
        eventually("the service prints the secret", TEST_TIMEOUT, || {
            let printed = anneal.ok(&logs).out;
            printed.contains(secret).then_some(()).ok_or(printed)
        });
        let told = anneal.ok(&["output", "secrets", "told", "--raw"]).out;
        assert_eq!(told, secret, "an authorized user must see the secret");
        cluster.credentials().expect("keys").new_key();
        for member in &mut cluster.members {
            member.restart();
        }
        cluster.wait_for_voters(2);
    }
    let all = [cluster.dir(), hosts.path()];
    let found = || {
        all.map(|directory| files_containing(directory, &PLANTED))
            .concat()
    };
    assert_eq!(found(), Vec::<PathBuf>::new(), "while the stack exists");
    // Sanity check: the search must find the secret in the user's own files.
    assert!(!files_containing(user_dir.path(), &PLANTED[1..]).is_empty());

    anneal.ok(&["stack", "delete", "secrets", "--wait=2m"]);
    assert_eq!(found(), Vec::<PathBuf>::new(), "after the stack is deleted");
}

#[test]
fn encryption_key_mismatch_is_logged_and_raises_alarm() {
    let keys = TempDir::new().expect("a directory");
    let file = |name: &str| keys.path().join(name).to_string_lossy().into_owned();
    let (cluster_key, other) = ("c".repeat(40), "o".repeat(40));
    fs::write(file("clusters"), &cluster_key).expect("a key");
    fs::write(file("other"), &other).expect("a key");
    let mut cluster = Cluster::start(1, &["--encryption-key-file", &file("clusters")]);
    // Add a member with the wrong key and a member with no key. Both join as learners, so that the
    // first member remains the leader.
    cluster.add(&["--learner", "--encryption-key-file", &file("other")]);
    cluster.add(&["--learner"]);
    let wait_for_log = |member: usize, expected: &str| {
        eventually(
            "the member logs the mismatch",
            TEST_TIMEOUT,
            || match cluster.members[member].log() {
                log if log.contains(expected) => Ok(()),
                log => Err(log),
            },
        );
    };
    wait_for_log(1, "and 1 use different encryption keys");
    wait_for_log(2, "stores secrets unencrypted");
    let alarm_count = || {
        let alarms = cluster.anneal().json(&["cluster", "alarms"])?;
        let alarms = alarms.as_array().into_iter().flatten();
        let key_alarms = alarms.filter(|alarm| alarm["name"] == "encryption_differs");
        Ok::<_, String>(key_alarms.count())
    };
    assert_eq!(alarm_count(), Ok(2));
    fs::write(file("other"), format!("{cluster_key}\n{other}\n")).expect("both keys");
    eventually(
        "the member loads the cluster's key",
        TEST_TIMEOUT,
        || match alarm_count()? {
            1 => Ok(()),
            count => Err(count.to_string()),
        },
    );
}
