//! Gives operations their sessions, and the local state that this process has selected.

use std::path::{Path, PathBuf};

use anneal_client::{ConfigurationPlan, ConfigurationRequest, StackName};
use anneal_operations::local_state::{Inputs, LocalState};
use anneal_operations::session::{Connector, Purpose, Session};
use async_trait::async_trait;

use crate::context::CliContext;
use crate::embedded::Embedded;
use crate::exit::{Failure, Outcome};
use crate::provider_log::LogFollower;
use crate::{locate, place, stackless};

#[async_trait]
impl Connector for CliContext {
    async fn open(&self, purpose: Purpose) -> Outcome<Box<dyn Session>> {
        Ok(Box::new(CliContext::open(self, purpose).await?))
    }

    async fn open_or_create(&self, purpose: Purpose) -> Outcome<Box<dyn Session>> {
        Ok(Box::new(CliContext::open_or_create(self, purpose).await?))
    }

    async fn has_cluster(&self) -> bool {
        CliContext::has_cluster(self).await
    }
}

#[async_trait]
impl LocalState for CliContext {
    fn exists(&self) -> bool {
        Embedded::exists()
    }

    fn can_open(&self) -> bool {
        cfg!(feature = "server") && Embedded::exists()
    }

    fn exists_in(&self, directory: &Path) -> bool {
        Embedded::exists_in(directory)
    }

    fn is_served(&self, directory: &Path) -> bool {
        Embedded::is_served(directory)
    }

    async fn open(&self) -> Outcome<Box<dyn Session>> {
        Ok(Box::new(self.open_local_state().await?))
    }

    fn refuse_copy(&self) -> Outcome {
        Embedded::refuse_copy()
    }

    fn other_directory(&self) -> Option<PathBuf> {
        place::other_directory()
    }

    fn belongs_to_program(&self) -> bool {
        place::program_directory().is_some()
    }

    fn is_decided(&self) -> bool {
        locate::is_decided(self)
    }

    /// The embedded member runs in this process, and resources may have relative paths.
    fn enter(&self, directory: &Path) -> Outcome {
        std::env::set_current_dir(directory).map_err(|error| {
            let directory = directory.display();
            Failure::new(format!("cannot use the directory {directory}: {error}"))
        })
    }

    fn select_directory(&self, directory: PathBuf) {
        locate::select_directory(self, directory);
    }

    async fn find_flow(&self, name: &str) -> Outcome {
        locate::find_flow(self, Some(name)).await
    }

    fn follow_template(
        &self,
        template: &mut PathBuf,
        stack: &StackName,
        inputs: Inputs,
        may_create: bool,
    ) -> Outcome {
        locate::follow_template(self, template, stack, inputs, may_create)
    }

    fn record_template(&self, template: &Path, stack: &StackName, inputs: Inputs) {
        locate::record_template(self, template, stack, inputs);
    }

    fn forget_template(&self, stack: &StackName) {
        locate::forget_template(stack);
    }

    async fn plan_without_stack(
        &self,
        request: &ConfigurationRequest,
    ) -> Outcome<ConfigurationPlan> {
        let log = LogFollower::start(None, &request.stack()).await;
        let plan = stackless::plan(self, request);
        if let Some(log) = log {
            log.finish().await;
        }
        plan
    }
}
