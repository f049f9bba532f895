//! Builds the request for a selected target, and computes and saves its plan.
//!
//! This module changes no stack, and must not depend on applying.

mod deletion_inputs;
pub mod directory;
pub(crate) mod edited_deletes;
pub mod file;
mod local_state;
pub(crate) mod open;
pub(crate) mod protection;
pub mod request;
pub mod review;
pub mod run;
pub(crate) mod stored;
pub(crate) mod unnamed;

use std::fmt;
use std::path::Path;

use anneal_report::exit::{Failure, Outcome};
use anneal_tf_workdir::origin::LOCAL_STATE;

use crate::client_error::failure;
use crate::session::Session;

/// A Terraform state, local state or recorded stack whose objects a new stack would create again.
#[derive(Clone, Debug)]
pub(crate) struct UnusedState {
    pub(crate) description: String,
    /// Whether the objects are in local state, which `--import-state` cannot read.
    pub(crate) is_local: bool,
}

impl UnusedState {
    pub(crate) fn local() -> Self {
        Self {
            description: LOCAL_STATE.to_owned(),
            is_local: true,
        }
    }

    pub(crate) fn other(description: String) -> Self {
        Self {
            description,
            is_local: false,
        }
    }
}

impl fmt::Display for UnusedState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.description)
    }
}

pub async fn cluster_id(session: &dyn Session) -> Outcome<String> {
    session.cluster().cluster_id().await.map_err(failure)
}

/// Fails unless the session is connected to the cluster that computed the saved plan at `path`.
pub(crate) async fn check_cluster(
    session: &dyn Session,
    expected_id: &str,
    path: &Path,
) -> Outcome {
    if cluster_id(session).await? == expected_id {
        return Ok(());
    }
    Err(Failure::with_hint(
        format!("{} is a plan for another cluster", path.display()),
        "nothing was changed; pass the same --endpoints as for `anneal plan`, or, with local \
         state, run this command in the directory where you created the plan",
    ))
}
