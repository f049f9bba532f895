//! Sets up the cluster, its teams, and the services around the cluster.

use std::{
    collections::BTreeMap,
    fs::{self, Permissions},
    os::unix::fs::PermissionsExt as _,
    path::{Path, PathBuf},
    process::Command,
    sync::{
        Mutex, MutexGuard, PoisonError,
        atomic::{AtomicBool, AtomicUsize, Ordering},
    },
    thread,
};

use anneal_test_harness::{
    Anneal, Credentials, Variables,
    hosts::{Host, HostGroup, Image},
};
use serde_json::Value;
use tempfile::TempDir;
use tokio::runtime::Runtime;

use crate::{
    cloud::Cloud,
    gate::{Call, Gate},
    job::{Job, TOKEN_PREFIX, TOKEN_VARIABLE},
    parallel::in_parallel,
    registry::{self, PROVIDER},
    repository::{Repository, Root},
    team::{Role, Team},
    usage::Usage,
};

const LOCK_FILE: &str = ".terraform.lock.hcl";

/// The programs and the repository of a fleet.
#[derive(Clone, Debug, Default)]
pub struct Settings {
    /// The `anneal` binary.
    pub anneal: PathBuf,
    /// The test provider.
    pub provider: PathBuf,
    /// This crate's `fleet` binary, which is the first process of each host.
    pub init: PathBuf,
    /// A filesystem mirror of HashiCorp's providers, as an absolute path.
    pub mirror: Option<PathBuf>,
    /// Additional flags of `anneal serve`.
    pub flags: Vec<String>,
    /// The roots to generate.
    pub roots: Vec<Root>,
}

/// A running cluster, which threads can share. Dropping the fleet kills its hosts. After a panic,
/// the logs and disks are kept.
pub struct Fleet {
    /// The teams' repository.
    pub repository: Repository,
    /// The cloud of the test provider.
    pub cloud: Cloud,
    /// The gate before the cloud.
    pub gate: Gate,
    hosts: Mutex<HostGroup>,
    /// The addresses of all members. Like a pipeline's settings, they include stopped members.
    endpoints: Mutex<String>,
    anneal: PathBuf,
    credentials: Credentials,
    tokens: BTreeMap<(Team, Role), String>,
    /// Whether the cluster issues the cloud tokens, so that jobs pass none.
    issues_credentials: bool,
    /// The variables that make members and jobs install providers from the local registry.
    installation: Variables,
    jobs: AtomicUsize,
    is_kept: AtomicBool,
    /// Serves the registry and the cloud.
    _runtime: Runtime,
    dir: TempDir,
}

impl Fleet {
    /// Starts the cluster, prepares the teams' namespaces, and generates the repository.
    pub fn start(settings: Settings) -> Self {
        // The teams' users must reach the binary and the host directories, and `TMPDIR` may be
        // private.
        let dir = TempDir::with_prefix_in("anneal-fleet-", "/tmp").expect("a temporary directory");
        let path = |name: &str| dir.path().join(name);
        fs::set_permissions(dir.path(), Permissions::from_mode(0o755)).expect("the owner may");
        let anneal = path("anneal");
        install(&settings.anneal, &anneal);

        let runtime = Runtime::new().expect("a runtime");
        let cli_config = registry::start(&runtime, &settings.provider, settings.mirror.as_deref());
        fs::write(path("tofurc"), cli_config).expect("the directory is writable");
        let installation = variables([
            ("TF_CLI_CONFIG_FILE", &path("tofurc").to_string_lossy()),
            ("OPENTOFU_ENFORCE_GPG_VALIDATION", "true"),
            ("NO_PROXY", "127.0.0.1"),
        ]);
        let credentials =
            Credentials::generate_with(&anneal, &path("tls"), vec!["127.0.0.1".into()]);
        let image = Image {
            init: settings.init,
            anneal: anneal.clone(),
            flags: [credentials.flags(), settings.flags].concat(),
            variables: installation.clone(),
        };
        let mut fleet = Self {
            repository: Repository::generate(&path("origin"), settings.roots),
            cloud: Cloud::start(&runtime, &path("cloud.jsonl")),
            gate: Gate::start(),
            hosts: Mutex::new(HostGroup::new(image, dir.path(), credentials.variables())),
            endpoints: Mutex::default(),
            anneal,
            credentials,
            tokens: BTreeMap::new(),
            issues_credentials: false,
            installation,
            jobs: AtomicUsize::new(0),
            is_kept: AtomicBool::new(false),
            _runtime: runtime,
            dir,
        };
        fleet.change_hosts(HostGroup::bootstrap);
        for team in Team::ALL {
            fleet.add_team(team);
        }
        fleet.lock_providers(fleet.repository.roots());
        fleet
    }

