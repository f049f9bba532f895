//! A secret is planted in a template, and no byte of what the cluster writes has it; nor can others on the machine see it.

use std::{
    fs,
    path::{Path, PathBuf},
};

use anneal_tests::{Cluster, PATIENCE, cloud::CloudProcess, eventually};
use serde_json::{Value, json};
use tempfile::TempDir;

/// In no text by chance.
const PLANTED: [&str; 2] = ["Vq7ZkW3xTn9LpR5sYd2G", "Bm4JhF8cXe6QuN1vKa0T"];

/// The forms in which bytes may hold a text: as it is, in hexadecimal, and in base64 at each of three places.
fn forms(text: &str) -> Vec<Vec<u8>> {
    let hexadecimal: String = text.bytes().map(|byte| format!("{byte:02x}")).collect();
    let mut forms = vec![
        text.into(),
        hexadecimal.to_uppercase().into(),
        hexadecimal.into(),
    ];
    for skipped in 0..3 {
        // What stands beside it changes the first and the last letters.
        let whole = &text.as_bytes()[skipped..];
        let whole = &whole[..whole.len() / 3 * 3];
        forms.push(base64(whole));
    }
    forms
}

fn base64(bytes: &[u8]) -> Vec<u8> {
    const LETTERS: &[u8] = b"ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/";
    let groups = bytes.chunks_exact(3).flat_map(|three| {
        let number = three
            .iter()
            .fold(0, |sum, byte| sum << 8 | usize::from(*byte));
        [18, 12, 6, 0].map(|shift| LETTERS[number >> shift & 63])
    });
    groups.collect()
}

/// Files that have any of these secrets, in any form.
fn found_in(directory: &Path, secrets: &[&str]) -> Vec<PathBuf> {
    let wanted: Vec<_> = secrets.iter().flat_map(|secret| forms(secret)).collect();
    let mut found = Vec::new();
    let mut open = vec![directory.to_owned()];
    while let Some(path) = open.pop() {
        if path.is_dir() {
            let entries = fs::read_dir(&path).expect("a directory");
            open.extend(entries.map(|entry| entry.expect("an entry").path()));
        } else if path.is_file() {
            let bytes = fs::read(&path).expect("a readable file");
            let has = |form: &Vec<u8>| bytes.windows(form.len()).any(|part| part == form);
            if wanted.iter().any(has) {
                found.push(path);
            }
        }
    }
    found
}

/// What every user of this machine can see of processes.
fn arguments_of_all() -> String {
    let processes = fs::read_dir("/proc").expect("the kernel tells of processes");
    let arguments = processes
        .flatten()
        .map(|entry| fs::read(entry.path().join("cmdline")));
    let texts = arguments
        .flatten()
        .map(|bytes| String::from_utf8_lossy(&bytes).replace('\0', " "));
    texts.collect::<Vec<_>>().join("\n")
}

fn template(url: &str, own: &Path) -> Value {
    let secret = json!({ "get_param": "secret" });
    let with_secret =
        |text: &str| json!({ "str_replace": { "template": text, "params": { "SECRET": secret } } });
    json!({
        "heat_template_version": "2021-04-16",
        "parameters": { "secret": { "type": "string", "hidden": true } },
        "resources": {
            "file": { "type": "Anneal::File", "properties": { "path": own.join("file"), "content": secret } },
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
                // A restart may come while it is tried again: then this says that there is nothing.
                "read": "exit 1",
            } },
        },
        "outputs": { "told": { "value": secret } },
    })
}

