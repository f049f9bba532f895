//! Configures a server's agent (`os-collect-config`) to poll the cluster for software deployments.
//!
//! The agent authenticates with a token, which is sent only to the server, in the user data. The
//! cluster verifies the token against a digest. That digest is stored in the server's metadata, so
//! Anneal can read it back if the result of the create is lost.
//!
//! This module knows nothing about the deployments themselves.

use anneal_provider_core::mime::Part;
use anneal_provider_core::value::as_text;
use anneal_provider_core::{CallContext, Failure, Values, agent, signal_token, token_digest};
use serde_json::{Value, json};

use crate::cloud::exchange::url_encode;

/// Key for the digest of the deployment agent's token. Used in both the server's metadata and the
/// resource's attributes.
pub(super) const DIGEST: &str = agent::TOKEN_DIGEST;

/// Paths inside a server from which `os-collect-config` may read its initial configuration,
/// depending on the image. Heat writes both files.
const CONFIG_FILES: [&str; 2] = [
    "/var/lib/heat-cfntools/cfn-init-data",
    "/var/lib/cloud/data/cfn-init-data",
];

/// The settings for a new server's deployment agent (`os-collect-config`). `part` goes into the
/// server's user data and includes the agent's token. `digest` is a digest of that token.
pub(super) struct AgentConfig {
    pub(super) digest: String,
    pub(super) part: AgentPart,
}

impl AgentConfig {
    /// Creates an agent configuration if the server uses `SOFTWARE_CONFIG` and the cluster has a
    /// signal URL.
    pub(super) fn for_server(ctx: &CallContext, properties: &Values) -> Option<Self> {
        let format = properties.get("user_data_format").and_then(as_text);
        if format.as_deref() != Some("SOFTWARE_CONFIG") || ctx.signal_url.is_empty() {
            return None;
        }
        let token = signal_token(ctx);
        Some(Self {
            digest: token_digest(&token),
            part: AgentPart::new(&ctx.signal_url, &token),
        })
    }
}

/// The initial JSON configuration of the `os-collect-config` agent, delivered to a server as part
/// of its user data.
#[derive(Clone)]
pub(super) struct AgentPart(Value);

impl AgentPart {
    pub(super) fn new(signal_url: &str, token: &str) -> Self {
        let config = agent::config(signal_url, token, &["heat_local", "ec2"]);
        Self(json!({ "os-collect-config": config }))
    }

    /// Returns a cloud-init boot script that writes the configuration files.
    pub(super) fn to_boot_script(&self) -> Part {
        let (config, files) = (&self.0, CONFIG_FILES.join(" "));
        Part::Text {
            subtype: "cloud-boothook".to_owned(),
            filename: Some("anneal-agent".to_owned()),
            text: format!(
                "#!/bin/sh\n\
                 umask 077\n\
                 for file in {files}; do\n\
                 mkdir -p \"${{file%/*}}\"\n\
                 cat > \"$file\" <<'END'\n\
                 {config}\n\
                 END\n\
                 done\n"
            ),
        }
    }

    /// Appends the configuration files to `storage.files` of an Ignition document.
    pub(super) fn add_to_ignition(&self, document: &mut Values) -> Result<(), Failure> {
        let invalid = |expected| Failure::refused(format!("`user_data`: Ignition's {expected}"));
        let storage = document.entry("storage").or_insert_with(|| json!({}));
        let storage = storage.as_object_mut();
        let storage = storage.ok_or_else(|| invalid("`storage` must be a map"))?;
        let files = storage.entry("files").or_insert_with(|| json!([]));
        let files = files.as_array_mut();
        let files = files.ok_or_else(|| invalid("`storage.files` must be a list"))?;
        let source = format!("data:,{}", url_encode(&self.0.to_string()));
        // Always include `filesystem`, so that the entries work with both Ignition versions.
        // Version 2 requires the key, and version 3 ignores it.
        files.extend(CONFIG_FILES.map(|path| {
            json!({
                "filesystem": "root",
                "path": path,
                "user": {"name": "root"},
                "group": {"name": "root"},
                "mode": 0o640,
                "contents": {"source": source, "verification": {}},
            })
        }));
        Ok(())
    }
}

/// Returns a server's metadata without the entry in which Anneal stores the digest of the
/// deployment agent's token.
pub(super) fn strip_digest(mut metadata: Value) -> Value {
    if let Some(metadata) = metadata.as_object_mut() {
        metadata.remove(DIGEST);
    }
    metadata
}
