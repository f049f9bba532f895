//! Tests for authentication and authorization on a real member.

use std::{
    fs::{self, Permissions},
    io::{BufRead as _, BufReader, Read as _},
    os::unix::{fs::PermissionsExt as _, process::CommandExt as _},
    process::{Command, Output, Stdio},
};

use anneal_test_harness::{Anneal, Cluster, TEST_TIMEOUT, binary, eventually, skip};
use anneal_test_support::write_executable;
use rustix::process::geteuid;
use tempfile::TempDir;

/// UID and GID of an unprivileged local user.
const OTHER_UID: u32 = 65_533;

const TEMPLATE: &str = "heat_template_version: 2021-04-16\nresources: {}\n";

/// Runs a copy of `anneal` as another local user.
struct OtherUser {
    endpoints: String,
    home: TempDir,
}

impl OtherUser {
    fn new(cluster: &Cluster) -> Self {
        let home = TempDir::with_prefix("anneal-other-").expect("a directory");
        fs::set_permissions(home.path(), Permissions::from_mode(0o755))
            .expect("the permissions can be set");
        let binary_path = home.path().join("anneal");
        // Link or copy the binary to a world-readable directory, because the other user may not be
        // able to access the build directory.
        if fs::hard_link(binary(), &binary_path).is_err() {
            write_executable(&binary_path, fs::read(binary()).expect("the binary"));
        }
        Self {
            endpoints: cluster.endpoints(),
            home,
        }
    }

    /// Runs a command with `token` (unless empty) and returns stdout followed by stderr.
    fn run(&self, token: &str, args: &[&str]) -> String {
        let mut command = Command::new(self.home.path().join("anneal"));
        command
            .args(args)
            .uid(OTHER_UID)
            .gid(OTHER_UID)
            .current_dir("/");
        command.env("ANNEAL_ENDPOINTS", &self.endpoints);
        if !token.is_empty() {
            command.env("ANNEAL_TOKEN", token);
        }
        let Output { stdout, stderr, .. } = command.output().expect("the process starts");
        String::from_utf8([stdout, stderr].concat()).expect("a string")
    }
}

fn assert_contains_all(output: &str, expected: &[&str]) {
    for word in expected {
        assert!(output.contains(word), "{word}: {output}");
    }
}

#[test]
fn other_local_users_need_a_token_and_get_its_role() {
    if !geteuid().is_root() {
        skip("needs root, to run as another user");
    }
    let cluster = Cluster::start(1, &[]);
    let anneal = cluster.anneal();
    fs::write(cluster.dir().join("stack.yaml"), TEMPLATE).expect("a template");
    anneal.submit(&["web", "-f", "stack.yaml"]);
    assert_contains_all(&anneal.ok(&["whoami"]).out, &["local user 0 ", "admin"]);

    let other = OtherUser::new(&cluster);
    let list = ["stack", "list"];
    let denied = other.run("", &list);
    assert_contains_all(
        &denied,
        &[
            "user with id 65533 has no access",
            "ANNEAL_TOKEN",
            "anneal token create",
        ],
    );

    let create =
        |extra_flags: &[&str]| anneal.ok(&[&["token", "create"], extra_flags].concat()).out;
    let viewer = create(&["auditor", "--role", "viewer"]);
    let viewer = viewer.trim();
    assert_contains_all(&other.run(viewer, &list), &["web"]);
    assert_contains_all(
        &other.run(viewer, &["whoami"]),
        &["token auditor", "viewer"],
    );
    let denied = other.run(viewer, &["stack", "delete", "web"]);
    assert_contains_all(
        &denied,
        &["permission denied for token auditor", "operator"],
    );
    let denied = other.run(viewer, &["stack", "show", "web", "--show-secrets"]);
    assert_contains_all(&denied, &["is not allowed to read secrets"]);

    let team = create(&["--role", "operator", "--namespace", "team"]);
    let team = team.trim();
    assert_contains_all(
        &other.run(team, &list),
        &["permission denied for", "namespace default"],
    );
    assert_contains_all(
        &other.run(team, &["stack", "list", "--all-namespaces"]),
        &["no stacks"],
    );
    let none = other.run(team, &["--namespace", "team", "stack", "pause", "none"]);
    assert_contains_all(&none, &["there is no stack none"]);
    let denied = other.run(team, &["token", "create", "--role", "viewer"]);
    assert_contains_all(&denied, &["requires the role admin"]);

    let listed = anneal.json(&["token", "list"]).expect("a listing");
    let id = |name: &str| {
        let mut tokens = listed.as_array().expect("a list").iter();
        let token = tokens
            .find(|token| token["name"] == name)
            .expect("the token is listed");
        token["id"].as_str().expect("an id").to_owned()
    };
    anneal.ok(&["token", "revoke", &id("auditor")]);
    assert_contains_all(
        &other.run(viewer, &list),
        &["is unknown or has been revoked"],
    );
    assert_contains_all(
        &other.run(team, &["--namespace", "team", "stack", "list"]),
        &["no stacks"],
    );

    // A presented token takes precedence over the local user's identity, even for root.
    let short = create(&["--role", "admin", "--expires", "1ms"]);
    let root = anneal.with_variables(vec![("ANNEAL_TOKEN".to_owned(), short.trim().to_owned())]);
    eventually("the token expires", TEST_TIMEOUT, || {
        let result = root.run(&list);
        if result.err.contains("expired at") {
            Ok(())
        } else {
            Err(format!("{result:?}"))
        }
    });
}

