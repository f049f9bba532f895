//! Keeps the plugin processes and the cached schemas of namespaces apart.

use std::fs::{self, DirBuilder};
use std::io::{self, ErrorKind, Write as _};
use std::os::unix::fs::DirBuilderExt as _;
use std::path::Path;

use anneal_provider::{Failure, ProcessSandbox, Sandbox};
use ring::rand::{SystemRandom, generate};

use crate::digest::digest;

/// The user and the environment of a namespace's plugins. Calls share a process only if their
/// values are equal, so a rotated secret takes effect in a new process.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PluginSandbox {
    pub(crate) namespace: String,
    pub(crate) process: ProcessSandbox,
}

impl PluginSandbox {
    /// Returns `None` for a namespace that has neither a policy nor secrets.
    ///
    /// # Errors
    ///
    /// Returns an error if this member cannot run programs as the namespace's user.
    pub fn of(sandbox: &Sandbox) -> Result<Option<Self>, Failure> {
        let Some(namespace) = sandbox.namespace() else {
            return Ok(None);
        };
        Ok(Some(Self {
            namespace: namespace.to_owned(),
            process: sandbox.process()?,
        }))
    }

    pub(crate) fn encode(&self) -> Vec<u8> {
        // A supervisor rejects an empty value. Encoding fails only for a path that is not UTF-8.
        serde_json::to_vec(&self.process).unwrap_or_default()
    }

    pub(crate) fn digest(&self) -> String {
        digest([self.namespace.as_bytes(), &self.encode()])
    }
}

/// Returns the key of a provider build in the [`SchemaCache`](crate::SchemaCache). A namespace can
/// influence the responses of its own processes, so no other namespace may rely on them.
pub fn schema_key(sandbox: &Sandbox, sha256: &str) -> String {
    match sandbox.namespace() {
        Some(namespace) => digest([sha256.as_bytes(), namespace.as_bytes()]),
        None => sha256.to_owned(),
    }
}

/// Returns the host's salt for the names of supervisors. A name is derived from credentials and
/// appears in the process list, where other users could otherwise test guesses against the name.
pub(crate) fn salt(host_dir: &Path) -> io::Result<Vec<u8>> {
    let directory = host_dir.join("terraform");
    let path = directory.join("salt");
    if !path.exists() {
        DirBuilder::new()
            .recursive(true)
            .mode(0o700)
            .create(&directory)?;
        let random = generate::<[u8; 32]>(&SystemRandom::new());
        let random = random.map_err(|_| io::Error::other("cannot generate random bytes"))?;
        let mut file = tempfile::NamedTempFile::new_in(&directory)?;
        file.write_all(&random.expose())?;
        file.as_file().sync_data()?;
        if let Err(failed) = file.persist_noclobber(&path)
            && failed.error.kind() != ErrorKind::AlreadyExists
        {
            return Err(failed.error);
        }
    }
    fs::read(path)
}
