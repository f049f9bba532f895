//! A team that uses a shared cluster as hard as its policy lets it: it plans huge stacks, starts
//! hundreds of commands, and fills its storage quota.

use std::{
    fmt, fs,
    path::Path,
    sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed},
    thread,
    time::Duration,
};

use crate::{Anneal, CommandOutput, poll};

const POLICY: &str = "--max-resources 2000 --max-memory 256MiB --max-cpus 1 --max-storage 16MiB \
                      --max-concurrent-actions 32";
/// The namespace for each activity. With one namespace, a full quota would stop the other two.
const NAMESPACES: [&str; 3] = ["noisy-plans", "noisy-commands", "noisy-storage"];
const COMMANDS_PER_STACK: u64 = 300;
/// Only a hang exceeds this time.
const TIMEOUT: Duration = Duration::from_secs(300);

/// What the team has achieved so far.
#[derive(Debug, Default)]
pub struct Noise {
    refused_plans: AtomicU64,
    commands: AtomicU64,
    full_quotas: AtomicU64,
    is_stopped: AtomicBool,
}

impl Noise {
    /// Returns whether each activity has happened at least once, or the team has given up.
    pub fn is_complete(&self) -> bool {
        let counts = [&self.refused_plans, &self.commands, &self.full_quotas];
        counts.iter().all(|count| count.load(Relaxed) > 0) || self.is_stopped.load(Relaxed)
    }

    /// Waits until [`Self::is_complete`].
    ///
    /// # Errors
    ///
    /// Returns an error if the team makes no progress.
    pub fn wait_until_complete(&self) -> Result<(), String> {
        poll(TIMEOUT, || self.is_complete()).map_err(|_| format!("the team is stuck after {self}"))
    }
}

impl fmt::Display for Noise {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let [plans, commands, quotas] = [&self.refused_plans, &self.commands, &self.full_quotas]
            .map(|count| count.load(Relaxed));
        write!(
            f,
            "{plans} refused plans, {commands} commands and {quotas} full quotas"
        )
    }
}

struct Team<'a> {
    anneal: &'a Anneal,
    dir: &'a Path,
    namespace: &'a str,
    noise: &'a Noise,
}

/// Runs `observe` while the team works. `anneal` must have an administrator's role, and run in
/// `dir`. The team deletes its stacks afterwards.
///
/// # Errors
///
/// Returns an error if the cluster accepts what the policy forbids, or refuses what it allows.
pub fn beside_noisy_team<T>(
    anneal: &Anneal,
    dir: &Path,
    observe: impl FnOnce(&Noise) -> T,
) -> Result<(T, Noise), String> {
    let noise = Noise::default();
    let activities = [Team::plan_huge_stacks, Team::run_commands, Team::fill_quota];
    let observed = thread::scope(|scope| {
        let noise = &noise;
        let threads = NAMESPACES
            .into_iter()
            .zip(activities)
            .map(|(namespace, activity)| {
                scope.spawn(move || {
                    // The team's clients would run on other machines, so they yield their CPUs.
                    let _ = rustix::process::setpriority_process(None, 19);
                    let team = Team {
                        anneal,
                        dir,
                        namespace,
                        noise,
                    };
                    let mut result = team.succeeds(&format!("namespace set {namespace} {POLICY}"));
                    while result.is_ok() && !noise.is_stopped.load(Relaxed) {
                        result = activity(&team);
                    }
                    noise.is_stopped.store(true, Relaxed);
                    result
                })
            });
        let threads = Vec::from_iter(threads);
        let observed = observe(noise);
        noise.is_stopped.store(true, Relaxed);
        for thread in threads {
            thread
                .join()
                .map_err(|_| "the noisy team panicked".to_owned())??;
        }
        Ok::<_, String>(observed)
    })?;
    Ok((observed, noise))
}

impl Team<'_> {
    fn plan_huge_stacks(&self) -> Result<(), String> {
        for (count, input, rule) in [
            (900_000, "1", "max-resources"),
            (1_900, LARGE_INPUT, "max-memory"),
        ] {
            self.write_configuration(count, input)?;
            let output = self.run(&format!("plan {}", self.namespace));
            refusal(&output, rule)?;
            self.noise.refused_plans.fetch_add(1, Relaxed);
        }
        Ok(())
    }

    fn run_commands(&self) -> Result<(), String> {
        let command =
            serde_json::json!({"type": "Anneal::Command", "properties": {"create": "true"}});
        let template = serde_json::json!({
            "heat_template_version": "2021-04-16",
            "resources": {"group": {
                "type": "OS::Heat::ResourceGroup",
                "properties": {"count": COMMANDS_PER_STACK, "resource_def": command},
            }},
        });
        self.write("burst.json", &template.to_string())?;
        self.succeeds(&format!(
            "up burst -f {}/burst.json --wait=5m",
            self.namespace
        ))?;
        self.noise.commands.fetch_add(COMMANDS_PER_STACK, Relaxed);
        self.succeeds("stack delete burst --wait=5m")
    }

    fn fill_quota(&self) -> Result<(), String> {
        for round in 0..100 {
            self.write_configuration(4, &format!("\"{round}${{{LARGE_INPUT}}}\""))?;
            let output = self.run(&format!("apply {} --yes", self.namespace));
            if output.code != 0 {
                refusal(&output, "max-storage")?;
                self.noise.full_quotas.fetch_add(1, Relaxed);
                return self.succeeds(&format!("destroy {} --yes", self.namespace));
            }
        }
        Err("the storage quota was not enforced".to_owned())
    }

    fn write_configuration(&self, count: u64, input: &str) -> Result<(), String> {
        let source = format!(
            "resource \"terraform_data\" \"a\" {{\n count = {count}\n input = {input}\n}}\n"
        );
        self.write("main.tf", &source)
    }

    fn write(&self, name: &str, text: &str) -> Result<(), String> {
        let directory = self.dir.join(self.namespace);
        let written =
            fs::create_dir_all(&directory).and_then(|()| fs::write(directory.join(name), text));
        written.map_err(|error| format!("{}: {error}", directory.display()))
    }

    fn run(&self, line: &str) -> CommandOutput {
        let words = line
            .split_whitespace()
            .chain(["--namespace", self.namespace]);
        self.anneal.run(&Vec::from_iter(words))
    }

    fn succeeds(&self, line: &str) -> Result<(), String> {
        let output = self.run(line);
        (output.code == 0)
            .then_some(())
            .ok_or_else(|| format!("`anneal {line}` failed: {}", output.err))
    }
}

/// An expression for 200 KB that differ between instances.
const LARGE_INPUT: &str = "format(\"%0200000d\", count.index)";

fn refusal(output: &CommandOutput, rule: &str) -> Result<(), String> {
    let is_refused = output.code != 0 && output.err.contains(rule);
    is_refused
        .then_some(())
        .ok_or_else(|| format!("expected a refusal by {rule}, but got: {}", output.err))
}
