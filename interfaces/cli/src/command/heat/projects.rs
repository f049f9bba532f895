//! Selects the OpenStack projects whose stacks move, and the namespace and credentials for each.

use std::path::Path;

use anneal_client::Client;
use anneal_heat_migration::{Cloud, Migration, MigrationPlan, stacks_by_project};
use anneal_openstack::Orchestration;
use async_trait::async_trait;
use serde_json::Value;

use super::migration_failure;
use crate::client_error::failure;
use crate::context::{CliContext, Session};
use crate::exit::{Failure, Outcome};

/// How the cluster reports a caller who signed in with a Keystone token.
const KEYSTONE_USER: &str = "visitor";

/// A session with the Heat of a project.
pub(super) struct Project {
    id: String,
    session: Orchestration,
}

impl Project {
    /// Logs in to the project that the `OS_*` environment variables select.
    pub(super) async fn log_in() -> Outcome<Self> {
        let session = Orchestration::connect().await;
        let session =
            session.map_err(|error| Failure::new(format!("cannot log in: {}", error.message)))?;
        let id = (session.project_id()).ok_or_else(|| {
            Failure::with_hint(
                "the OpenStack credentials are not scoped to a project",
                "set `project_name` in clouds.yaml, or OS_PROJECT_NAME",
            )
        })?;
        Ok(Self { id, session })
    }

    /// Logs in to the project `id` as an ordinary member. Returns the reason if that is impossible.
    async fn join(id: &str) -> Result<Self, String> {
        let session = Orchestration::connect_to(id).await.map_err(|error| {
            let (reason, _) = (error.message.split_once(". ")).unwrap_or((&error.message, ""));
            format!(
                "move this stack as a member of its project, which you cannot log in to ({reason})"
            )
        })?;
        if session.is_admin() {
            return Err(
                "you are an administrator in this project, so its stacks would keep an \
                        administrator's trust; move them as a user who is only a member"
                    .to_owned(),
            );
        }
        let id = id.to_owned();
        Ok(Self { id, session })
    }

    /// Returns a client that acts with this project's token.
    fn client(&self, ctx: &CliContext) -> Outcome<Client> {
        ctx.client_with_token(&ctx.endpoints_or_default(), Some(&self.session.token()))
    }
}

/// A project, and where its stacks are in Anneal.
pub(super) struct Target {
    project: Project,
    client: Client,
    pub(super) namespace: String,
}

/// The stacks of a project that cannot be moved with the user's credentials.
type Skipped = (String, Vec<MigrationPlan>);

impl Target {
    /// Pairs `project` with the selected namespace.
    pub(super) async fn one(
        ctx: &CliContext,
        session: &Session,
        project: Project,
    ) -> Outcome<Self> {
        let namespace = ctx.namespace().to_owned();
        let mut client = session.client.clone();
        // A token of another project would give the stacks that project's trust.
        if namespace == project.id
            && client.who_am_i().await.map_err(failure)?.known_by == KEYSTONE_USER
        {
            client = project.client(ctx)?;
        }
        Ok(Self {
            project,
            client,
            namespace,
        })
    }

    /// Pairs each project that the user can see with its own namespace.
    pub(super) async fn all(ctx: &CliContext, home: Project) -> Outcome<(Vec<Self>, Vec<Skipped>)> {
        let is_accepted = match home.client(ctx)?.who_am_i().await {
            Err(anneal_client::Error::Refused(_)) => false,
            caller => caller.map_err(failure)?.known_by == KEYSTONE_USER,
        };
        if !is_accepted {
            return Err(Failure::with_hint(
                "--all-projects requires a cluster that accepts Keystone tokens",
                "start the members with --keystone, or move each project with --all",
            ));
        }
        let mut projects = stacks_by_project(&home).await.map_err(migration_failure)?;
        let own = home.session.projects().await;
        for id in own.map_err(|error| Failure::new(error.message))? {
            projects.entry(id).or_default();
        }
        let (mut targets, mut skipped) = (Vec::new(), Vec::new());
        for (id, mut names) in projects {
            match Project::join(&id).await {
                Ok(project) => targets.push(Self {
                    client: project.client(ctx)?,
                    project,
                    namespace: id,
                }),
                // Only an administrator has listed the stacks of other projects.
                Err(_) if names.is_empty() && home.session.is_admin() => {}
                Err(reason) => {
                    if names.is_empty() {
                        names.push("*".to_owned());
                    }
                    let blocked = |name: &String| MigrationPlan::blocked(name, reason.clone());
                    skipped.push((id, names.iter().map(blocked).collect()));
                }
            }
        }
        Ok((targets, skipped))
    }

    pub(super) fn project(&self) -> &str {
        &self.project.id
    }

    /// Opens the project's directory of backups, which is below `directory` or the host directory.
    pub(super) async fn migration(&self, directory: Option<&Path>) -> Outcome<Migration<'_>> {
        let default = || anneal_provider_core::default_host_dir().join("moves");
        let name = (self.project()).replace(|c: char| !c.is_ascii_alphanumeric(), "_");
        let directory = directory.map_or_else(default, Path::to_owned).join(name);
        let migration = Migration::new(&self.project, &self.client, &self.namespace, &directory);
        migration.await.map_err(migration_failure)
    }
}

#[async_trait]
impl Cloud for Project {
    fn project(&self) -> &str {
        &self.id
    }

    async fn request(
        &self,
        method: &str,
        path: &str,
        body: Option<&Value>,
    ) -> Result<(u16, Value), String> {
        let response = self.session.request(method, path, body).await;
        response.map_err(|failure| failure.message)
    }

    async fn implicit_ports(&self, server: &str) -> Result<Vec<String>, String> {
        let ports = self.session.implicit_ports(server).await;
        ports.map_err(|failure| failure.message)
    }

    async fn attached_ports(&self, server: &str) -> Result<Vec<String>, String> {
        let ports = self.session.attached_ports(server).await;
        ports.map_err(|failure| failure.message)
    }
}
