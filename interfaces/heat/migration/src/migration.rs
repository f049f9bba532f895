//! Defines `Migration`, which moves stacks between Heat and Anneal, and the checks that apply in
//! both directions.

mod to_anneal;
mod to_heat;

use std::path::{Path, PathBuf};

use anneal_client::{Client, Read, StackName, v1};

use crate::backup::{Backup, Backups, Direction, MoveState};
use crate::error::Error;
use crate::heat::{Cloud, Heat};
use crate::plan::{MigrationPlan, Progress};

/// Returns whether `text` has the form of the ids that Keystone generates.
fn is_project_id(text: &str) -> bool {
    text.len() == 32 && text.bytes().all(|digit| digit.is_ascii_hexdigit())
}

/// Moves stacks between a project in Heat and a namespace in Anneal.
pub struct Migration<'a> {
    heat: Heat<'a>,
    client: &'a Client,
    cluster_id: String,
    namespace: String,
    backups: Backups,
    /// Environments to add to each stack that Anneal adopts.
    pub environments: Vec<String>,
    /// Whether to import a stack even if Anneal will then update some of its objects.
    pub accept_changes: bool,
}

impl<'a> Migration<'a> {
    /// Creates a `Migration` that saves its backup files in `directory`. Use a separate directory
    /// for each OpenStack project. The directory stays locked until the `Migration` is dropped.
    ///
    /// # Errors
    ///
    /// Returns an error if the directory is unusable or locked, or the cluster is unavailable.
    pub async fn new(
        cloud: &'a dyn Cloud,
        client: &'a Client,
        namespace: &str,
        directory: &Path,
    ) -> Result<Self, Error> {
        let project = cloud.project();
        if is_project_id(namespace) && namespace != project {
            return Err(Error::refused(
                format!(
                    "namespace {namespace} belongs to another project, whose members would control \
                     the objects of project {project}"
                ),
                format!("pass --namespace {project}, or log in to project {namespace}"),
            ));
        }
        let status = client.cluster_status(false).await?;
        Ok(Self {
            heat: Heat(cloud),
            client,
            cluster_id: status.cluster_id,
            namespace: namespace.to_owned(),
            backups: Backups::open(directory)?,
            environments: Vec::new(),
            accept_changes: false,
        })
    }

    /// Performs a planned move, or finishes an interrupted move.
    ///
    /// # Errors
    ///
    /// Returns an error if the plan has blockers, the stack has changed since the plan, or a step
    /// fails. If [`Self::backup_file`] exists afterwards, a new plan resumes the move.
    pub async fn apply(&self, plan: MigrationPlan) -> Result<(), Error> {
        if !plan.blockers.is_empty() {
            let message = format!(
                "{} cannot be moved: {}",
                plan.name,
                plan.blockers.join("; ")
            );
            return Err(Error::refused(message, ""));
        }
        let Some(mut backup) = plan.backup else {
            return Ok(());
        };
        let (name, is_new) = (&plan.name, plan.progress == Progress::NotStarted);
        match backup.state.direction {
            Direction::ToAnneal => {
                if is_new {
                    self.abandon_in_heat(name, &mut backup).await?;
                }
                self.finish_import(name, &mut backup).await
            }
            Direction::ToHeat | Direction::BackToAnneal => {
                if is_new {
                    self.abandon_in_anneal(name, &mut backup).await?;
                }
                self.finish_export(name, &mut backup).await
            }
        }
    }

    /// Returns the path of the file that holds the stack's export. The file exists only while the
    /// stack's migration is unfinished.
    #[must_use]
    pub fn backup_file(&self, name: &str) -> Option<PathBuf> {
        self.backups.path(name).ok().filter(|path| path.exists())
    }

    fn stack_name(&self, name: &str) -> StackName {
        StackName::within(&self.namespace, name)
    }

    async fn anneal_stack(&self, name: &str) -> Result<Option<v1::Stack>, Error> {
        let stack = self.stack_name(name);
        match self.client.show_stack(&stack, Read::default()).await {
            Ok(stack) => Ok(Some(stack)),
            Err(anneal_client::Error::NotFound(_)) => Ok(None),
            Err(error) => Err(error.into()),
        }
    }

    fn new_state(&self, direction: Direction) -> MoveState {
        MoveState::new(direction, &self.cluster_id, &self.namespace)
    }

    /// Loads the backup file that an interrupted migration of the stack left behind, if any.
    ///
    /// Fails if the interrupted migration used another cluster or namespace, which may already have
    /// adopted the stack. Also fails if its direction does not match `to_anneal`.
    fn unfinished(&self, name: &str, to_anneal: bool) -> Result<Option<Backup>, Error> {
        let Some(backup) = self.backups.load(name)? else {
            return Ok(None);
        };
        let state = &backup.state;
        if (&state.cluster_id, &state.namespace) != (&self.cluster_id, &self.namespace) {
            let message = format!(
                "an earlier move of stack {name} between Heat and Anneal (namespace {} of cluster \
                 {}) did not finish",
                state.namespace, state.cluster_id
            );
            let hint = "to finish that move, run its command again with the same --endpoints and \
                        --namespace as before";
            return Err(Error::refused(message, hint));
        }
        if (state.direction == Direction::ToAnneal) != to_anneal {
            let verb = if to_anneal { "export" } else { "import" };
            return Err(Error::refused(
                format!("an earlier {verb} of stack {name} has not finished"),
                format!("finish the {verb} with `anneal heat {verb} {name}`"),
            ));
        }
        Ok(Some(backup))
    }
}