    /// Checks out the newest commit, and returns a job in the directory of `root`.
    pub fn job(&self, root: &Root, role: Role) -> Job {
        let checkout = TempDir::with_prefix_in("job-", self.dir()).expect("a temporary directory");
        self.repository.check_out(checkout.path());
        let number = self.jobs.fetch_add(1, Ordering::Relaxed);
        let path = std::env::var("PATH").unwrap_or_default();
        let mut own = variables([
            // Scripts find `anneal` in the fleet's directory.
            ("PATH", &format!("{}:{path}", self.dir().display())),
            // The runners share a home directory, and thus a cache of providers.
            ("HOME", &self.dir().join("runner").to_string_lossy()),
            (
                "ANNEAL_HOST_DIR",
                &self.dir().join("runner/host").to_string_lossy(),
            ),
            ("NO_COLOR", "1"),
            ("ANNEAL_ENDPOINTS", &lock(&self.endpoints)),
            ("ANNEAL_TLS_CA", &self.credentials.ca_file()),
            ("ANNEAL_NAMESPACE", root.team.namespace()),
            ("ANNEAL_TOKEN", &self.tokens[&(root.team, role)]),
            ("ANNEAL_CLEAN_WORKDIR", "true"),
        ]);
        if !self.issues_credentials {
            own.extend(variables([
                ("ANNEAL_PASS_ENV", "REHEARSAL_*"),
                ("REHEARSAL_ENDPOINT", self.cloud.url()),
                ("REHEARSAL_GATE", self.gate.address()),
                (TOKEN_VARIABLE, &format!("{TOKEN_PREFIX}{number:06}")),
            ]));
        }
        Job {
            anneal: self.anneal.clone(),
            root: root.clone(),
            variables: self.installation.iter().cloned().chain(own).collect(),
            checkout,
        }
    }

    /// Lets the cluster issue the cloud tokens, and gives each team's plans their own Unix user.
    /// Later jobs pass no credentials. Each lookup of a plan runs the root's `lookup.sh`, if any.
    pub fn issue_credentials(&mut self) {
        let admin = self.admin();
        admin.ok(&["cluster", "issuer", "enable", "https://anneal.test"]);
        for team in Team::ALL {
            let namespace = team.namespace();
            admin.ok(&[
                "namespace",
                "set",
                namespace,
                "--plan-user",
                team.plan_user(),
            ]);
            self.add_credential_rule(team);
        }
    }

    /// Makes the issuer's tokens the credentials of the team's stacks. Later jobs pass none.
    pub fn add_credential_rule(&mut self, team: Team) {
        self.admin().ok(&[
            "namespace",
            "credentials",
            "set",
            team.namespace(),
            "cloud",
            "--audience=cloud.test",
            &format!("--env={TOKEN_VARIABLE}={{token}}"),
            &format!("--env=REHEARSAL_ENDPOINT={}", self.cloud.url()),
            &format!("--env=REHEARSAL_GATE={}", self.gate.address()),
            "--env=REHEARSAL_SCRIPT=lookup.sh",
        ]);
        self.issues_credentials = true;
    }

    /// Returns the variables with which a command authenticates as the cluster's administrator.
    pub fn admin_variables(&self) -> Variables {
        self.credentials.variables()
    }

    /// Returns the key with which the members encrypt their data.
    pub fn encryption_key(&self) -> String {
        fs::read_to_string(self.credentials.encryption_key_file()).expect("the key is readable")
    }

    /// Commits a lock file to each of `roots`, which must all use the same providers.
    pub fn lock_providers(&self, roots: &[Root]) {
        let Some(first) = roots.first() else {
            return;
        };
        let job = self.job(first, Role::Planner);
        job.ok(&["init"]);
        let content = fs::read_to_string(job.directory().join(LOCK_FILE));
        let content = content.expect("`init` writes a lock file");
        (self.repository).push_file(roots, LOCK_FILE, |_| content.clone());
    }

    /// Applies every root in a job of its own, and asserts that all jobs succeed. Sources go first.
    pub fn apply_all(&self, runners: usize) {
        let roots = self.repository.roots().iter();
        let (independent, readers): (Vec<_>, Vec<_>) = roots.partition(|it| it.source.is_none());
        // The first job runs alone, so that the other members can get the provider from its member.
        let (first, others) = independent.split_at(independent.len().min(1));
        for roots in [first, others, &readers] {
            in_parallel(roots, runners, |root| {
                self.job(root, Role::Operator).ok(&["apply", "--yes"]);
            });
        }
    }

    /// Describes how the cloud differs from the newest commit.
    pub fn differences(&self) -> Vec<String> {
        self.repository.differences(&self.cloud.objects())
    }

