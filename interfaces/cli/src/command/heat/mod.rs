//! `anneal heat`: moves live stacks between a cloud's Heat and Anneal.
//!
//! The steps of a move are implemented in `anneal-migration`.

mod report;

use std::path::PathBuf;
use std::time::Duration;

use anneal_migration::{Cloud, Error, Migration, Plan, Progress};
use anneal_openstack::Orchestration;
use async_trait::async_trait;
use clap::{Args, Subcommand};
use serde_json::Value;

use self::report::{MoveResult, Report};
use crate::cli::{OutputFormat, RequestTimeout};
use crate::client_error::failure;
use crate::confirm::Confirmation;
use crate::context::{CliContext, Session};
use crate::embedded::Purpose;
use crate::exit::{FAILURE, Failure, Outcome};
use crate::output::{self, Out, text};

/// Subcommands of `anneal heat`.
#[derive(Debug, Subcommand)]
pub(crate) enum Heat {
    /// Move stacks from Heat to Anneal, without changing their objects
    ///
    /// Exports each stack and verifies that Anneal can adopt every resource. Only then is the stack
    /// abandoned in Heat. To finish an interrupted move, run the command again. OS_CLOUD, or
    /// OS_AUTH_URL and the related variables, select the cloud and the project.
    Import(Import),
    /// Move a stack from Anneal to Heat, without changing its objects
    ///
    /// If Heat fails to adopt the stack, the stack returns to Anneal. To finish an interrupted
    /// move, run the command again. OS_CLOUD, or OS_AUTH_URL and the related variables, select the
    /// cloud and the project.
    Export(Export),
}

#[derive(Debug, Args)]
pub(crate) struct Import {
    /// Name of the stack in Heat
    #[arg(required_unless_present = "all")]
    stack: Option<String>,

    /// Move every stack of the project that passes the checks
    #[arg(long, conflicts_with = "stack")]
    all: bool,

    /// Move a stack even if Anneal will then update objects that differ from the template
    #[arg(long)]
    accept_changes: bool,

    /// Environment file to add to each stack, for example with `providers` (repeatable)
    #[arg(short, long = "environment", value_name = "FILE")]
    environments: Vec<PathBuf>,

    #[command(flatten)]
    common: MoveArgs,
}

#[derive(Debug, Args)]
pub(crate) struct Export {
    /// Name of the stack in Anneal
    stack: String,

    #[command(flatten)]
    common: MoveArgs,
}

#[derive(Debug, Args)]
struct MoveArgs {
    /// Only check the move, and change nothing
    #[arg(long)]
    preview: bool,

    /// Directory that holds a stack's export during the move [default: `moves` in the host
    /// directory]
    #[arg(long, value_name = "DIR")]
    backup_dir: Option<PathBuf>,

    #[command(flatten)]
    confirmation: Confirmation,

    #[command(flatten)]
    limit: RequestTimeout,
}

impl Heat {
    fn common(&self) -> &MoveArgs {
        match self {
            Self::Import(import) => &import.common,
            Self::Export(export) => &export.common,
        }
    }

    pub(crate) fn call_timeout(&self) -> Option<Duration> {
        self.common().limit.timeout
    }

    pub(crate) async fn run(self, ctx: &CliContext) -> Outcome {
        let cloud = Orchestration::connect().await;
        let cloud = cloud.map_err(|it| Failure::new(format!("cannot log in: {}", it.message)))?;
        let purpose = match self.common().preview {
            true => Purpose::RequestOnly,
            false => Purpose::ChangeThenExecute,
        };
        let session = match self {
            Self::Import(_) => ctx.open_or_create(purpose).await?,
            Self::Export(_) => ctx.open(purpose).await?,
        };
        let outcome = self.run_in(ctx, &session, &Project(cloud)).await;
        session.close().await;
        outcome
    }

