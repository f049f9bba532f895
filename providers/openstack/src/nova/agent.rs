//! How the agent on a server (os-collect-config) learns where the cluster says what there is to do there. Its token goes to the server
//! alone, with the user data; the server's metadata keep a digest, by which the cluster knows it however the server was found again.
//! Knows nothing of what there is to do.

use anneal_provider::mime::Part;
use anneal_provider::value::as_text;
use anneal_provider::{CallContext, METADATA_PATH, Values, signal_token, token_digest};
use serde_json::{Value, json};

/// The key of the digest in metadata, and the attribute that tells it.
pub(super) const DIGEST: &str = "anneal_agent";

/// What an agent is given.
pub(super) struct Agent {
    pub(super) digest: String,
    pub(super) part: Part,
}

impl Agent {
    /// A new one, if the server is declared to have any.
    pub(super) fn of(ctx: &CallContext, properties: &Values) -> Option<Self> {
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

/// Writes where the agent is to ask into the file that it reads first.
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

/// Metadata as they were declared.
pub(super) fn without(mut metadata: Value) -> Value {
    if let Some(metadata) = metadata.as_object_mut() {
        metadata.remove(DIGEST);
    }
    metadata
}