    /// Returns a runner for the commands of the cluster's administrator.
    pub fn admin(&self) -> Anneal {
        Anneal::against(&lock(&self.endpoints), self.dir())
            .with_binary(&self.anneal)
            .with_variables(self.admin_variables())
    }

    /// Lists the running and queued plans of the cluster.
    ///
    /// # Errors
    ///
    /// Returns the command's output if the command fails.
    pub fn plans(&self) -> Result<Vec<Value>, String> {
        let listing = self.admin().json(&["cluster", "plans"])?;
        let plans = listing["plans"].as_array().cloned();
        plans.ok_or_else(|| format!("no list of plans in {listing}"))
    }

    /// Calls `measure` for each host that is up.
    pub fn measure<T>(&self, measure: impl Fn(&Host) -> T) -> Vec<T> {
        let hosts = lock(&self.hosts);
        hosts.iter().filter(|it| it.is_up()).map(measure).collect()
    }

    /// Describes the jobs' plans, programs and temporary files. An idle cluster has none.
    pub fn leftovers(&self) -> Vec<String> {
        let mut leftovers = match self.plans() {
            Ok(plans) => Vec::from_iter(plans.iter().map(|plan| format!("plan {plan}"))),
            Err(error) => vec![format!("unknown plans: {error}")],
        };
        for usage in self.measure(Usage::of) {
            let programs = usage.job_programs.iter();
            leftovers.extend(programs.map(|command| format!("process {command}")));
            let paths = usage.temporary.iter();
            leftovers.extend(paths.map(|path| format!("path {}", path.display())));
        }
        leftovers
    }

    /// Returns the id of the host whose plugin makes `call`, unless the plugin has exited.
    pub fn host_of(&self, call: &Call) -> Option<String> {
        let hosts = lock(&self.hosts);
        let runs_plugin = |host: &&Host| {
            host.processes()
                .iter()
                .any(|it| it.as_raw_pid() == call.pid)
        };
        let host = hosts.iter().find(runs_plugin)?;
        Some(host.id().to_owned())
    }

    /// Lets `change` stop, lose or replace hosts. Later jobs get the resulting addresses.
    pub fn change_hosts(&self, change: impl FnOnce(&mut HostGroup)) {
        let mut hosts = lock(&self.hosts);
        change(&mut hosts);
        *lock(&self.endpoints) = Vec::from_iter(hosts.iter().map(Host::address)).join(",");
    }

    /// Returns the directory that holds the hosts' logs and disks, and the repository.
    pub fn dir(&self) -> &Path {
        self.dir.path()
    }

    /// Keeps [`Self::dir`] when the fleet is dropped.
    pub fn keep(&self) {
        self.is_kept.store(true, Ordering::Relaxed);
    }

    /// Restricts the team's namespace, and creates its tokens, which can read the other team's
    /// outputs.
    fn add_team(&mut self, team: Team) {
        let admin = self.admin();
        let namespace = team.namespace();
        let policy = [
            "--preset=restricted",
            "--allow-provisioner=local-exec",
            "--allow-provider=hashicorp/aws",
            &format!("--allow-provider={PROVIDER}"),
            &format!("--user={}", team.user()),
        ];
        admin.ok(&[&["namespace", "set", namespace], &policy[..]].concat());
        for role in Role::ALL {
            let created = admin.ok(&[
                "token",
                "create",
                &format!("{namespace}-{}", role.name()),
                &format!("--role={}", role.name()),
                &format!("--namespace={namespace}"),
                &format!("--viewer-of={}", team.other().namespace()),
            ]);
            let token = created.out.trim().to_owned();
            self.tokens.insert((team, role), token);
        }
    }
}

impl Drop for Fleet {
    fn drop(&mut self) {
        lock(&self.hosts).kill();
        if thread::panicking() || *self.is_kept.get_mut() {
            self.dir.disable_cleanup(true);
            eprintln!("The logs and disks are in {}", self.dir().display());
        }
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

fn variables<const N: usize>(pairs: [(&str, &str); N]) -> Variables {
    let owned = pairs.map(|(name, value)| (name.to_owned(), value.to_owned()));
    owned.into()
}

/// Links or copies a program. A child process makes the copy, because a descriptor that another
/// thread's child has inherited would keep the copy from being executed.
fn install(program: &Path, target: &Path) {
    let program = program.canonicalize().expect("the program exists");
    if fs::hard_link(&program, target).is_err() {
        let status = Command::new("cp").arg(&program).arg(target).status();
        assert!(
            status.expect("cp runs").success(),
            "cannot copy {program:?}"
        );
    }
}
