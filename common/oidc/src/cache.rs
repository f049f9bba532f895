//! Stores the logins of the CLI in a private directory, with a JSON file for each cluster.

use std::{
    collections::BTreeSet,
    fs::{self, DirBuilder, File, Permissions},
    io,
    os::unix::fs::{DirBuilderExt as _, PermissionsExt as _},
    path::PathBuf,
};

use anneal_atomic_file::Durability;
use serde::{Deserialize, Serialize};

use crate::{
    crypto::sha256,
    error::Error,
    login::{LoginClient, Registration, no_refresh_token},
    token::Tokens,
};

const DIRECTORY_MODE: u32 = 0o700;

/// The cluster to which a saved login belongs, identified by its endpoints and CA certificate. The
/// login's token is sent only to those servers.
///
/// The cluster id is deliberately not used. Any server could claim that id and obtain the token.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Cluster {
    endpoints: BTreeSet<String>,
    /// Digest of the CA file with which the client verifies the members. `None` without TLS.
    ca: Option<String>,
}

impl Cluster {
    pub fn new(endpoints: Vec<String>, ca_pem: Option<&[u8]>) -> Self {
        Self {
            endpoints: endpoints.into_iter().collect(),
            ca: ca_pem.map(sha256),
        }
    }

    fn covers(&self, other: &Self) -> bool {
        self.ca == other.ca && self.endpoints.is_superset(&other.endpoints)
    }
}

#[derive(Serialize, Deserialize)]
pub struct SavedLogin {
    pub cluster: Cluster,
    pub issuer: Registration,
    pub tokens: Tokens,
}

/// Stores OIDC logins in a directory that concurrent processes can share. At most one login is
/// stored per cluster endpoint. Methods fail with [`Error::Setup`] if the directory cannot be
/// written.
#[derive(Clone, Debug)]
pub struct LoginCache {
    directory: PathBuf,
}

impl LoginCache {
    pub fn new(directory: PathBuf) -> Self {
        Self { directory }
    }

    /// Saves `login`. First deletes every saved login that has an endpoint in common with
    /// `login.cluster`.
    pub async fn save(&self, login: &SavedLogin) -> Result<(), Error> {
        let _lock = self.lock().await?;
        self.remove_overlapping(&login.cluster)?;
        self.write(login).map_err(|error| self.failed(&error))
    }

    /// Deletes the saved logins for `cluster`, and returns them. A login matches if any of its
    /// endpoints is also an endpoint of `cluster`.
    pub async fn remove(&self, cluster: &Cluster) -> Result<Vec<SavedLogin>, Error> {
        if !self.directory.exists() {
            return Ok(Vec::new());
        }
        let _lock = self.lock().await?;
        self.remove_overlapping(cluster)
    }

    /// Returns the tokens for `cluster`, after renewing them if necessary, or `None` without a login.
    ///
    /// # Errors
    ///
    /// Returns an error if the ID token has expired and cannot be renewed.
    pub async fn tokens(&self, cluster: &Cluster) -> Result<Option<Tokens>, Error> {
        match self.find(cluster).map(|login| login.tokens) {
            Some(old) if old.needs_renewal() => match self.renew(cluster).await {
                Err(_) if !old.is_expired() => Ok(Some(old)),
                result => result,
            },
            tokens => Ok(tokens),
        }
    }

    async fn renew(&self, cluster: &Cluster) -> Result<Option<Tokens>, Error> {
        // Read the login again under the lock, because another process may have just renewed it.
        // Identity providers invalidate a login if its refresh token is used twice.
        let _lock = self.lock().await?;
        let Some(mut login) = self.find(cluster) else {
            return Ok(None);
        };
        if login.tokens.needs_renewal() {
            login
                .tokens
                .refresh_token
                .as_ref()
                .ok_or_else(no_refresh_token)?;
            let client = LoginClient::discover(&login.issuer).await?;
            login.tokens = client.refresh(&login.tokens).await?;
            self.write(&login).map_err(|error| self.failed(&error))?;
        }
        Ok(Some(login.tokens))
    }

    fn find(&self, cluster: &Cluster) -> Option<SavedLogin> {
        self.logins()
            .into_iter()
            .find(|login| login.cluster.covers(cluster))
    }

    /// Returns all saved logins. Skips unreadable files, and files whose name does not match their
    /// cluster, such as copies. Stray files must not break commands that need no login.
    fn logins(&self) -> Vec<SavedLogin> {
        let entries = fs::read_dir(&self.directory)
            .into_iter()
            .flatten()
            .flatten();
        let logins = entries.filter_map(|entry| {
            let login: SavedLogin = serde_json::from_slice(&fs::read(entry.path()).ok()?).ok()?;
            (entry.path() == self.path(&login.cluster)).then_some(login)
        });
        logins.collect()
    }

    fn remove_overlapping(&self, cluster: &Cluster) -> Result<Vec<SavedLogin>, Error> {
        let mut logins = self.logins();
        logins.retain(|login| !login.cluster.endpoints.is_disjoint(&cluster.endpoints));
        for login in &logins {
            fs::remove_file(self.path(&login.cluster)).map_err(|error| self.failed(&error))?;
        }
        Ok(logins)
    }

    fn path(&self, cluster: &Cluster) -> PathBuf {
        let endpoints: Vec<_> = cluster.endpoints.iter().map(String::as_str).collect();
        self.directory
            .join(format!("login-{}.json", sha256(endpoints.join(","))))
    }

    fn write(&self, login: &SavedLogin) -> io::Result<()> {
        let bytes = serde_json::to_vec(login)?;
        anneal_atomic_file::write(&self.path(&login.cluster), &bytes, Durability::Unsynced)
    }

    /// Creates the directory, and locks the directory until the returned file is dropped.
    async fn lock(&self) -> Result<File, Error> {
        let directory = self.directory.clone();
        let locked = tokio::task::spawn_blocking(move || {
            DirBuilder::new()
                .recursive(true)
                .mode(DIRECTORY_MODE)
                .create(&directory)?;
            fs::set_permissions(&directory, Permissions::from_mode(DIRECTORY_MODE))?;
            let file = File::create(directory.join("lock"))?;
            file.lock().map(|()| file)
        });
        let locked = locked.await.map_err(io::Error::other).flatten();
        locked.map_err(|error| self.failed(&error))
    }

    fn failed(&self, error: &io::Error) -> Error {
        Error::Setup(format!(
            "cannot update the logins in {}: {error}",
            self.directory.display()
        ))
    }
}
