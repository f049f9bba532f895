//! A generated Git repository of roots that share a module.

mod root;

use std::{
    collections::BTreeMap,
    fs,
    path::{Path, PathBuf},
    process::Command,
    sync::{Mutex, MutexGuard},
};

use anneal_test_harness::cloud::Object;

use self::root::Values;
pub use self::root::{Edit, Root};
use crate::registry::PROVIDER;

/// The remote of every checkout, which is part of a stack's identity. Nothing connects to it.
const ORIGIN: &str = "https://git.test/acme/infrastructure.git";
const MODULE: &str = "modules/service";
/// Fails without the job's credentials, and generates a file.
const BUILD_SCRIPT: &str = "set -eu\n: \"$REHEARSAL_TOKEN\"\nsleep 0.2\necho \"$1\" >build.txt\n";

/// The content of the newest commit.
#[derive(Debug, Default)]
struct Head {
    /// The version of the shared module, which is added to the size of every app.
    release: u64,
    values: BTreeMap<String, Values>,
}

/// A repository to which several threads can push.
#[derive(Debug)]
pub struct Repository {
    dir: PathBuf,
    roots: Vec<Root>,
    head: Mutex<Head>,
}

impl Repository {
    /// Commits `roots` and their shared module.
    pub(crate) fn generate(dir: &Path, roots: Vec<Root>) -> Self {
        let repository = Self {
            dir: dir.to_owned(),
            roots,
            head: Mutex::default(),
        };
        let versions = format!(
            "terraform {{\n  required_providers {{\n    rehearsal = {{ source = \"{PROVIDER}\" }}\n  }}\n}}\n"
        );
        let module = include_str!("repository/service.tf");
        repository.write(".gitignore", ".terraform\nbuild.txt\n");
        repository.write("scripts/build.sh", BUILD_SCRIPT);
        repository.write(&format!("{MODULE}/main.tf"), module);
        repository.write(&format!("{MODULE}/versions.tf"), &versions);
        repository.write_release(0);
        for root in &repository.roots {
            repository.write(&format!("{}/versions.tf", root.directory()), &versions);
            for (name, content) in root.fixed_files() {
                repository.write(&format!("{}/{name}", root.directory()), content);
            }
            repository.write_values(root, Values::default());
        }
        git(dir, &["init", "--initial-branch=main"]);
        repository.commit(".");
        repository
    }

    /// Returns the generated roots.
    pub fn roots(&self) -> &[Root] {
        &self.roots
    }

    /// Commits edits of a root.
    pub fn push(&self, root: &Root, edits: &[Edit]) {
        let mut head = self.head();
        let values = head.values.entry(root.name.clone()).or_default();
        for &edit in edits {
            values.edit(edit);
        }
        self.write_values(root, *values);
        self.commit(&root.directory());
    }

    /// Commits a change of the shared module, which updates the app of every root.
    pub fn push_module_change(&self) {
        let mut head = self.head();
        head.release += 1;
        self.write_release(head.release);
        self.commit(MODULE);
    }

    /// Commits the file `name` to the directory of each of `roots`, which need not be generated.
    pub fn push_file(&self, roots: &[Root], name: &str, content: impl Fn(&Root) -> String) {
        let _head = self.head();
        for root in roots {
            self.write(&format!("{}/{name}", root.directory()), content(root));
        }
        self.commit(".");
    }

    /// Commits the step from the files `old` to the files `new`. Each maps a path to its content.
    pub fn push_files(&self, old: &BTreeMap<String, String>, new: &BTreeMap<String, String>) {
        let _head = self.head();
        for path in old.keys().filter(|path| !new.contains_key(*path)) {
            fs::remove_file(self.dir.join(path)).expect("the file was committed");
        }
        for (path, content) in new {
            self.write(path, content);
        }
        self.commit(".");
    }

    /// Returns the repository's directory, which is the top of its working tree.
    pub fn dir(&self) -> &Path {
        &self.dir
    }

    /// Describes how `objects` differ from the result of applying the newest commit to every root.
    pub fn differences(&self, objects: &[Object]) -> Vec<String> {
        let head = self.head();
        let values = |root: &Root| head.values.get(&root.name).copied().unwrap_or_default();
        let difference = |root: &Root| {
            let own = values(root);
            let source = root.source.as_deref().map(values).unwrap_or_default();
            let app_size = own.app_size + head.release + source.database_size;
            let expected = [
                ("app", app_size, Some(format!("zone-{}", own.zone))),
                ("database", own.database_size, None),
            ];
            let bodies = objects.iter().map(|object| &object.body);
            let bodies = bodies.filter(|body| body.stack == root.name);
            let mut found =
                Vec::from_iter(bodies.map(|it| (&*it.name, it.value, it.place.clone())));
            found.sort();
            (found != expected).then(|| format!("{} has {found:?}, not {expected:?}", root.name))
        };
        self.roots.iter().filter_map(difference).collect()
    }

    /// Clones the newest commit into the new directory `target`.
    pub(crate) fn check_out(&self, target: &Path) {
        let path = target.to_string_lossy();
        git(&self.dir, &["clone", "--shared", ".", &path]);
        git(target, &["remote", "set-url", "origin", ORIGIN]);
    }

    fn head(&self) -> MutexGuard<'_, Head> {
        self.head.lock().expect("no push has failed")
    }

    fn write_values(&self, root: &Root, values: Values) {
        let path = format!("{}/values.tf", root.directory());
        self.write(&path, root.values_file(values));
    }

    fn write_release(&self, release: u64) {
        let content = format!("locals {{ release = {release} }}\n");
        self.write(&format!("{MODULE}/release.tf"), content);
    }

    /// Writes random bytes, so that neither compression nor equal files hide the size.
    fn write(&self, path: &str, content: impl AsRef<[u8]>) {
        let path = self.dir.join(path);
        fs::create_dir_all(path.parent().expect("a file has a directory"))
            .and_then(|()| fs::write(&path, content))
            .expect("the repository is writable");
    }

    fn commit(&self, path: &str) {
        git(&self.dir, &["add", path]);
        let message = format!("--message=Change {path}");
        git(&self.dir, &["commit", "--allow-empty", &message]);
    }
}

/// Runs Git without the user's environment and settings.
fn git(dir: &Path, arguments: &[&str]) {
    // A background collection could remove loose objects that a checkout is reading.
    let settings = ["user.name=CI", "user.email=ci@git.test", "gc.auto=0"];
    let output = Command::new("git")
        .env_clear()
        .envs(std::env::var_os("PATH").map(|path| ("PATH", path)))
        .env("GIT_CONFIG_NOSYSTEM", "1")
        .args(settings.into_iter().flat_map(|setting| ["-c", setting]))
        .args(arguments)
        .current_dir(dir)
        .output()
        .expect("git is installed");
    assert!(output.status.success(), "git {arguments:?}: {output:?}");
}
