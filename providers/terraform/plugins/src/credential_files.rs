//! Detects that the files from which a provider takes its account may have changed.
//!
//! A plugin reads these files once. An apply that overlaps an earlier apply shares the busy plugin,
//! so that a slow call holds up no other object. That is correct only if the plugin has the
//! credentials with which the new plan was made, so a change to these files selects another plugin.

use std::collections::BTreeSet;
use std::env;
use std::ffi::OsString;
use std::fs::{self, DirBuilder};
use std::io;
use std::os::unix::fs::{DirBuilderExt as _, MetadataExt as _};
use std::path::{Path, PathBuf};

use anneal_atomic_file::Durability;
use anneal_provider_core::{ProcessSandbox, Values};
use serde_json::Value as Json;

use crate::digest::digest;
use crate::reserved::Scope;

/// The files and directories that common providers read unless told otherwise.
const DEFAULT_PATHS: [&str; 18] = [
    "/etc/openstack",
    "~/.aliyun/config.json",
    "~/.aws/config",
    "~/.aws/credentials",
    "~/.azure/azureProfile.json",
    "~/.config/gcloud/active_config",
    "~/.config/gcloud/application_default_credentials.json",
    "~/.config/gcloud/configurations",
    "~/.config/gh/hosts.yml",
    "~/.config/openstack",
    "~/.config/scw/config.yaml",
    "~/.databrickscfg",
    "~/.docker/config.json",
    "~/.kube/config",
    "~/.netrc",
    "~/.oci/config",
    "~/.snowflake/config",
    "~/.vault-token",
];

/// Returns the version that this host first saw for the revision of `scope`, and otherwise records
/// `current`. A restarted engine thereby finds the plugin with which the revision began.
pub(crate) fn version_for_revision(
    host_dir: &Path,
    scope: &Scope,
    current: impl FnOnce() -> String,
) -> io::Result<String> {
    let directory = host_dir.join("terraform/scopes");
    let path = directory.join(format!("{}.credentials", scope.name));
    let recorded = match fs::read_to_string(&path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => String::new(),
        recorded => recorded?,
    };
    let prefix = format!("{} ", scope.revision);
    if let Some(version) = recorded.strip_prefix(&prefix) {
        return Ok(version.to_owned());
    }
    let version = current();
    let mut builder = DirBuilder::new();
    builder.recursive(true).mode(0o700).create(&directory)?;
    // The file is not synced, because no plugin outlives a crash of the host.
    anneal_atomic_file::write(&path, (prefix + &version).as_bytes(), Durability::Unsynced)?;
    Ok(version)
}

/// Returns a digest of the versions of the [`DEFAULT_PATHS`], and of the files that the provider's
/// `arguments` or environment name. Relative paths start at `directory`. No file is read.
pub(crate) fn version(
    arguments: &Values,
    sandbox: Option<&ProcessSandbox>,
    directory: Option<&Path>,
) -> String {
    let user = sandbox.and_then(|sandbox| sandbox.user.as_ref());
    let home = user.map(|user| user.home.clone()).or_else(env::home_dir);
    let resolve = |path: &Path| match (path.strip_prefix("~"), &home) {
        (Ok(rest), Some(home)) => home.join(rest),
        _ => directory.unwrap_or(Path::new("")).join(path),
    };
    let mut texts = Vec::from_iter(env::vars_os().map(|(_, value)| value));
    let secrets = sandbox.iter().flat_map(|sandbox| sandbox.secrets.values());
    texts.extend(secrets.map(OsString::from));
    for argument in arguments.values() {
        collect_strings(argument, &mut texts);
    }
    let named = texts.iter().flat_map(env::split_paths);
    let mut paths = BTreeSet::from_iter(named.map(|path| resolve(&path)));
    for path in DEFAULT_PATHS.map(|path| resolve(Path::new(path))) {
        let entries = fs::read_dir(&path).into_iter().flatten().flatten();
        paths.extend(entries.map(|entry| entry.path()).chain([path]));
    }
    let versions = Vec::from_iter(paths.into_iter().filter_map(file_version));
    digest(versions.iter().map(String::as_bytes))
}

/// Returns `None` unless `path` is a regular file.
fn file_version(path: PathBuf) -> Option<String> {
    let file = fs::metadata(&path).ok().filter(fs::Metadata::is_file)?;
    let version = (file.ino(), file.len(), file.mtime(), file.mtime_nsec());
    Some(format!("{} {version:?}", path.display()))
}

pub(crate) fn collect_strings(value: &Json, texts: &mut Vec<OsString>) {
    match value {
        Json::String(text) => texts.push(text.into()),
        Json::Array(items) => items.iter().for_each(|item| collect_strings(item, texts)),
        Json::Object(entries) => (entries.values()).for_each(|item| collect_strings(item, texts)),
        _ => {}
    }
}

#[cfg(test)]
mod tests {
    use anneal_provider_core::UnixUser;
    use serde_json::json;

    use super::*;

    #[test]
    fn revision_keeps_its_first_version() {
        let host = tempfile::tempdir().unwrap();
        let version = |revision, current: &str| {
            let name = "scope".to_owned();
            version_for_revision(host.path(), &Scope { name, revision }, || current.into()).unwrap()
        };
        assert_eq!(version(12, "staging"), "staging");
        assert_eq!(version(12, "production"), "staging");
        assert_eq!(version(13, "production"), "production");
    }

    #[test]
    fn version_changes_only_with_a_default_or_named_file() {
        let home = tempfile::tempdir().unwrap();
        let home = home.path();
        let sandbox = ProcessSandbox {
            user: Some(UnixUser {
                name: "team".into(),
                uid: 1000,
                gid: 1000,
                home: home.to_owned(),
            }),
            clears_environment: true,
            secrets: [("KUBECONFIG".into(), "/missing:~/second".into())].into(),
        };
        let arguments = json!({"kubernetes": [{"config_path": "argument"}]});
        let current = || version(arguments.as_object().unwrap(), Some(&sandbox), Some(home));
        for (name, is_relevant) in [
            (".aws/credentials", true),
            (".config/openstack/clouds.yaml", true),
            ("second", true),
            ("argument", true),
            (".aws/sso/cache.json", false),
            ("notes", false),
        ] {
            let path = home.join(name);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            for content in ["staging", "production"] {
                let before = current();
                fs::write(&path, content).unwrap();
                assert_eq!(current() != before, is_relevant, "{name}");
            }
        }
    }
}
