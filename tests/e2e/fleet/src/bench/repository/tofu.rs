//! Runs OpenTofu in the roots of one checkout, with local states.

use std::{
    fs,
    num::NonZero,
    path::{self, Path, PathBuf},
    thread,
    time::{Duration, Instant},
};

use crate::{Finished, Job, Repository, Root, bench::Flags, in_parallel};

/// The numbers of commands per core that are tried. More than one hides the cloud's latency.
const RUNNERS_PER_CORE: [usize; 2] = [1, 4];
/// The exit code of `plan -detailed-exitcode` if the plan has changes.
const HAS_CHANGES: i32 = 2;

/// A checkout whose roots are initialised and applied.
pub(super) struct Tofu<'a> {
    program: PathBuf,
    job: Job,
    roots: &'a [Root],
}

impl<'a> Tofu<'a> {
    /// Creates a second set of the objects of `roots`, in the cloud for which `job` has
    /// credentials.
    pub(super) fn apply(flags: &Flags, mut job: Job, roots: &'a [Root]) -> Self {
        let program = flags.tofu.as_ref().expect("the flags were checked");
        // The test provider has no TLS. Without it, OpenTofu also starts any other plugin faster.
        job.set_variable("TF_DISABLE_PLUGIN_TLS", "1");
        // OpenTofu rejects the key of the fleet's registry, so it gets the packages that
        // `anneal init` has unpacked. All roots then link to the same files, which stay in memory.
        let unpacked = Path::new(&job.variables["ANNEAL_HOST_DIR"]).join("providers");
        let sources = flags.mirror.iter().chain([&unpacked]).map(|directory| {
            let directory = path::absolute(directory).expect("a working directory");
            format!("-plugin-dir={}", directory.display())
        });
        let sources = Vec::from_iter(sources);
        let mut init = vec!["init"];
        init.extend(sources.iter().map(String::as_str));
        let tofu = Self {
            program: path::absolute(program).expect("a working directory"),
            job,
            roots,
        };
        let [.., runners] = Self::runner_counts();
        in_parallel(roots, runners, |root| tofu.apply_root(root, &init));
        tofu
    }

    /// Returns the numbers of commands that are worth running at a time.
    pub(super) fn runner_counts() -> [usize; 2] {
        let cores = thread::available_parallelism().map_or(1, NonZero::get);
        RUNNERS_PER_CORE.map(|factor| factor * cores)
    }

    /// Checks out the newest commit, and keeps the states and the installed providers.
    pub(super) fn pull(&self, repository: &Repository) {
        let origin = repository.dir().to_string_lossy();
        let arguments = ["pull", "--ff-only", &origin, "main"];
        let pull = self.job.start_program("git".as_ref(), ".", &arguments);
        pull.wait().succeeded();
    }

    /// Plans all roots, and asserts that each has changes. Returns the time for all.
    pub(super) fn plan(&self, runners: usize) -> Duration {
        let started = Instant::now();
        in_parallel(self.roots, runners, |root| {
            let plan = self.run(root, &["plan", "-detailed-exitcode"]);
            assert!(plan.code == Some(HAS_CHANGES), "{plan}");
        });
        started.elapsed()
    }

    fn apply_root(&self, root: &Root, init: &[&str]) {
        let directory = self.job.checkout().join(root.directory());
        let name = format!("locals {{ name = \"tofu-{}\" }}\n", root.name);
        fs::write(directory.join("override.tf"), name).expect("the checkout is writable");
        self.run(root, init).succeeded();
        self.run(root, &["apply", "-auto-approve"]).succeeded();
    }

    fn run(&self, root: &Root, arguments: &[&str]) -> Finished {
        let directory = root.directory();
        let running = self.job.start_program(&self.program, &directory, arguments);
        running.wait()
    }
}
