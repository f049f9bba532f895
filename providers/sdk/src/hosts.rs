//! Interfaces for resource types that come from provider plugins. These types are unknown until a
//! template names the plugin.
//!
//! This module does not depend on any plugin protocol.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::{fmt, io};

use async_trait::async_trait;
use serde_json::Value;
use tokio::sync::watch;

use crate::call::BootTime;
use crate::provider::Provider;

/// An engine lists this name among its supported resource types to say that it can run any type
/// from a provider plugin (see [`is_hosted`]).
pub const HOSTS: &str = "hosted";

/// Returns `true` if the type comes from a provider plugin. All other type names contain `::`.
pub fn is_hosted(type_name: &str) -> bool {
    !type_name.contains("::")
}

/// A reserved key in the provider configuration of a call for a `.tf` stack. The value selects the
/// plugin process: `provider` names the provider configuration, `stack` identifies the stack across
/// clusters, and `revision` is the stack's current revision.
pub const PLUGIN_SCOPE_KEY: &str = "$scope";

/// A reserved key in the provider configuration of a read. Present if the read is a periodic drift
/// check of a plugin's object without recorded drift, which may rely on an earlier check's plan.
pub const BACKGROUND_READ_KEY: &str = "$background";

/// The reserved path of a difference that reports an error status, which no update repairs.
#[doc(hidden)]
pub const ERROR_STATUS: &str = "$status";

/// Separates a plugin's object id from the instance id in a physical id. The instance id is
/// appended because plugins may give several objects the same id.
const ID_SEPARATOR: &str = "@anneal:";

/// Builds the physical id of a plugin-managed object. `id` is empty if the plugin did not assign an
/// id.
pub fn hosted_id(id: &str, instance_id: &str) -> String {
    format!("{id}{ID_SEPARATOR}{instance_id}")
}

/// Returns the physical id in the form shown to users.
pub fn shown_id(physical_id: &str) -> &str {
    match physical_id.split_once(ID_SEPARATOR) {
        Some(("", instance_id)) => instance_id,
        Some((id, _)) => id,
        None => physical_id,
    }
}

/// Returns the id that the plugin assigned, which is empty if the plugin assigned none. Returns
/// `None` for a physical id that [`hosted_id`] did not build, such as an id from a user or a
/// template.
pub fn own_id(physical_id: &str) -> Option<&str> {
    physical_id.split_once(ID_SEPARATOR).map(|(id, _)| id)
}

/// A provider plugin to download from other cluster members.
#[derive(Clone, Copy, Debug)]
pub struct PluginDownload<'a> {
    /// The plugin version, as returned by [`Hosts::choose`]. Further fields may select another file
    /// of the plugin's package than the executable. A member passes the value to [`Hosts::file`].
    pub chosen: &'a Value,
    /// The expected SHA-256 digest, in lowercase hex.
    pub sha256: &'a str,
    /// The maximum size of the plugin, in bytes.
    pub bytes_max: u64,
}

/// The result of downloading a plugin from other cluster members.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DownloadOutcome {
    /// The plugin was downloaded completely.
    Whole,
    /// The plugin was not downloaded, because no other cluster member has a copy.
    ByNobody,
}

/// The other cluster members, which may have provider plugins that this host lacks.
#[async_trait]
pub trait PluginPeers: Send + Sync {
    /// Returns `true` if the cluster has other members.
    fn are_there(&self) -> bool;

    /// Returns each member's newest plugin from `source` that matches `versions` and this host's
    /// platform, in the format of [`Hosts::here`].
    async fn offered(&self, source: &str, versions: &str) -> Vec<Value>;

    /// Downloads a plugin, appending to the file `into` so that a partial download can resume from
    /// another member. A download with the wrong digest is discarded, and the next member is tried.
    ///
    /// # Errors
    ///
    /// Returns an error if some members have the plugin but none delivered a complete copy.
    async fn lend(
        &self,
        wanted: PluginDownload<'_>,
        into: &Path,
    ) -> Result<DownloadOutcome, String>;
}

impl fmt::Debug for dyn PluginPeers {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("PluginPeers")
    }
}

/// Installs and runs provider plugins.
#[async_trait]
pub trait Hosts: Send + Sync {
    /// Selects a plugin version for a template. Keeps the previous selection, `before`, if it still
    /// satisfies `versions`, and otherwise picks the newest matching version. The caller stores the
    /// result in the provider configuration of each resource that uses the plugin.
    ///
    /// # Errors
    ///
    /// Returns an error with a user-facing message if no version can be selected.
    async fn choose(
        &self,
        source: &str,
        versions: &str,
        before: Option<&Value>,
    ) -> Result<Value, String>;

    /// Returns the names of all types that the selected plugin provides.
    ///
    /// # Errors
    ///
    /// Returns an error if the plugin cannot be queried.
    async fn names(&self, chosen: &Value) -> Result<Vec<String>, String>;

    /// Returns a provider that supplies schemas and validation for the given types of the selected
    /// plugin. The provider does not run actions.
    ///
    /// # Errors
    ///
    /// Returns an error if the plugin cannot be queried.
    async fn types(&self, chosen: &Value, names: &[&str]) -> Result<Arc<dyn Provider>, String>;

    /// Sets the handle through which this host downloads missing plugins from other cluster
    /// members.
    fn borrow_from(&self, lenders: Arc<dyn PluginPeers>);

    /// Returns the newest local plugin from `source` that matches `versions`, in the format of
    /// [`choose`](Self::choose). Further fields may list the files of the plugin's package.
    ///
    /// # Errors
    ///
    /// Returns an error if the local plugins cannot be searched.
    async fn here(&self, source: &str, versions: &str) -> Result<Option<Value>, String>;

    /// Returns the path of the file that [`PluginDownload::chosen`] selects, if this host has it.
    ///
    /// # Errors
    ///
    /// Returns an error if the local plugins cannot be searched.
    async fn file(&self, chosen: &Value) -> Result<Option<PathBuf>, String>;

    /// Deletes the records that this host keeps of finished plugin calls. A record is kept if
    /// `is_needed` returns `true` for its call's
    /// [`idempotency_key`](crate::CallContext::idempotency_key). Blocks on disk I/O.
    ///
    /// # Errors
    ///
    /// Returns an error if the records cannot be listed.
    fn forget_calls(&self, host_dir: &Path, is_needed: &dyn Fn(&str) -> bool) -> io::Result<()>;

    /// Asks the plugins to stop the changes of the engine that holds `lease`, and to return what
    /// they have done so far. That engine starts no further changes.
    #[doc(hidden)]
    fn stop_calls(&self, _lease: &watch::Receiver<BootTime>) {}

    /// Waits until no plugin runs a change of the engine that holds `lease`. That includes the
    /// changes for which the engine has stopped waiting.
    #[doc(hidden)]
    async fn calls_ended(&self, _lease: &watch::Receiver<BootTime>) {}

    /// Returns the provider that handles calls for all plugin types, by dispatching to the plugin
    /// named in the call's configuration. The provider has a single schema, which describes the
    /// behaviour common to all plugin types.
    fn provider(&self) -> Arc<dyn Provider>;
}
