//! Locates and reads the state that Terraform keeps for a configuration, as the user who runs the
//! command.

use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant, SystemTime};
use std::{fs, io};

pub use anneal_tf_backend::State;
use anneal_tf_backend::{Backend, Connection, Lock, LockHolder};
use anneal_tf_modules::backend::Backend as Block;
use anneal_tf_value::{Value, json};

use crate::environment::Environment;
use crate::identity::{DEFAULT_WORKSPACE, Request, all_settings};

/// Interval at which a read with a timeout looks at the lock again.
const LOCK_POLL_INTERVAL: Duration = Duration::from_secs(1);

/// Tells the user why [`StateLocation::read_with_lock`] does not return yet.
pub const LOCK_WAIT_NOTE: &str = "note: waiting for the lock of Terraform's state";

/// A state, and a description of its lock if Terraform holds that lock.
pub type StateAndLock = (Option<State>, Option<String>);

/// Where Terraform keeps the state of a configuration and workspace.
#[derive(Clone, Debug)]
pub struct StateLocation {
    /// The root module's directory, at which relative paths start.
    directory: PathBuf,
    /// Supplies the backend's credentials.
    environment: Environment,
    place: Place,
    /// The reason why an empty backend does not rule out objects, if any.
    leftover: Option<String>,
    /// How long a read waits until Terraform has released its lock.
    pub lock_timeout: Duration,
}

#[derive(Clone, Debug)]
enum Place {
    File(PathBuf),
    Remote(Backend),
    /// The settings cannot be determined, for the given reason.
    Unknown(String),
    /// The type of a backend that Anneal cannot read.
    Unsupported(String),
}

impl StateLocation {
    /// Combines the backend block with the settings that `init` remembered. `leftover` describes a
    /// state file with objects in the directory.
    pub(crate) fn new(request: &Request<'_>, leftover: Option<String>) -> Self {
        let (directory, workspace) = (&request.module.directory, &request.module.workspace);
        let kind = Block::of_block(request.root.backend.as_ref(), workspace).kind;
        let locate = || {
            let settings = all_settings(request, kind)?;
            if kind != "local" {
                return Ok(Place::Remote(Backend {
                    kind: kind.to_owned(),
                    settings,
                    workspace: workspace.clone(),
                }));
            }
            let settings = json::decode(&serde_json::Value::Object(settings).to_string());
            let block = Block {
                kind,
                settings: settings.unwrap_or_else(|_| Value::dynamic()),
                workspace,
            };
            Ok(Place::File(directory.join(block.local_path()?)))
        };
        let place = if kind == "local" || Backend::is_supported(kind) {
            locate().unwrap_or_else(Place::Unknown)
        } else {
            Place::Unsupported(kind.to_owned())
        };
        Self {
            directory: directory.clone(),
            environment: request.environment.clone(),
            place,
            leftover,
            lock_timeout: Duration::ZERO,
        }
    }

    /// Returns whether Anneal has a client for the backend's type. False for the `local` backend.
    pub fn is_remote(&self) -> bool {
        matches!(self.place, Place::Remote(_))
    }

    /// Returns the state file of the `local` backend.
    pub(crate) fn file(&self) -> Option<&Path> {
        match &self.place {
            Place::File(path) => Some(path),
            _ => None,
        }
    }

    /// Returns the state file of the `local` backend, if that file exists outside the root module.
    pub(crate) fn shared_file(&self) -> Option<PathBuf> {
        let file = self.file()?.canonicalize().ok()?;
        (!file.starts_with(&self.directory)).then_some(file)
    }

    /// Returns whether Anneal can read backends of this type.
    pub fn is_supported(&self) -> bool {
        !matches!(self.place, Place::Unsupported(_))
    }

    /// Describes a state file with objects that the directory has in addition to its backend.
    pub fn leftover(&self) -> Option<String> {
        self.leftover.clone()
    }

