//! Who may use a real member of this machine, and as what.

use std::{
    fs::{self, Permissions},
    io::{BufRead as _, BufReader, Read as _},
    os::unix::{fs::PermissionsExt as _, process::CommandExt as _},
    process::{Command, Output, Stdio},
};

use anneal_test_support::write_executable;
use anneal_tests::{Anneal, Cluster, PATIENCE, binary, eventually};
use rustix::process::geteuid;
use tempfile::TempDir;

/// Some other user of this machine.
const OTHER: u32 = 65_533;

const TEMPLATE: &str = "heat_template_version: 2021-04-16\nresources: {}\n";

/// Another user of this machine, who has the program too.
struct Other {
    endpoints: String,
    home: TempDir,
}

impl Other {
    fn of(cluster: &Cluster) -> Self {
        let home = TempDir::with_prefix("anneal-other-").expect("a directory");
        fs::set_permissions(home.path(), Permissions::from_mode(0o755)).expect("it is ours");
        let program = home.path().join("anneal");
        // Where the build is, others may not look.
        if fs::hard_link(binary(), &program).is_err() {
            write_executable(&program, fs::read(binary()).expect("the binary"));
        }
        Self {
            endpoints: cluster.endpoints(),
            home,
        }
    }

    /// What a command prints, if this token is shown.
    fn run(&self, token: &str, args: &[&str]) -> String {
        let mut command = Command::new(self.home.path().join("anneal"));
        command.args(args).uid(OTHER).gid(OTHER).current_dir("/");
        command.env("ANNEAL_ENDPOINTS", &self.endpoints);
        if !token.is_empty() {
            command.env("ANNEAL_TOKEN", token);
        }
        let Output { stdout, stderr, .. } = command.output().expect("it runs");
        String::from_utf8([stdout, stderr].concat()).expect("a text")
    }
}

fn said(output: &str, words: &[&str]) {
    for word in words {
        assert!(output.contains(word), "{word}: {output}");
    }
}

#[test]
fn other_users_of_the_machine_need_a_token_and_may_do_what_it_says() {
    if !geteuid().is_root() {
        println!("only root can run something as another user");
        return;
    }
    let cluster = Cluster::start(1, &[]);
    let anneal = cluster.anneal();
    fs::write(cluster.dir().join("stack.yaml"), TEMPLATE).expect("a template");
    anneal.ok(&["stack", "create", "web", "-f", "stack.yaml"]);
    said(&anneal.ok(&["whoami"]).out, &["user with id 0", "admin"]);

    let other = Other::of(&cluster);
    let list = ["stack", "list"];
    let refused = other.run("", &list);
    said(
        &refused,
        &[
            "user with id 65533 has no access",
            "ANNEAL_TOKEN",
            "anneal token create",
        ],
    );

    let create = |more: &[&str]| anneal.ok(&[&["token", "create"], more].concat()).out;
    let viewer = create(&["auditor", "--role", "viewer"]);
    let viewer = viewer.trim();
    said(&other.run(viewer, &list), &["web"]);
    said(
        &other.run(viewer, &["whoami"]),
        &["token auditor", "viewer"],
    );
    let refused = other.run(viewer, &["stack", "delete", "web"]);
    said(&refused, &["the token auditor may not do this", "operator"]);
    let refused = other.run(viewer, &["stack", "show", "web", "--show-secrets"]);
    said(&refused, &["may not see secrets"]);

    let team = create(&["--role", "operator", "--namespace", "team"]);
    let team = team.trim();
    said(
        &other.run(team, &list),
        &["may not do this", "namespace default"],
    );
    said(
        &other.run(team, &["stack", "list", "--all-namespaces"]),
        &["no stacks"],
    );
    let none = other.run(team, &["--namespace", "team", "stack", "pause", "none"]);
    said(&none, &["there is no stack none"]);
    let refused = other.run(team, &["token", "create", "--role", "viewer"]);
    said(&refused, &["needs the role admin"]);

    let listed = anneal.json(&["token", "list"]).expect("a listing");
    let id = |name: &str| {
        let mut tokens = listed.as_array().expect("a list").iter();
        let token = tokens
            .find(|token| token["name"] == name)
            .expect("it is there");
        token["id"].as_str().expect("an id").to_owned()
    };
    anneal.ok(&["token", "revoke", &id("auditor")]);
    said(&other.run(viewer, &list), &["there is no token"]);
    said(
        &other.run(team, &["--namespace", "team", "stack", "list"]),
        &["no stacks"],
    );

    // Whoever shows a token is taken by it, root too.
    let short = create(&["--role", "admin", "--expires", "1ms"]);
    let root = anneal.showing(vec![("ANNEAL_TOKEN".to_owned(), short.trim().to_owned())]);
    eventually("the token has ended", PATIENCE, || {
        let answer = root.run(&list);
        match answer.err.contains("ended at") {
            true => Ok(()),
            false => Err(format!("{answer:?}")),
        }
    });
}

