//! Helpers for the end-to-end tests of Terraform configurations.

mod cloud;

use std::collections::BTreeMap;
use std::fs;
use std::path::PathBuf;

use anneal_test_support::{
    Anneal, CommandOutput, Launch, MemberProcess, Variables, provider, write_executable,
};
pub use cloud::Cloud;
use serde_json::Value;
use tempfile::TempDir;

/// The name of the root module's directory.
pub const ROOT: &str = "app";

/// A test fixture: a Terraform root module in a temporary directory, with its own host directory
/// and provider mirror.
///
/// The mirror holds the test provider as `hashicorp/rehearsal` 1.0.0. `hashicorp` is the default
/// namespace, so modules need no `required_providers` block.
pub struct Project {
    /// The backend of the test provider.
    pub cloud: Cloud,
    /// The member that the commands connect to, or `None` if they use local state.
    pub member: Option<MemberProcess>,
    dir: TempDir,
}

impl Project {
    /// Creates a project whose `main.tf` is `source`, and whose commands use local state.
    pub fn new(source: &str) -> Self {
        let project = Self {
            cloud: Cloud::start(),
            member: None,
            dir: tempfile::tempdir().expect("a temporary directory can be created"),
        };
        project.write("main.tf", source);
        let mirror = project.path("../mirror");
        let settings =
            format!("provider_installation {{\n filesystem_mirror {{ path = {mirror:?} }}\n}}\n");
        project.write("../tofurc", &settings);
        // Some tests make the temporary directory a repository.
        project.write("../.terraformignore", "/host*\n/member*\n");
        project.install_provider("1.0.0", "");
        project
    }

    /// Adds `provider.tf`, which connects the default test provider to [`Self::cloud`].
    #[must_use]
    pub fn with_provider(self) -> Self {
        let block = "provider \"rehearsal\" {\n  endpoint = \"@ENDPOINT@\"\n}\n";
        self.write("provider.tf", block);
        self
    }

    /// Starts a single-member cluster, to which all later commands connect.
    #[must_use]
    pub fn served(mut self) -> Self {
        let mut member = MemberProcess::start(Launch {
            variables: self.variables(),
            ..Launch::new(self.dir.path().join("member"))
        });
        member.wait_until_serving();
        self.member = Some(member);
        self
    }

    /// Adds a version of the test provider to the mirror. `variables` are shell assignments, such
    /// as `REHEARSAL_PROTOCOL=6`. The provider reads its mode from `../mode`.
    pub fn install_provider(&self, version: &str, variables: &str) {
        self.install_provider_as("rehearsal", version, variables);
    }

    /// Like [`Self::install_provider`], for the provider `hashicorp/NAME`.
    pub fn install_provider_as(&self, name: &str, version: &str, variables: &str) {
        let os = std::env::consts::OS.replace("macos", "darwin");
        let arch = (std::env::consts::ARCH.replace("x86_64", "amd64")).replace("aarch64", "arm64");
        let package = format!("registry.opentofu.org/hashicorp/{name}/{version}/{os}_{arch}");
        let package = self.dir.path().join("mirror").join(package);
        fs::create_dir_all(&package).expect("the mirror is writable");
        let (dir, program) = (self.dir.path().display(), provider().display());
        let script = format!(
            "#!/bin/sh\n# {version}\nREHEARSAL_CALLS='{dir}/calls' REHEARSAL_MODE='{dir}/mode' \
             {variables} exec '{program}'\n"
        );
        write_executable(package.join(format!("terraform-provider-{name}")), script);
    }

    /// Returns the path of `name`, relative to the root module's directory. A name that starts with
    /// `../` is outside the module, but still inside the test's temporary directory.
    pub fn path(&self, name: &str) -> PathBuf {
        match name.strip_prefix("../") {
            Some(name) => self.dir.path().join(name),
            None => self.dir.path().join(ROOT).join(name),
        }
    }

    /// Writes a file and its directories, with `@ENDPOINT@` replaced by the cloud's URL.
    pub fn write(&self, name: &str, text: &str) {
        let path = self.path(name);
        fs::create_dir_all(path.parent().expect("the path is absolute"))
            .and_then(|()| fs::write(&path, text.replace("@ENDPOINT@", self.cloud.endpoint())))
            .unwrap_or_else(|error| panic!("cannot write {name}: {error}"));
    }