#[test]
fn token_is_not_sent_to_another_users_listener() {
    if !geteuid().is_root() {
        skip("needs root, to listen as another user");
    }
    let cluster = Cluster::start(1, &[]);
    let token = cluster
        .anneal()
        .ok(&["token", "create", "--role", "viewer"]);
    // A socket belongs to the user of the thread that opens it.
    let listener = std::thread::spawn(|| {
        rustix::thread::set_thread_uid(rustix::process::Uid::from_raw(OTHER_UID)).expect("root");
        std::net::TcpListener::bind("127.0.0.1:0").expect("a free port")
    });
    let listener = listener.join().expect("a listener");
    let address = listener.local_addr().expect("an address").to_string();
    let whoami = |endpoints: &str, trusted: &str| {
        let variables = vec![
            ("ANNEAL_TOKEN".to_owned(), token.out.trim().to_owned()),
            ("ANNEAL_MEMBER_USER".to_owned(), trusted.to_owned()),
        ];
        let anneal = Anneal::against(endpoints, cluster.dir()).with_variables(variables);
        anneal.run(&["whoami", "--timeout", "5s"])
    };
    let received = || {
        let (mut connection, _) = listener.accept().expect("a connection");
        let mut bytes = Vec::new();
        std::io::Read::read_to_end(&mut connection, &mut bytes).expect("a closed connection");
        bytes.len()
    };

    let way_out = format!("ANNEAL_MEMBER_USER={OTHER_UID}");
    assert_contains_all(&whoami(&address, "").err, &["was not sent", &way_out]);
    assert_eq!(received(), 0);

    // Keep: the other members still serve the client, and a named user gets the request.
    let both = format!("{address},{}", cluster.endpoints());
    assert_contains_all(&whoami(&both, "").out, &["viewer"]);
    assert_eq!(received(), 0);
    whoami(&both, &format!("nobody,{OTHER_UID}"));
    assert!(received() > 0);
}

#[test]
fn open_loopback_admits_all_local_users() {
    if !geteuid().is_root() {
        skip("needs root, to run as another user");
    }
    let cluster = Cluster::start(1, &["--open-loopback"]);
    assert_contains_all(
        &OtherUser::new(&cluster).run("", &["whoami"]),
        &["local user 65533 ", "admin"],
    );
}

#[test]
fn revoked_certificate_is_rejected() {
    let cluster = Cluster::start_secure(Vec::new(), 1, &[]);
    let anneal = cluster.anneal();
    assert_contains_all(
        &anneal.ok(&["whoami"]).out,
        &["certificate tester", "admin"],
    );
    let tls = cluster.dir().join("credentials");
    let dir = tls.to_string_lossy().into_owned();
    let team = [
        "tls",
        "client",
        "team",
        "--role",
        "operator",
        "--namespace",
        "team",
        "--dir",
        &dir,
    ];
    Anneal::in_dir(cluster.dir()).ok(&team);
    let file = |extension: &str| {
        tls.join(format!("team.{extension}"))
            .to_string_lossy()
            .into_owned()
    };
    let mut variables = cluster.credentials().expect("certificates").variables();
    variables.retain(|(name, _)| name == "ANNEAL_TLS_CA");
    variables.push(("ANNEAL_TLS_CERT".to_owned(), file("crt")));
    variables.push(("ANNEAL_TLS_KEY".to_owned(), file("key")));
    let team = anneal.clone().with_variables(variables);
    assert_contains_all(
        &team.ok(&["whoami"]).out,
        &["certificate team", "operator/team"],
    );

    anneal.ok(&["cluster", "revoke", &file("crt")]);
    assert_contains_all(
        &team.run(&["whoami"]).err,
        &["the certificate of team was revoked"],
    );
    assert_contains_all(&anneal.ok(&["cluster", "revoked"]).out, &["team"]);
}

#[test]
fn watch_ends_when_its_token_is_revoked() {
    let cluster = Cluster::start(1, &[]);
    let anneal = cluster.anneal();
    fs::write(cluster.dir().join("stack.yaml"), TEMPLATE).expect("a template");
    anneal.submit(&["web", "-f", "stack.yaml"]);
    let create = ["token", "create", "watcher", "--role", "viewer"];
    let token = anneal.ok(&create).out;
    let variables = vec![("ANNEAL_TOKEN".to_owned(), token.trim().to_owned())];
    let mut watch = anneal
        .clone()
        .with_variables(variables)
        .command(&["stack", "watch", "web"]);
    let mut watch = watch
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .expect("the process starts");
    let mut stdout = BufReader::new(watch.stdout.take().expect("a pipe"));
    stdout
        .read_line(&mut String::new())
        .expect("the watch prints a line");
    anneal.ok(&["token", "revoke", token.trim()]);
    let status = eventually("the watch ends", TEST_TIMEOUT, || {
        let status = watch.try_wait().map_err(|error| error.to_string())?;
        status.ok_or_else(|| "still running".to_owned())
    });
    assert!(!status.success());
    let mut message = String::new();
    let errors = watch.stderr.take().expect("a pipe");
    BufReader::new(errors)
        .read_to_string(&mut message)
        .expect("a string");
    assert_contains_all(&message, &["is unknown or has been revoked"]);
}
