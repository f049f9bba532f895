//! Keeps `stack abandon` from discarding the only copy of a state or of generated secrets.
//!
//! An export is a read, which the cluster does not record. `stack export --show-secrets` therefore
//! leaves an empty file on its own host as a receipt.

use std::fs::{self, DirBuilder};
use std::os::unix::fs::DirBuilderExt as _;
use std::path::PathBuf;

use anneal_client::{Client, Error, Read, StackName, v1};
use anneal_provider_core::default_host_dir;
use serde_json::Value;

use crate::output::text;

/// Records that the user has the state and the secrets of `stack` at its current revision. Without
/// the receipt, `stack abandon` is only more cautious, so a failure is ignored.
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

/// Returns whether this host has exported `stack` at its current revision.
pub(super) async fn has_receipt(client: &Client, stack: &v1::Stack) -> bool {
    receipt(client, stack).await.is_some_and(|it| it.exists())
}

/// Returns which secrets abandoning `stack` may lose, unless this host has exported them.
pub(super) async fn lost_secrets(
    client: &Client,
    name: &StackName,
    stack: &v1::Stack,
) -> Option<String> {
    if !stack.language.is_empty() || has_receipt(client, stack).await {
        return None;
    }
    describe_loss(name, client.export_stack(name, Read::default()).await)
}

/// An `export` that has failed does not show that the stack has no secrets.
fn describe_loss(name: &StackName, export: Result<Vec<u8>, Error>) -> Option<String> {
    let export = match export {
        Ok(export) => serde_json::from_slice::<Value>(&export).map_err(|error| error.to_string()),
        // The request to abandon the stack reports a missing stack.
        Err(Error::NotFound(_)) => return None,
        Err(error) => Err(error.to_string()),
    };
    let export = match export {
        Ok(export) => export,
        Err(reason) => {
            return Some(format!(
                "cannot tell whether abandoning stack {name} discards generated secrets: {}",
                text::printable(&reason)
            ));
        }
    };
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unreadable_export_does_not_prove_that_nothing_is_lost() {
        let name = StackName::within("default", "shop");
        let loss = |export: &str| describe_loss(&name, Ok(export.as_bytes().to_vec()));
        assert!(loss(r#"{"resources": {"#).is_some_and(|it| it.contains("cannot tell")));
        assert_eq!(loss(r#"{"resources": {"page": {}}}"#), None);
    }
}
