//! Configurations on a cluster of three members, each with its own host id and host directory.

mod access;
mod crashes;
mod credentials;
mod directories;
mod issued;
mod lost_creates;
mod packages;
mod plugins;
mod progress;
pub(crate) mod publishing;
mod queue;
mod replacement;
mod shutdown;
mod stored_source;

use std::process::{Child, Stdio};

use anneal_test_configurations::Project;
use anneal_test_support::{Anneal, Launch, MemberProcess, TEST_TIMEOUT, Variables, eventually};
use serde_json::Value;

const MEMBERS: usize = 3;
/// Member flags that double the default lease and election timeouts, so that a busy test machine
/// does not cause spurious elections or expired leases.
const TIMING: [&str; 3] = [
    "--engine-lease=10s",
    "--raft-election-min=3s",
    "--raft-election-max=6s",
];
/// The exit code of a command that has stopped waiting for its change.
const WAIT_EXPIRED: i32 = 4;

struct Cluster {
    members: Vec<MemberProcess>,
    project: Project,
}

impl Cluster {
    /// Starts the members. The member with index `N` runs on `host-N`.
    fn start(project: Project) -> Self {
        Self::start_with(project, &Vec::new())
    }

    /// Like [`Self::start`], and gives the members further environment variables.
    fn start_with(project: Project, further: &Variables) -> Self {
        let mut members: Vec<MemberProcess> = Vec::new();
        for index in 0..MEMBERS {
            let host = format!("host-{index}");
            let mut variables = project.variables();
            variables.extend(further.iter().cloned());
            let host_directory = project.path(&format!("../{host}")).display().to_string();
            variables.push(("ANNEAL_HOST_DIR".into(), host_directory));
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
        let cluster = Self { members, project };
        cluster.wait_until_healthy();
        cluster
    }

    /// Returns a runner for commands that may connect to any member.
    fn anneal(&self) -> Anneal {
        let addresses = Vec::from_iter(self.members.iter().map(MemberProcess::address));
        self.connect(&addresses.join(","))
    }

    /// Returns a runner for commands that connect only to one member.
    fn through(&self, member: usize) -> Anneal {
        self.connect(self.members[member].address())
    }

    fn connect(&self, endpoints: &str) -> Anneal {
        Anneal::against(endpoints, &self.project.path("")).with_variables(self.project.variables())
    }

    fn spawn(&self, args: &[&str]) -> Child {
        let mut command = self.anneal().command(args);
        command.stdout(Stdio::piped()).stderr(Stdio::piped());
        command.spawn().unwrap()
    }

    /// Repeatedly runs a CLI command that prints a JSON array, until `pick` returns `Some` for the
    /// array's items. Returns that value.
    fn wait_for<T>(&self, command: [&str; 2], pick: impl Fn(&[Value]) -> Option<T>) -> T {
        eventually(&command.join(" "), TEST_TIMEOUT, || {
            let listing = self.anneal().json(&command)?;
            let items = listing.as_array().and_then(|items| pick(items));
            items.ok_or_else(|| listing.to_string())
        })
    }

    fn wait_until_healthy(&self) {
        self.wait_for(["cluster", "members"], |members| {
            let is_voter = |it: &&Value| it["role"] == "leader" || it["role"] == "voter";
            (members.iter().filter(is_voter).count() == MEMBERS).then_some(())
        });
        self.wait_for(["engine", "list"], |engines| {
            let live = engines.iter().filter(|it| it["lease"] == "live");
            (live.count() == MEMBERS).then_some(())
        });
    }

    fn index_of(&self, item: &Value) -> Option<usize> {
        (self.members.iter()).position(|it| item["address"] == it.address())
    }

    /// Waits until exactly one member is running actions, and returns that member's index.
    fn executor(&self) -> usize {
        self.wait_for(["engine", "list"], |engines| {
            let busy = Vec::from_iter(engines.iter().filter(|it| it["in_flight"] != 0));
            self.index_of(busy.first().filter(|_| busy.len() == 1)?)
        })
    }

    fn make_leader(&self, member: usize) {
        let transfer = ["cluster", "transfer-leader", self.members[member].address()];
        eventually("the leadership is transferred", TEST_TIMEOUT, || {
            self.anneal().json(&transfer)
        });
    }

    /// Sends `SIGKILL` to a member, and waits until the others have expired its engine.
    fn kill(&mut self, member: usize) {
        self.members[member].kill();
        self.wait_for(["engine", "list"], |engines| {
            let mut expired = engines.iter().filter(|it| it["lease"] == "expired");
            expired.find(|it| self.index_of(it) == Some(member))?;
            Some(())
        });
    }

    fn restart(&mut self, member: usize) {
        self.members[member].restart();
        self.members[member].wait_until_serving();
        self.wait_until_healthy();
    }

    /// Declares the host of a killed member permanently lost.
    fn remove(&self, member: usize) {
        let anneal = self.anneal();
        anneal.ok(&["cluster", "remove", self.members[member].address()]);
        let shown = anneal
            .ok(&["engine", "forget", &format!("host-{member}")])
            .err;
        assert!(
            shown.contains(&format!("Host host-{member} has")),
            "{shown}"
        );
    }

    /// Runs `anneal VERB --yes` for a change that is expected to be blocked. Asserts that the CLI
    /// stops waiting after one second, which leaves the change pending in the cluster.
    fn submit(&self, verb: &str) {
        let output = self.anneal().run(&[verb, "--yes", "--wait=1s"]);
        assert_eq!(output.code, WAIT_EXPIRED, "{output:#?}");
    }

    /// Waits until every stack has converged or is deleted.
    fn wait_until_idle(&self) {
        self.wait_for(["stack", "list"], |stacks| {
            (stacks.iter().all(|it| it["status"] == "converged")).then_some(())
        });
    }

    fn assert_no_changes(&self) {
        (self.anneal()).ok(&["plan", "-refresh=true", "-detailed-exitcode"]);
    }
}
