//! Configures a server's agent (`os-collect-config`) to poll the cluster for software deployments.
//!
//! The agent's token is sent only to the server, in the user data. The server's metadata holds a
//! digest of the token, so the cluster recognizes the token even if the server was recovered by a
//! probe. This module knows nothing about the deployments themselves.

use anneal_provider::mime::Part;
use anneal_provider::value::as_text;
use anneal_provider::{CallContext, METADATA_PATH, Values, signal_token, token_digest};
use serde_json::{Value, json};

/// Name of the metadata key and of the attribute that hold the token's digest.
pub(super) const DIGEST: &str = "anneal_agent";

/// The digest of an agent's token, and the user data part that configures the agent.
pub(super) struct AgentConfig {
    pub(super) digest: String,
    pub(super) part: Part,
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
        let url = format!("{}{METADATA_PATH}/{token}", ctx.signal_url);
        Some(Self {
            digest: token_digest(&token),
            part: Part::Text {
                subtype: "cloud-boothook".to_owned(),
                filename: Some("anneal-agent".to_owned()),
                text: script(&url),
            },
        })
    }
}

/// Returns a boot script that writes the metadata URL to the agent's first configuration file.
fn script(url: &str) -> String {
    let config = json!({
        "os-collect-config": {
            "collectors": ["heat_local", "ec2", "request", "local"],
            "request": {"metadata_url": url},
        },
    });
    format!(
        "#!/bin/sh\n\
         umask 077\n\
         mkdir -p /var/lib/heat-cfntools\n\
         cat > /var/lib/heat-cfntools/cfn-init-data <<'END'\n\
         {config}\n\
         END\n"
    )
}

/// Removes the token digest from a server's metadata.
pub(super) fn strip_digest(mut metadata: Value) -> Value {
    if let Some(metadata) = metadata.as_object_mut() {
        metadata.remove(DIGEST);
    }
    metadata
}
