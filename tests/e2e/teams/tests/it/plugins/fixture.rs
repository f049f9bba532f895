//! A cluster whose test provider can run as any user, and records how it was started.

use std::collections::BTreeSet;
use std::fs::{self, File, Permissions};
use std::os::unix::fs::PermissionsExt as _;

use anneal_test_configurations::Project;
use anneal_test_support::{
    Anneal, Launch, MemberProcess, TEST_TIMEOUT, eventually, provider, skip, write_executable,
};

/// Long timeouts, so that a busy machine causes no elections or expired leases.
const TIMING: [&str; 3] = [
    "--engine-lease=20s",
    "--raft-election-min=3s",
    "--raft-election-max=6s",
];

pub(super) struct Fixture {
    members: Vec<MemberProcess>,
    pub(super) project: Project,
}

pub(super) fn require_root() {
    if !rustix::process::geteuid().is_root() {
        skip("needs root, to switch users");
    }
}

/// Returns the path of the test provider within a mirror.
pub(super) fn package(version: &str) -> String {
    let arch = (std::env::consts::ARCH.replace("x86_64", "amd64")).replace("aarch64", "arm64");
    format!(
        "registry.opentofu.org/hashicorp/rehearsal/{version}/linux_{arch}/terraform-provider-rehearsal"
    )
}

impl Fixture {
    pub(super) fn start(count: usize) -> Self {
        let project = Project::new("");
        install_provider(&project);
        let mut members: Vec<MemberProcess> = Vec::new();
        for index in 0..count {
            let host = format!("host-{index}");
            let host_dir = project.path(&format!("../{host}")).display().to_string();
            let mut variables = project.variables();
            variables.push(("ANNEAL_HOST_DIR".into(), host_dir));
            variables.push(("ANNEAL_ENCRYPTION_KEY".into(), "0123456789abcdef".repeat(3)));
            variables.push(("MEMBER_TOKEN".into(), "member-token".into()));
            let launch = Launch {
                variables,
                join: Vec::from_iter(members.first().map(|it| it.address().to_owned())),
                ..Launch::new(project.path(&format!("../member-{index}")))
            };
            let launch = launch.with_flags(&["--host-id", &host]).with_flags(&TIMING);
            let mut member = MemberProcess::start(launch);
            member.wait_until_serving();
            members.push(member);
        }
        let fixture = Self { members, project };
        eventually("all engines are live", TEST_TIMEOUT, || {
            let engines = fixture.team("default").json(&["engine", "list"])?;
            let all = engines.as_array().into_iter().flatten();
            let live = all.filter(|it| it["lease"] == "live").count();
            (live == count)
                .then_some(())
                .ok_or_else(|| engines.to_string())
        });
        fixture
    }

    pub(super) fn address(&self) -> &str {
        self.members[0].address()
    }

    /// Returns a runner for commands in a namespace.
    pub(super) fn team(&self, namespace: &str) -> Anneal {
        let addresses = Vec::from_iter(self.members.iter().map(MemberProcess::address));
        let mut variables = self.project.variables();
        variables.push(("ANNEAL_NAMESPACE".into(), namespace.into()));
        Anneal::against(&addresses.join(","), &self.project.path("")).with_variables(variables)
    }

    pub(super) fn set_policy(&self, namespace: &str, flags: &[&str]) {
        self.team(namespace)
            .ok(&[&["namespace", "set", namespace], flags].concat());
    }

    pub(super) fn set_secret(&self, namespace: &str, name: &str, value: &str) {
        self.project.write("../value", value);
        let mut command = self.team(namespace).command(&["secret", "set", name]);
        command.stdin(File::open(self.project.path("../value")).unwrap());
        let output = command.output().unwrap();
        assert!(output.status.success(), "{output:?}");
    }

    pub(super) fn apply(&self, namespace: &str, source: &str) {
        self.project.write("main.tf", source);
        self.team(namespace).ok(&["apply", "--yes"]);
    }

    /// Asserts that applying `source` fails with `reason`, and returns the output.
    pub(super) fn rejects(&self, namespace: &str, source: &str, reason: &str) -> String {
        self.project.write("main.tf", source);
        let output = self.team(namespace).run(&["apply", "--yes"]);
        let text = Vec::from_iter((output.out + &output.err).split_whitespace()).join(" ");
        assert!(
            output.code != 0 && text.contains(reason),
            "{source}\n{text}"
        );
        text
    }

    pub(super) fn output(&self, namespace: &str, name: &str) -> String {
        self.team(namespace).ok(&["output", "-raw", name]).out
    }

    /// Returns the distinct identities with which plugin processes have started since the last
    /// call.
    ///
    /// Each plugin logs `UID:TOKEN:MEMBER_TOKEN` at startup. `UID` is its Unix user id, and the
    /// other two parts are values from its environment.
    pub(super) fn take_starts(&self) -> Vec<String> {
        let starts = self.project.read("../starts");
        self.project.write("../starts", "");
        Vec::from_iter(BTreeSet::from_iter(starts.lines().map(str::to_owned)))
    }
}

fn install_provider(project: &Project) {
    let (program, starts) = (project.path("../provider"), project.path("../starts"));
    // Link or copy the provider out of the build directory. Plugins run as other Unix users, who
    // may have no access to that directory.
    if fs::hard_link(provider(), &program).is_err() {
        fs::copy(provider(), &program).unwrap();
    }
    let script = format!(
        r#"#!/bin/sh
echo "$(id -u):$TOKEN:$MEMBER_TOKEN" >> {starts:?}
[ -z "$CRASH" ] || {{ echo "rejected $CRASH"; exit 1; }}
[ "$(id -u)" != "$LINKING_USER" ] || ln -sfn out/built link
REHEARSAL_LOGIN=1 REHEARSAL_MODE={:?} exec {program:?}
"#,
        project.path("../mode")
    );
    write_executable(project.path("../mirror").join(package("1.0.0")), script);
    project.write("../starts", "");
    project.write("../mode", "keep_password");
    for (path, mode) in [("../", 0o755), ("../starts", 0o666), ("../mirror", 0o700)] {
        fs::set_permissions(project.path(path), Permissions::from_mode(mode)).unwrap();
    }
}