    /// Returns the remote backend with all of its settings, including credentials.
    ///
    /// # Errors
    ///
    /// Returns the reason if the backend is not one that `anneal-tf-backend` supports, or if a setting
    /// is not known.
    pub fn backend(&self) -> Result<&Backend, String> {
        match &self.place {
            Place::Remote(backend) => Ok(backend),
            Place::File(_) => Err("the configuration has no remote backend".to_owned()),
            Place::Unknown(reason) => Err(reason.clone()),
            Place::Unsupported(kind) => Err(format!(
                "Anneal supports only the backends s3, gcs, azurerm and http, not {kind:?}"
            )),
        }
    }

    /// Returns the state if it has objects or outputs, and `None` if it certainly has neither. Prints
    /// [`LOCK_WAIT_NOTE`] before it waits for a lock.
    ///
    /// # Errors
    ///
    /// Returns the reason if the state cannot be read, or is locked.
    pub async fn read_unless_empty(&self) -> Result<Option<Vec<u8>>, String> {
        let state = unless_locked(self.read_with_lock(&print_wait_note).await?)?;
        Ok(state
            .filter(|state| !state.is_empty())
            .map(|state| state.bytes))
    }

    /// Returns the state, and a description of its lock if Terraform still holds that lock after
    /// [`Self::lock_timeout`]. Calls `on_wait` once, before the first wait.
    ///
    /// # Errors
    ///
    /// Returns the reason if the state cannot be read.
    pub async fn read_with_lock(
        &self,
        on_wait: &(dyn Fn() + Sync),
    ) -> Result<StateAndLock, String> {
        let (start, mut has_told) = (Instant::now(), false);
        loop {
            let (state, lock) = match &self.place {
                Place::File(path) => read_file(path)?,
                _ => self.read_remote(self.backend()?).await?,
            };
            if lock.is_none() || start.elapsed() >= self.lock_timeout {
                return Ok((state, lock));
            }
            if !std::mem::replace(&mut has_told, true) {
                on_wait();
            }
            tokio::time::sleep(LOCK_POLL_INTERVAL).await;
        }
    }

    /// Returns who holds the lock of a remote backend.
    ///
    /// # Errors
    ///
    /// Returns the reason if the backend cannot be read, or if a state file is locked. Only the end of
    /// its holder releases such a lock.
    pub async fn lock_holder(&self) -> Result<Option<LockHolder>, String> {
        if let Some(path) = self.file() {
            return unless_locked(read_file(path)?).map(|_| None);
        }
        let holder = self.connect(self.backend()?).await?.lock_holder().await;
        holder.map_err(|error| error.to_string())
    }

    /// Releases the lock `id` of a remote backend.
    ///
    /// # Errors
    ///
    /// Returns the reason if the backend cannot be reached, or still has that lock.
    pub async fn unlock(&self, id: &str) -> Result<(), String> {
        let connection = self.connect(self.backend()?).await?;
        let released = connection
            .unlock(&Lock::new(id, "", SystemTime::now()))
            .await;
        released.map_err(|error| error.to_string())?;
        match self.lock_holder().await? {
            Some(holder) if holder.id.is_empty() || holder.id == id => {
                Err(format!("the state is still locked by {holder}"))
            }
            _ => Ok(()),
        }
    }

    async fn connect(&self, backend: &Backend) -> Result<Connection, String> {
        let environment = anneal_tf_backend::Environment::of_command(self.environment.variables())
            .in_directory(&self.directory);
        (backend.connect(&environment).await).map_err(|error| error.to_string())
    }

    /// Returns the canonical path of the root module.
    pub fn directory(&self) -> &Path {
        &self.directory
    }

    /// Returns the state, even if the state has no objects. Ignores the lock of a remote backend.
    ///
    /// # Errors
    ///
    /// Returns the reason if the state cannot be read.
    pub async fn peek(&self) -> Result<Option<State>, String> {
        match &self.place {
            Place::File(path) => unless_locked(read_file(path)?),
            _ => self.peek_remote(self.backend()?).await,
        }
    }

