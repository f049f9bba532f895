//! A root module, a host directory and a provider mirror in a temporary directory.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::PathBuf;

use anneal_provider_core::{Companion, Sandbox, SandboxSettings};
use anneal_terraform::FileAccess;
use anneal_terraform::install::Platform;
use anneal_tf_modules::address::ProviderAddress;
use anneal_tf_plan_io::providers::{InitReport, LOCK_FILE, PluginOptions, Requirements, init};
use anneal_tf_syntax::Diagnostics;
use tempfile::TempDir;

pub(crate) const PROVIDER: &str = "example.test/acme/box";

pub(crate) struct Project {
    _top: TempDir,
    /// The root module, which lies where a member keeps the uploaded files of `team/web`.
    pub(crate) root: PathBuf,
    pub(crate) host: PathBuf,
    /// The only installation method in the CLI configuration.
    pub(crate) mirror: PathBuf,
    pub(crate) options: PluginOptions,
}

impl Project {
    pub(crate) fn new() -> Self {
        let top = tempfile::tempdir().unwrap();
        let [host, mirror, tofurc] = ["host", "mirror", "tofurc"].map(|name| top.path().join(name));
        let root = host.join("configurations/cluster/team/web/plan");
        fs::create_dir_all(&root).unwrap();
        fs::create_dir(&mirror).unwrap();
        let method = format!("filesystem_mirror {{ path = \"{}\" }}", mirror.display());
        fs::write(&tofurc, format!("provider_installation {{\n{method}\n}}")).unwrap();
        let options = PluginOptions {
            directory: root.clone(),
            host_dir: host.clone(),
            peers: None,
            companion: Companion::this_program(),
            variables: [("TF_CLI_CONFIG_FILE".into(), tofurc.into())].into(),
            parallelism: 1,
            read_only_lock_file: false,
            ignores_lock_file: false,
            files: FileAccess::default(),
            plan: Vec::new(),
            reuses_reads: false,
            log: None,
        };
        Self {
            _top: top,
            root,
            host,
            mirror,
            options,
        }
    }

    /// Creates a project whose mirror has `versions` of [`PROVIDER`].
    pub(crate) fn with_versions(versions: &[&str]) -> Self {
        let project = Self::new();
        for version in versions {
            add_package(project.mirror.clone(), version, version);
        }
        project
    }

    pub(crate) fn write(&self, path: &str, content: impl AsRef<[u8]>) {
        let path = self.root.join(path);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, content).unwrap();
    }

    /// Returns the file access of a namespace whose policy denies host access.
    pub(crate) fn confined(&self) -> FileAccess {
        let mut settings = SandboxSettings::default();
        settings.namespace = "team".to_owned();
        settings.has_policy = true;
        settings.deny_host_access = true;
        FileAccess::new(Sandbox::new(settings), &self.host, &[&self.root])
    }

    pub(crate) fn init(&self, constraint: &str) -> Result<InitReport, Diagnostics> {
        init(&requires(constraint), &self.options, false)
    }

    pub(crate) fn lock_file(&self) -> Option<String> {
        fs::read_to_string(self.root.join(LOCK_FILE)).ok()
    }
}

/// Adds an unpacked package of [`PROVIDER`] to a plugin directory, and returns the executable's
/// path. The executable is only hashed and copied.
pub(crate) fn add_package(mut path: PathBuf, version: &str, content: &str) -> PathBuf {
    path.extend([PROVIDER, version, &Platform::current().to_string()]);
    fs::create_dir_all(&path).unwrap();
    path.push(format!("terraform-provider-box_v{version}"));
    fs::write(&path, content).unwrap();
    fs::set_permissions(&path, fs::Permissions::from_mode(0o755)).unwrap();
    path
}

pub(crate) fn provider() -> ProviderAddress {
    PROVIDER.parse().unwrap()
}

pub(crate) fn requires(constraint: &str) -> Requirements {
    [(provider(), constraint.parse().unwrap())].into()
}

/// Asserts that `result` is an error that mentions `expected`.
#[track_caller]
pub(crate) fn assert_fails<T, E: std::fmt::Debug>(result: Result<T, E>, expected: &str) {
    let Err(error) = result else {
        panic!("expected an error with {expected:?}");
    };
    let error = format!("{error:?}");
    assert!(error.contains(expected), "no {expected:?} in {error}");
}
