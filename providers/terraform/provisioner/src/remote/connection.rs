//! Interprets a `connection` block, and connects with retries.

use std::sync::Arc;
use std::time::Duration;

use anneal_provider_core::Sandbox;
use russh::keys::{PublicKey, decode_secret_key};
use serde::Deserialize;
use tokio::time::{sleep, timeout};

use super::session::{Endpoint, Session};

const DEFAULT_TIMEOUT: Duration = Duration::from_secs(5 * 60);
/// Timeout for a single SSH connection attempt. Without this limit, an attempt that hangs on a
/// dropped packet could use up the `connection` block's whole timeout.
const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(30);
/// The delay between attempts doubles from the first value to the second.
const RETRY_DELAYS: (Duration, Duration) = (Duration::from_millis(500), Duration::from_secs(10));

/// The merged `connection` blocks of a resource and its provisioner. An empty string means that the
/// argument is not set.
#[derive(Default, Deserialize)]
#[serde(default)]
pub(super) struct Connection {
    r#type: String,
    target_platform: String,
    host: String,
    port: String,
    user: String,
    password: String,
    private_key: String,
    host_key: String,
    timeout: String,
    pub(super) script_path: String,
    agent: Option<bool>,
    bastion_host: String,
    bastion_port: String,
    bastion_user: String,
    bastion_password: String,
    bastion_private_key: String,
    bastion_host_key: String,
}

/// Returns `value`, or `default` if the argument is unset.
pub(super) fn or<'a>(value: &'a str, default: &'a str) -> &'a str {
    if value.is_empty() { default } else { value }
}

impl Connection {
    /// Retries every error until the timeout, because a new machine may accept connections before
    /// its users and keys are installed.
    pub(super) async fn open(&self) -> Result<Session, String> {
        if or(&self.r#type, "ssh") != "ssh" || or(&self.target_platform, "unix") != "unix" {
            return Err("only SSH connections to Unix hosts are supported".to_owned());
        }
        let target = self.endpoint(false)?;
        let has_bastion = !self.bastion_host.is_empty();
        let bastion = has_bastion.then(|| self.endpoint(true)).transpose()?;
        let limit = match self.timeout.as_str() {
            "" => DEFAULT_TIMEOUT,
            text => humantime::parse_duration(text)
                .map_err(|_| "`timeout` must be a duration, such as \"30s\" or \"5m\"")?,
        };
        let mut last_error = "no response".to_owned();
        let attempts = async {
            let mut delay = RETRY_DELAYS.0;
            loop {
                match timeout(ATTEMPT_TIMEOUT, Session::open(&target, bastion.as_ref())).await {
                    Ok(Ok(session)) => return session,
                    Ok(Err(error)) => last_error = error,
                    Err(_) => {}
                }
                sleep(delay).await;
                delay = RETRY_DELAYS.1.min(delay * 2);
            }
        };
        let session = timeout(limit, attempts).await;
        let limit = humantime::format_duration(limit);
        session.map_err(|_| format!("cannot connect to {target} within {limit}: {last_error}"))
    }

    /// Returns the SSH settings of the target host, or of the bastion (jump host) if `is_bastion`
    /// is set. The bastion's port and credentials default to those of the target. Its host key does
    /// not.
    fn endpoint(&self, is_bastion: bool) -> Result<Endpoint, String> {
        let prefix = if is_bastion { "bastion_" } else { "" };
        let pick = |bastion: &str, target: &str| {
            if is_bastion {
                or(bastion, target).to_owned()
            } else {
                target.to_owned()
            }
        };
        let host = pick(&self.bastion_host, &self.host);
        if host.is_empty() {
            return Err("the `host` of the connection is empty".to_owned());
        }
        let port = or(&pick(&self.bastion_port, &self.port), "22").parse();
        let private_key = pick(&self.bastion_private_key, &self.private_key);
        let private_key = (!private_key.is_empty()).then(|| decode_secret_key(&private_key, None));
        let host_key = if is_bastion {
            self.bastion_host_key.trim()
        } else {
            self.host_key.trim()
        };
        let host_key = (!host_key.is_empty()).then(|| PublicKey::from_openssh(host_key));
        Ok(Endpoint {
            host: host.trim_matches(['[', ']']).to_owned(),
            port: port.map_err(|_| format!("`{prefix}port` is not a port number"))?,
            user: or(&pick(&self.bastion_user, &self.user), "root").to_owned(),
            password: pick(&self.bastion_password, &self.password),
            private_key: (private_key.transpose().map(|key| key.map(Arc::new)))
                .map_err(|_| format!("`{prefix}private_key` is not an unencrypted private key"))?,
            host_key: (host_key.transpose())
                .map_err(|_| format!("`{prefix}host_key` is not an OpenSSH public key"))?,
            // The SSH agent holds the keys of the user that runs Anneal. Deny those keys to a
            // namespace that is isolated from that user's environment.
            use_agent: self.agent.unwrap_or(true) && Sandbox::current().inherits_environment(),
        })
    }
}