    /// Returns the state that a remote backend has for the workspace `name`, which is not `default`.
    ///
    /// # Errors
    ///
    /// Returns the reason if the backend cannot be read.
    pub async fn peek_workspace(&self, name: &str) -> Result<Option<State>, String> {
        match self.in_workspace(name)? {
            Some(backend) => self.peek_remote(&backend).await,
            None => Ok(None),
        }
    }

    /// Deletes the state of the workspace `name`, which [`Self::peek_workspace`] has returned.
    ///
    /// # Errors
    ///
    /// Returns the reason if the state is locked, has changed, or cannot be deleted.
    pub async fn delete_workspace(&self, name: &str, state: &State) -> Result<(), String> {
        let backend = self.in_workspace(name)?;
        let backend = backend.ok_or("the backend has no workspaces")?;
        let deleted = self.connect(&backend).await?.delete(state).await;
        deleted.map_err(|error| error.to_string())
    }

    /// Lists the workspaces of a remote backend. The result may omit `default`.
    ///
    /// # Errors
    ///
    /// Returns the reason if the backend cannot be read.
    pub async fn workspaces(&self) -> Result<Vec<String>, String> {
        let Some(backend) = self.in_workspace(DEFAULT_WORKSPACE)? else {
            return Ok(Vec::new());
        };
        let list = self.connect(&backend).await?.workspaces().await;
        list.map_err(|error| error.to_string())
    }

    /// Returns `None` if the backend is local, or has no workspaces.
    fn in_workspace(&self, name: &str) -> Result<Option<Backend>, String> {
        if self.file().is_some() {
            return Ok(None);
        }
        let mut backend = self.backend()?.clone();
        name.clone_into(&mut backend.workspace);
        Ok((backend.kind != "http").then_some(backend))
    }

    async fn peek_remote(&self, backend: &Backend) -> Result<Option<State>, String> {
        let read = self.connect(backend).await?.read().await;
        read.map_err(|error| error.to_string())
    }

    async fn read_remote(&self, backend: &Backend) -> Result<StateAndLock, String> {
        let describe = |error: anneal_tf_backend::Error| error.to_string();
        let connection = self.connect(backend).await?;
        let lock = connection
            .lock_holder()
            .await
            .map_err(describe)?
            .map(|holder| {
                format!(
                    "the state is locked by {holder}; wait for that run with -lock-timeout, or \
                     release the lock with `force-unlock`"
                )
            });
        Ok((connection.read().await.map_err(describe)?, lock))
    }
}

/// Returns the bytes of a state that has objects, and `None` if there certainly are none.
///
/// # Errors
///
/// Returns the description of the lock, because Terraform may be about to change the state.
pub fn objects_of(found: StateAndLock) -> Result<Option<Vec<u8>>, String> {
    let state = unless_locked(found)?;
    Ok(state
        .filter(|state| state.has_objects)
        .map(|state| state.bytes))
}

fn print_wait_note() {
    let _ = writeln!(io::stderr(), "{LOCK_WAIT_NOTE}");
}

fn unless_locked((state, lock): StateAndLock) -> Result<Option<State>, String> {
    lock.map_or(Ok(state), Err)
}

fn read_file(path: &Path) -> Result<StateAndLock, String> {
    let read = |path: &Path| match fs::read(path) {
        Ok(bytes) => Ok(Some(bytes)),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(error) => Err(format!("{}: {error}", path.display())),
    };
    let name = path.file_name().unwrap_or_default().display();
    let lock = path.with_file_name(format!(".{name}.lock.info"));
    let lock = read(&lock)?.map(|info| {
        let (holder, lock) = (LockHolder::parse(&info), lock.display());
        format!(
            "the state is locked by {holder}; wait for that run, or delete {lock} if it has ended"
        )
    });
    let bytes = read(path)?.filter(|bytes| !bytes.is_empty());
    let state = bytes.map(State::parse).transpose();
    let state = state.map_err(|error| format!("{}: {error}", path.display()))?;
    Ok((state, lock))
}