#[test]
fn a_planted_secret_is_in_no_byte_that_the_cluster_writes_and_in_no_list_of_processes() {
    // What is the user's own: the template's file, and the objects.
    let own = TempDir::new().expect("a directory");
    let hosts = TempDir::new().expect("a directory");
    let cloud = Path::new(env!("CARGO_BIN_EXE_cloud"));
    let cloud = CloudProcess::start(cloud, own.path(), "127.0.0.1").expect("a cloud");
    let variables = vec![(
        "ANNEAL_HOST_DIR".to_owned(),
        hosts.path().to_string_lossy().into_owned(),
    )];
    // Checkpoints are made, and the log is purged.
    let flags = ["--log-checkpoint-entries=20", "--log-keep-entries=5"];
    let mut cluster = Cluster::start_secure(variables, 2, &flags);
    let anneal = cluster.anneal();
    let file = own.path().join("stack.json");
    fs::write(&file, template(cloud.url(), own.path()).to_string()).expect("a template");
    let file = file.to_string_lossy().into_owned();

    for (verb, secret) in ["create", "update"].into_iter().zip(PLANTED) {
        let environment = own.path().join("secret.yaml");
        fs::write(
            &environment,
            format!("parameters: {{ secret: {secret} }}\n"),
        )
        .expect("an environment");
        let environment = environment.to_string_lossy().into_owned();

        anneal.ok(&["stack", verb, "secrets", "-f", &file, "-e", &environment]);
        eventually("all but one are there", PATIENCE, || {
            let seen = arguments_of_all();
            assert!(!seen.contains(secret), "{seen}");
            let stack = anneal.json(&["stack", "show", "secrets"])?;
            let why =
                anneal.json(&["resource", "show", "secrets", "talkative"])?["reason"].to_string();
            assert!(!why.contains(secret), "{why}");
            match stack["counts"]["settled"] == 4 && why.contains("is wrong") {
                true => Ok(()),
                false => Err(format!("{stack} {why}")),
            }
        });
        let logs = ["resource", "logs", "secrets", "service", "--show-secrets"];
        let printed = anneal.ok(&logs).out;
        assert!(printed.contains(secret), "{printed}");
        let told = anneal
            .ok(&["stack", "outputs", "secrets", "--show-secrets"])
            .out;
        assert!(told.contains(secret), "whoever may see it does: {told}");
        cluster.credentials().expect("keys").new_key();
        for member in &mut cluster.members {
            member.restart();
        }
        cluster.wait_for_voters(2);
    }
    let all = [cluster.dir(), hosts.path()];
    let found = || all.map(|directory| found_in(directory, &PLANTED)).concat();
    assert_eq!(found(), Vec::<PathBuf>::new(), "while the stack is there");
    // The search finds what is there.
    assert!(!found_in(own.path(), &PLANTED[1..]).is_empty());

    anneal.ok(&["stack", "delete", "secrets", "--wait=2m"]);
    assert_eq!(found(), Vec::<PathBuf>::new(), "once it is gone");
}

#[test]
fn a_member_that_encrypts_otherwise_than_the_others_says_so_and_what_to_do() {
    let keys = TempDir::new().expect("a directory");
    let file = |name: &str| keys.path().join(name).to_string_lossy().into_owned();
    let (clusters, other) = ("c".repeat(40), "o".repeat(40));
    fs::write(file("clusters"), &clusters).expect("a key");
    fs::write(file("other"), &other).expect("a key");
    let mut cluster = Cluster::start(1, &["--encryption-key-file", &file("clusters")]);
    // Learners: the first member goes on leading.
    cluster.add(&["--learner", "--encryption-key-file", &file("other")]);
    cluster.add(&["--learner"]);
    let said = |member: usize, what: &str| {
        eventually("it says so in its log", PATIENCE, || {
            match cluster.members[member].log() {
                log if log.contains(what) => Ok(()),
                log => Err(log),
            }
        });
    };
    said(1, "and 1 encrypt what they write with different keys");
    said(2, "writes secrets to its disk in the open");
    let raised = || {
        let alarms = cluster.anneal().json(&["cluster", "alarms"])?;
        let alarms = alarms.as_array().into_iter().flatten();
        let of_keys = alarms.filter(|alarm| alarm["name"] == "encryption_differs");
        Ok::<_, String>(of_keys.count())
    };
    assert_eq!(raised(), Ok(2));
    fs::write(file("other"), format!("{clusters}\n{other}\n")).expect("both keys");
    eventually("it has the cluster's key", PATIENCE, || match raised()? {
        1 => Ok(()),
        count => Err(count.to_string()),
    });
}
