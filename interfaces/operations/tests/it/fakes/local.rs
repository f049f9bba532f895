//! The states outside a cluster: local state, and Terraform's backend.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use anneal_client::{ConfigurationPlan, ConfigurationRequest, StackName};
use anneal_operations::backend::Backend;
use anneal_operations::client_error::failure;
use anneal_operations::cluster::Cluster as _;
use anneal_operations::local_state::{Inputs, LocalState};
use anneal_operations::session::Session;
use anneal_report::exit::{Failure, Outcome};
use anneal_tf_workdir::backend::{StateAndLock, StateLocation};
use async_trait::async_trait;

use super::cluster::FakeCluster;
use super::session;

/// The only local state that a command can select.
#[derive(Default)]
pub(crate) struct FakeLocalState {
    pub(crate) member: Arc<FakeCluster>,
    pub(super) exists: AtomicBool,
}

#[async_trait]
impl LocalState for FakeLocalState {
    fn exists(&self) -> bool {
        self.exists.load(Ordering::Relaxed)
    }

    fn can_open(&self) -> bool {
        self.exists()
    }

    fn exists_in(&self, _: &Path) -> bool {
        self.exists()
    }

    fn is_served(&self, _: &Path) -> bool {
        false
    }

    async fn open(&self) -> Outcome<Box<dyn Session>> {
        if !self.exists() {
            return Err(Failure::new("the test has no local state"));
        }
        Ok(session::open(&self.member, true))
    }

    fn refuse_copy(&self) -> Outcome {
        Ok(())
    }

    fn other_directory(&self) -> Option<PathBuf> {
        None
    }

    fn belongs_to_program(&self) -> bool {
        false
    }

    fn is_decided(&self) -> bool {
        true
    }

    fn enter(&self, _: &Path) -> Outcome {
        Ok(())
    }

    fn select_directory(&self, _: PathBuf) {}

    async fn find_flow(&self, _: &str) -> Outcome {
        Ok(())
    }

    fn follow_template(&self, _: &mut PathBuf, _: &StackName, _: Inputs, _: bool) -> Outcome {
        Ok(())
    }

    fn record_template(&self, _: &Path, _: &StackName, _: Inputs) {}

    fn forget_template(&self, _: &StackName) {}

    async fn plan_without_stack(&self, sent: &ConfigurationRequest) -> Outcome<ConfigurationPlan> {
        let planned = self.member.plan_configuration(sent, None).await;
        planned.map_err(failure)
    }
}

/// Answers every read with the same state, or with the reason why that state cannot be read.
pub(crate) struct FakeBackend(pub(crate) Result<StateAndLock, String>);

#[async_trait]
impl Backend for FakeBackend {
    async fn read(&self, _: &StateLocation, _: &(dyn Fn() + Sync)) -> Result<StateAndLock, String> {
        self.0.clone()
    }
}
