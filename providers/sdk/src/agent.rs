//! The conventions that connect software deployments with the agent (`os-collect-config`) on a
//! server: the agent's configuration, and the attributes that the member reads.

use serde_json::{Value, json};

use crate::signal_token::METADATA_PATH;

/// The resource types whose objects can run an agent.
pub const SERVER_TYPES: [&str; 2] = ["OS::Nova::Server", "OS::Heat::DeployedServer"];

/// The server attribute that holds the digest of the agent's token.
pub const TOKEN_DIGEST: &str = "anneal_agent";

/// The server attribute that holds the agent's configuration.
pub const CONFIG: &str = "os_collect_config";

/// The deployment attribute that maps each server id to the config that its agent should run.
pub const DEPLOYMENTS: &str = "deployments";

/// Name of the attribute that marks a software deployment as needing to run before its server is
/// suspended. Other deployments lack the attribute.
pub const RUNS_ON_SUSPEND: &str = "deploy_on_suspend";

/// Returns an `os-collect-config` configuration that polls the cluster at `signal_url`,
/// authenticating with `token`. `first_collectors` names other metadata sources, which the agent
/// queries before the cluster.
pub fn config(signal_url: &str, token: &str, first_collectors: &[&str]) -> Value {
    let collectors = [first_collectors, &["request", "local"]].concat();
    json!({
        "collectors": collectors,
        "request": {"metadata_url": format!("{signal_url}{METADATA_PATH}/{token}")},
    })
}