#[test]
fn a_member_may_be_open_to_all_users_of_its_machine() {
    if !geteuid().is_root() {
        println!("only root can run something as another user");
        return;
    }
    let cluster = Cluster::start(1, &["--open-loopback"]);
    said(
        &Other::of(&cluster).run("", &["whoami"]),
        &["user with id 65533", "admin"],
    );
}

#[test]
fn a_revoked_certificate_is_good_for_nothing() {
    let cluster = Cluster::start_secure(Vec::new(), 1, &[]);
    let anneal = cluster.anneal();
    said(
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
    let file = |end: &str| {
        tls.join(format!("team.{end}"))
            .to_string_lossy()
            .into_owned()
    };
    let mut shown = cluster.credentials().expect("certificates").variables();
    shown.retain(|(name, _)| name == "ANNEAL_TLS_CA");
    shown.push(("ANNEAL_TLS_CERT".to_owned(), file("crt")));
    shown.push(("ANNEAL_TLS_KEY".to_owned(), file("key")));
    let team = anneal.clone().showing(shown);
    said(
        &team.ok(&["whoami"]).out,
        &["certificate team", "operator/team"],
    );

    anneal.ok(&["cluster", "revoke", &file("crt")]);
    said(
        &team.run(&["whoami"]).err,
        &["the certificate of team was revoked"],
    );
    said(&anneal.ok(&["cluster", "revoked"]).out, &["team"]);
}

#[test]
fn a_watch_ends_when_its_token_is_revoked() {
    let cluster = Cluster::start(1, &[]);
    let anneal = cluster.anneal();
    fs::write(cluster.dir().join("stack.yaml"), TEMPLATE).expect("a template");
    anneal.ok(&["stack", "create", "web", "-f", "stack.yaml"]);
    let create = ["token", "create", "watcher", "--role", "viewer"];
    let token = anneal.ok(&create).out;
    let shown = vec![("ANNEAL_TOKEN".to_owned(), token.trim().to_owned())];
    let mut watch = anneal
        .clone()
        .showing(shown)
        .command(&["stack", "watch", "web"]);
    let mut watch = watch
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .expect("it runs");
    let mut heard = BufReader::new(watch.stdout.take().expect("a pipe"));
    heard.read_line(&mut String::new()).expect("it has begun");
    anneal.ok(&["token", "revoke", token.trim()]);
    let ended = eventually("the watch ends", PATIENCE, || {
        let ended = watch.try_wait().map_err(|error| error.to_string())?;
        ended.ok_or_else(|| "it goes on".to_owned())
    });
    assert!(!ended.success());
    let mut why = String::new();
    let errors = watch.stderr.take().expect("a pipe");
    BufReader::new(errors)
        .read_to_string(&mut why)
        .expect("a text");
    said(&why, &["there is no token"]);
}
