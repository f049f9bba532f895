//! Keeps `stack abandon` from discarding the only copy of the secrets that a template has generated.
//!
//! An export is a read, which the cluster does not record. `stack export --show-secrets` therefore
//! leaves an empty file on its own host as a receipt.

use std::fs::{self, DirBuilder};
use std::os::unix::fs::DirBuilderExt as _;
use std::path::PathBuf;

use anneal_client::{Client, Read, StackName, v1};
use anneal_provider_core::default_host_dir;
use serde_json::Value;

use crate::output::text;

/// Records that the user has the secrets of `stack` at its current revision. Without the receipt,
/// `stack abandon` only asks for `--yes`, so a failure is ignored.
pub(super) async fn record_export(client: &Client, stack: &v1::Stack) {
    if let Some(path) = receipt(client, stack).await
        && let Some(directory) = path.parent()
    {
        // This may create the host's directory, in which an engine later keeps secrets.
        let created = (DirBuilder::new().recursive(true).mode(0o700)).create(directory);
        let _ = created.and_then(|()| fs::write(&path, ""));
    }
}

/// Returns whether the Terraform state of a template's complete `export` has all of its secrets. Such
/// a state has only the resources of provider plugins.
pub(super) fn fit_in_state_file(export: &[u8]) -> bool {
    let export: Value = serde_json::from_slice(export).unwrap_or_default();
    let fits = |resource: &Value| {
        let data = resource["resource_data"].as_object();
        data.is_none_or(|data| data.is_empty()) || resource["terraform"]["provider"].is_string()
    };
    let resources = export["resources"].as_object();
    resources.is_some_and(|resources| resources.values().all(fits))
}

/// Returns what abandoning `stack` would lose, unless this host has exported its secrets. The request
/// to abandon the stack reports a missing stack or an unreachable cluster.
pub(super) async fn loss(client: &Client, name: &StackName, stack: &v1::Stack) -> Option<String> {
    let has_receipt = receipt(client, stack).await.is_some_and(|it| it.exists());
    if !stack.language.is_empty() || has_receipt {
        return None;
    }
    let export = client.export_stack(name, Read::default()).await.ok()?;
    let export: Value = serde_json::from_slice(&export).ok()?;
    let resources = export["resources"].as_object()?.iter();
    let mut holders = resources.filter(|(_, resource)| resource["omits_secrets"] == true);
    let first = text::printable(holders.next()?.0);
    let others = match holders.count() {
        0 => String::new(),
        count => format!(" and {count} more"),
    };
    Some(format!(
        "abandoning stack {name} discards the generated secrets of {first}{others}, which were not \
         exported on this host"
    ))
}

async fn receipt(client: &Client, stack: &v1::Stack) -> Option<PathBuf> {
    let cluster = client.cluster_id().await.ok()?;
    let key = format!("{cluster} {} {}", stack.id, stack.revision);
    let name = blake3::hash(key.as_bytes()).to_hex();
    Some(default_host_dir().join("exports").join(name.as_str()))
}
