//! Selects and installs provider plugins, and supplies their schemas to the planner.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use anneal_provider_core::{BootTime, Companion, Hosts, PluginPeers, Provider, default_host_dir};
use async_trait::async_trait;
use serde_json::Value as Json;
use tokio::sync::watch;

use super::offline::PluginTypes;
use super::router::Router;
use super::{PluginProvider, base_schema, describe_type};
use crate::builtin::{self, BuiltinProvider};
use crate::install::{
    Address, Constraint, ProviderSources, SelectedProvider, choose, offer, requested_file,
};
use crate::provision::{self, Provisioners};
use crate::reserved::BUILTIN_PROGRAM;
use crate::session::Sessions;
use crate::supervisor;

/// Installs and runs Terraform provider plugins.
#[derive(Clone)]
pub struct TerraformProviders {
    hosted: Arc<PluginProvider>,
    provisioners: Option<Arc<dyn Provisioners>>,
}

impl TerraformProviders {
    /// Creates the plugin host. Supervisors are started from `companion`, an executable that calls
    /// [`companion_main`](crate::companion_main).
    pub fn new(companion: &Companion) -> Self {
        Self::with_warning_handler(companion, |warning| tracing::warn!("{warning}"))
    }

    /// Like [`Self::new`], but passes a non-fatal problem in Terraform's CLI configuration to `warn`
    /// instead of logging the problem.
    pub fn with_warning_handler(companion: &Companion, warn: fn(&str)) -> Self {
        Self::with_sessions(Sessions::new(companion.clone(), false, warn))
    }

    /// Like [`Self::with_warning_handler`], but for a single command. Its plugins read the current
    /// credentials, serve no other process, and end once this process and their calls have ended.
    /// Its actions use the recent reads of the plans in this process.
    pub fn for_command(companion: &Companion, warn: fn(&str)) -> Self {
        crate::planned_reads::enable();
        Self::with_sessions(Sessions::new(companion.clone(), true, warn))
    }

    fn with_sessions(sessions: Sessions) -> Self {
        Self {
            hosted: Arc::new(PluginProvider {
                sessions,
                schemas: vec![base_schema()],
            }),
            provisioners: None,
        }
    }

    /// Sets the runner of provisioners. Without a runner, resources that have provisioners fail.
    #[must_use]
    pub fn with_provisioners(mut self, provisioners: Arc<dyn Provisioners>) -> Self {
        self.provisioners = Some(provisioners);
        self
    }
}

#[async_trait]
impl Hosts for TerraformProviders {
    async fn choose(
        &self,
        source: &str,
        versions: &str,
        before: Option<&Json>,
    ) -> Result<Json, String> {
        let address: Address = source.parse().map_err(|error| format!("{error}"))?;
        let constraint: Constraint = versions.parse().map_err(|error| format!("{error}"))?;
        let before: Option<SelectedProvider> =
            before.and_then(|before| serde_json::from_value(before.clone()).ok());
        let places = self.places()?;
        let chosen = choose(&places, &address, &constraint, before.as_ref()).await;
        let chosen = chosen.map_err(|error| error.to_string())?;
        serde_json::to_value(chosen).map_err(|error| error.to_string())
    }

    async fn names(&self, program: &Json) -> Result<Vec<String>, String> {
        if program == BUILTIN_PROGRAM {
            return Ok(builtin::NAMES.map(str::to_owned).into());
        }
        let program = self.hosted.program(program).await;
        Ok(program.map_err(|failure| failure.message)?.names())
    }

    async fn types(&self, program: &Json, names: &[&str]) -> Result<Arc<dyn Provider>, String> {
        if program == BUILTIN_PROGRAM {
            let describe = |name: &&str| builtin::schema(name).map(|it| describe_type(name, &it));
            let schemas: Result<_, _> = names.iter().map(describe).collect();
            let schemas = schemas.map_err(|failure| failure.message)?;
            return Ok(Arc::new(BuiltinProvider { schemas }));
        }
        let program = self.hosted.program(program).await;
        let program = program.map_err(|failure| failure.message)?;
        let types = PluginTypes::load(Arc::clone(&self.hosted), program, names).await;
        Ok(Arc::new(types.map_err(|failure| failure.message)?))
    }

    fn borrow_from(&self, lenders: Arc<dyn PluginPeers>) {
        self.hosted.sessions.borrow_from(lenders);
    }

    async fn here(&self, source: &str, versions: &str) -> Result<Option<Json>, String> {
        let source: Address = source.parse().map_err(|error| format!("{error}"))?;
        let versions: Constraint = versions.parse().map_err(|error| format!("{error}"))?;
        let here = offer(&self.places()?, &source, &versions).await;
        let program = here
            .map_err(|error| error.to_string())?
            .map(serde_json::to_value);
        program.transpose().map_err(|error| error.to_string())
    }

    async fn file(&self, program: &Json) -> Result<Option<PathBuf>, String> {
        if program == BUILTIN_PROGRAM {
            return Ok(None);
        }
        let request = serde_json::from_value(program.clone()).map_err(|error| error.to_string())?;
        let file = requested_file(&self.places()?, &request).await;
        file.map_err(|error| error.to_string())
    }

    fn forget_calls(&self, host_dir: &Path, is_needed: &dyn Fn(&str) -> bool) -> io::Result<()> {
        provision::remove_unneeded(host_dir, is_needed)?;
        supervisor::remove_unneeded(host_dir, is_needed)
    }

    fn stop_calls(&self, lease: &watch::Receiver<BootTime>) {
        self.hosted.sessions.running.stop(lease);
    }

    async fn calls_ended(&self, lease: &watch::Receiver<BootTime>) {
        self.hosted.sessions.running.ended(lease).await;
    }

    fn provider(&self) -> Arc<dyn Provider> {
        Arc::new(Router {
            plugins: Arc::clone(&self.hosted),
            builtin: BuiltinProvider::default(),
            provisioners: self.provisioners.clone(),
        })
    }
}

impl TerraformProviders {
    fn places(&self) -> Result<ProviderSources, String> {
        let places = self.hosted.sessions.places(&default_host_dir());
        places.map_err(|error| error.to_string())
    }
}