    /// Reads a file, which must exist.
    pub fn read(&self, name: &str) -> String {
        fs::read_to_string(self.path(name))
            .unwrap_or_else(|error| panic!("cannot read {name}: {error}"))
    }

    /// Replaces the first occurrence of `old` in `main.tf`, which must contain `old`.
    pub fn edit(&self, old: &str, new: &str) {
        let source = self.read("main.tf");
        assert!(source.contains(old), "main.tf does not contain {old}");
        self.write("main.tf", &source.replacen(old, new, 1));
    }

    /// Returns the environment of the commands and of the member.
    pub fn variables(&self) -> Variables {
        let paths = [
            ("ANNEAL_HOST_DIR", "../host"),
            ("TF_CLI_CONFIG_FILE", "../tofurc"),
        ];
        let variable =
            |(name, path): (&str, _)| (name.into(), self.path(path).display().to_string());
        paths.map(variable).into()
    }

    /// Returns a runner for any command in the root module's directory.
    pub fn anneal(&self) -> Anneal {
        let dir = self.dir.path().join(ROOT);
        let anneal = match &self.member {
            Some(member) => Anneal::against(member.address(), &dir),
            None => Anneal::in_dir(&dir),
        };
        anneal.with_variables(self.variables())
    }

    /// Runs a command, and asserts that the command succeeds.
    pub fn ok(&self, args: &[&str]) -> CommandOutput {
        self.anneal().ok(args)
    }

    /// Runs a command, asserts that the command fails, and returns both output streams.
    pub fn fails(&self, args: &[&str]) -> String {
        let output = self.anneal().run(args);
        assert_ne!(output.code, 0, "{args:?} succeeded: {output:#?}");
        output.out + &output.err
    }

    /// Runs `apply --yes`, and asserts that the command succeeds.
    pub fn apply(&self) -> CommandOutput {
        self.ok(&["apply", "--yes"])
    }

    /// Runs `destroy --yes`, and asserts that the command succeeds.
    pub fn destroy(&self) -> CommandOutput {
        self.ok(&["destroy", "--yes"])
    }

    /// Returns the plan in Terraform's JSON format.
    pub fn plan_json(&self, args: &[&str]) -> Value {
        self.json(&[&["plan", "-o", "terraform-json"], args].concat())
    }

    /// Returns the planned actions other than `no-op`, each as `ADDRESS: ACTION` or, for a
    /// replacement, as `ADDRESS: delete,create`. The result is sorted by address.
    pub fn actions(&self, args: &[&str]) -> Vec<String> {
        let plan = self.plan_json(args);
        let changes = plan["resource_changes"].as_array().into_iter().flatten();
        let actions = changes.filter_map(|change| {
            let actions = change["change"]["actions"].as_array()?.iter();
            let actions = Vec::from_iter(actions.filter_map(Value::as_str)).join(",");
            let address = change["address"].as_str()?;
            (actions != "no-op").then(|| format!("{address}: {actions}"))
        });
        actions.collect()
    }

    /// Asserts that a plan changes no object, address or output.
    pub fn assert_no_changes(&self) {
        self.ok(&["plan", "--detailed-exitcode"]);
    }

    /// Returns the value of a root output.
    pub fn output(&self, name: &str) -> Value {
        self.json(&["output", "-json", name])
    }

    /// Returns how often each method of the test provider was called, and resets the counts.
    pub fn take_calls(&self) -> BTreeMap<String, usize> {
        let log = fs::read_to_string(self.path("../calls")).unwrap_or_default();
        self.write("../calls", "");
        let mut counts = BTreeMap::new();
        for method in log
            .lines()
            .filter_map(|line| line.rsplit([' ', '/']).next())
        {
            *counts.entry(method.to_owned()).or_default() += 1;
        }
        counts
    }

    fn json(&self, args: &[&str]) -> Value {
        let out = self.ok(args).out;
        serde_json::from_str(&out).unwrap_or_else(|error| panic!("{error} in {out}"))
    }
}