    async fn run_in(&self, ctx: &CliContext, session: &Session, project: &Project) -> Outcome {
        let common = self.common();
        let directory = common.backup_dir.clone();
        let directory = directory
            .unwrap_or_else(|| anneal_provider::default_host_dir().join("moves"))
            .join(project.id()?);
        let migration = Migration::new(project, &session.client, ctx.namespace(), &directory);
        let mut migration = migration.await.map_err(migration_failure)?;
        let plans = session.unless_interrupted(self.plan(&mut migration));
        let plans = plans.await??;
        let target = match self {
            Self::Import(_) => "Anneal",
            Self::Export(_) => "Heat",
        };
        let mut reports: Vec<Report> = plans.iter().map(Report::of).collect();
        let is_ready =
            |plan: &Plan| plan.blockers.is_empty() && plan.progress != Progress::Finished;
        let ready = plans.iter().filter(|plan| is_ready(plan)).count();
        let description = report::describe(&plans, target);
        if !common.preview && ready > 0 {
            common.confirmation.show(ctx, &description)?;
            let question = format!(
                "Move {} to {target}?",
                text::pluralize(ready as u64, "stack")
            );
            common.confirmation.require(session, &question).await?;
            session.start_executing();
            for (plan, report) in plans.into_iter().zip(&mut reports) {
                if is_ready(&plan) {
                    let moved = session.unless_interrupted(migration.apply(plan)).await?;
                    report.finish(moved, migration.backup_file(&report.name));
                    if ctx.format() == OutputFormat::Table {
                        report.print(target);
                    }
                }
            }
        } else if ctx.format() == OutputFormat::Table {
            let mut out = Out::new();
            out.text(&description)?;
            out.finish()?;
        }
        conclude(ctx, &reports)
    }

    async fn plan(&self, migration: &mut Migration<'_>) -> Outcome<Vec<Plan>> {
        let import = match self {
            Self::Export(export) => {
                return Ok(vec![
                    migration
                        .plan_export(&export.stack)
                        .await
                        .map_err(migration_failure)?,
                ]);
            }
            Self::Import(import) => import,
        };
        migration.accept_changes = import.accept_changes;
        for path in &import.environments {
            let text = std::fs::read_to_string(path).map_err(|error| {
                Failure::new(format!("cannot read {}: {error}", path.display()))
            })?;
            migration.environments.push(text);
        }
        Ok(match &import.stack {
            Some(name) => vec![
                migration
                    .plan_import(name)
                    .await
                    .map_err(migration_failure)?,
            ],
            None => migration
                .plan_project_import()
                .await
                .map_err(migration_failure)?,
        })
    }
}

/// Prints `reports` if JSON output is selected. Returns an error if the migration of any stack is
/// blocked or has failed.
fn conclude(ctx: &CliContext, reports: &[Report]) -> Outcome {
    if ctx.format() == OutputFormat::Json {
        let mut out = Out::new();
        out.json(&serde_json::json!({ "stacks": reports }))?;
        out.finish()?;
    }
    let is_stuck = |it: &&Report| matches!(it.status, MoveResult::Blocked | MoveResult::Failed);
    let stuck: Vec<&str> = reports
        .iter()
        .filter(is_stuck)
        .map(|it| &*it.name)
        .collect();
    if stuck.is_empty() {
        return Ok(());
    }
    output::note(&format!("error: cannot move {}", stuck.join(", ")));
    Err(Failure::Silent(FAILURE))
}

fn migration_failure(error: Error) -> Failure {
    match error {
        Error::Anneal(error) => failure(error),
        Error::Cloud { message, .. } => Failure::new(message),
        Error::Refused { message, hint } => Failure::with_hint(message, hint),
    }
}

/// A client for the Heat API of the OpenStack project that the `OS_*` environment variables select.
struct Project(Orchestration);

impl Project {
    /// Returns the project's id in a form that is safe as a file name.
    fn id(&self) -> Outcome<String> {
        let id = self.0.project_id();
        let id = id
            .ok_or_else(|| Failure::new("the OpenStack credentials are not scoped to a project"))?;
        Ok(id.replace(|c: char| !c.is_ascii_alphanumeric(), "_"))
    }
}

#[async_trait]
impl Cloud for Project {
    async fn request(
        &self,
        method: &str,
        path: &str,
        body: Option<&Value>,
    ) -> Result<(u16, Value), String> {
        let response = self.0.request(method, path, body).await;
        response.map_err(|failure| failure.message)
    }

    async fn implicit_ports(&self, server: &str) -> Result<Vec<String>, String> {
        let ports = self.0.implicit_ports(server).await;
        ports.map_err(|failure| failure.message)
    }
}
