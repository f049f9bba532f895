//! Tests the isolation of two teams that share a three-member cluster. Each team's commands run as
//! a separate Unix user.

use std::fs;

use anneal_client::{ResourceName, StackName};
use anneal_test_harness::{TEST_TIMEOUT, eventually, skip};
use serde_json::{Value, json};

use super::{SharedCluster, assert_contains, resource};

const RED: &str = "61201";
const BLUE: &str = "61202";

fn on_host(mut resource: Value, host: usize) -> Value {
    resource["placement"] = json!({ "host": format!("host-{host}") });
    resource
}

#[test]
fn teams_cannot_read_each_others_files_and_credentials() {
    let is_root = rustix::process::geteuid().is_root();
    let shared = SharedCluster::start(if is_root { 3 } else { 1 }, Vec::new());
    shared.set_policy("red", &["--user", RED]);
    shared.set_policy("blue", &["--user", BLUE]);
    shared.set_secret("red", "RED_TOKEN", "red-credential");
    shared.set_secret("blue", "BLUE_TOKEN", "blue-credential");
    let homes = shared.host_dir().join("homes");
    let (red, blue) = (homes.join(RED), homes.join(BLUE));
    // Loop only while the temporary home directory exists, so that the process ends with the test
    // even if an assertion fails.
    let stay = "while test -d \"$HOME\"; do sleep 1; done";
    let serve = format!("echo $RED_TOKEN | tee ~/token; echo $$ > ~/pid; {stay}");
    let planted = json!({
        "file": resource("Anneal::File", json!({ "path": "planted", "content": "red-file" })),
        "server": resource("Anneal::Process", json!({ "command": serve })),
        "step": resource("Anneal::Command", json!({
            "create": "echo $RED_TOKEN >> created",
            "read": "echo $(id -u) $RED_TOKEN > ~/reader; test -e created",
        })),
    });
    let created = shared.up("red", "app", planted.clone());
    if !is_root {
        assert_contains(&created.unwrap_err(), "cannot switch users");
        skip("needs root, to switch users");
    }
    created.unwrap();
    let of_red = |name: &str| fs::read_to_string(red.join(name)).unwrap();
    assert_eq!(of_red("planted"), "red-file");
    assert_eq!(of_red("token"), "red-credential\n");

    let pid = of_red("pid");
    let mut private = vec![red.join("planted"), red.join("token")];
    private.push(format!("/proc/{}/environ", pid.trim()).into());
    private.extend(
        shared
            .cluster
            .members
            .iter()
            .map(|it| it.data_dir().to_owned()),
    );
    let records = fs::read_dir(shared.host_dir()).unwrap();
    let records = records.map(|entry| entry.unwrap().path());
    private.extend(records.filter(|path| path.is_file()));
    private.extend(["commands", "processes", "output"].map(|it| shared.host_dir().join(it)));
    let paths: Vec<String> = private.iter().map(|it| it.display().to_string()).collect();
    let report = |name: String| {
        let paths = paths.join(" ");
        format!("(id; env; LC_ALL=C cat {paths}) > ~/{name}.new 2>&1; mv ~/{name}.new ~/{name}")
    };
    let mut readers = json!({});
    for host in 0..3 {
        let command = json!({ "create": report(format!("command-{host}")) });
        let process =
            json!({ "command": format!("{}; {stay}", report(format!("process-{host}"))) });
        readers[format!("command-{host}")] = on_host(resource("Anneal::Command", command), host);
        readers[format!("process-{host}")] = on_host(resource("Anneal::Process", process), host);
    }
    shared.up("blue", "app", readers.clone()).unwrap();
    for name in readers.as_object().unwrap().keys() {
        let seen = eventually("the report exists", TEST_TIMEOUT, || {
            fs::read_to_string(blue.join(name)).map_err(|error| error.to_string())
        });
        assert_contains(&seen, &format!("uid={BLUE} gid={BLUE} groups={BLUE}\n"));
        assert_contains(&seen, "BLUE_TOKEN=blue-credential");
        assert_eq!(
            seen.matches("Permission denied").count(),
            paths.len(),
            "{seen}"
        );
        for secret in [
            "red-file",
            "red-credential",
            "member-key",
            "member-password",
        ] {
            assert!(!seen.contains(secret), "{name}: {seen}");
        }
    }

    let token = red.join("token");
    let write = resource("Anneal::File", json!({ "path": token, "overwrite": true }));
    let mut read = resource("Anneal::File", json!({ "path": token }));
    read["external_id"] = json!(token);
    for (stack, file) in [("write", write), ("read", read)] {
        let error = shared
            .up("blue", stack, json!({ "file": file }))
            .unwrap_err();
        assert_contains(&error, "Permission denied");
    }
    assert_eq!(of_red("token"), "red-credential\n");

    // Previews also run `read` commands, and must run them with the namespace's Unix user and
    // secrets.
    for preview in [
        &["plan", "app.yaml", "--stack", "copy", "--adopt"][..],
        &["plan", "app.yaml", "--refresh"],
    ] {
        shared.template("app", json!({ "resources": planted }));
        fs::write(red.join("reader"), "").unwrap();
        let output = shared.run("red", preview);
        assert_eq!(
            of_red("reader"),
            format!("{RED} red-credential\n"),
            "{preview:?}: {output:?}"
        );
    }
    fs::write(red.join("reader"), "").unwrap();
    let reply = tokio::runtime::Runtime::new().unwrap().block_on(async {
        let client = shared.cluster.connector().client(TEST_TIMEOUT).unwrap();
        let step = ResourceName::new(StackName::within("red", "app"), "step");
        client.preview_import(&step, "id").await
    });
    assert_eq!(
        of_red("reader"),
        format!("{RED} red-credential\n"),
        "{reply:?}"
    );

    // After a secret is rotated, the next `read` command and the next process restart get the new
    // value. The rotation has no other effect.
    shared.set_secret("red", "RED_TOKEN", "new-credential");
    eventually("a read has the new secret", TEST_TIMEOUT, || {
        shared.run("red", &["stack", "check", "app"])?;
        let reader = of_red("reader");
        (reader == format!("{RED} new-credential\n"))
            .then_some(())
            .ok_or(reader)
    });
    assert_contains(&shared.up("red", "app", planted).unwrap(), "No changes");
    assert_eq!(
        (of_red("pid"), of_red("created")),
        (pid, "red-credential\n".into())
    );
    shared
        .run("red", &["resource", "restart", "app", "server"])
        .unwrap();
    eventually("the process has the new secret", TEST_TIMEOUT, || {
        let token = of_red("token");
        (token == "new-credential\n").then_some(()).ok_or(token)
    });
    // The output of a process reaches its log a moment after the process has written it.
    eventually("the log has the masked secret", TEST_TIMEOUT, || {
        let logs = shared.run("red", &["resource", "logs", "app", "server"])?;
        assert!(!logs.contains("-credential"), "{logs}");
        logs.contains("******").then_some(()).ok_or(logs)
    });
    for team in ["red", "blue"] {
        shared.run(team, &["destroy", "app", "--yes"]).unwrap();
    }
    assert!(!red.join("planted").exists());
}
