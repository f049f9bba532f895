//! A temporary working directory with its fakes, in which a test runs operations.

use std::fs;
use std::path::PathBuf;
use std::sync::Arc;

use anneal_operations::Environment;
use anneal_operations::apply::delete::delete;
use anneal_operations::apply::driver::Driver;
use anneal_operations::apply::run::Apply;
use anneal_operations::apply::unplanned;
use anneal_operations::context::{Compatible, Context, Format};
use anneal_operations::note::Note;
use anneal_operations::options::WaitMode;
use anneal_operations::plan::run::{Plan, Planned};
use anneal_operations::session::Purpose;
use anneal_report::exit::Outcome;
use anneal_template::Limits;
use tempfile::TempDir;

use super::cluster::FakeCluster;
use super::local::{FakeBackend, FakeLocalState};
use super::terminal::FakeTerminal;
use super::{Arguments, COMMIT, argument, plan};

pub(crate) const SHOP: &str = "heat_template_version: 2021-04-16
resources:
  data: { type: OS::Heat::RandomString }
";

pub(crate) const MAIN: &str = r#"
variable "env" { default = "none" }
resource "terraform_data" "a" { input = var.env }
"#;

pub(crate) struct Project {
    pub(crate) environment: Environment,
    /// Selects `cluster`. Clear the list to select `local_state`.
    pub(crate) endpoints: Vec<String>,
    /// `None` selects the default without naming it.
    pub(crate) namespace: Option<&'static str>,
    pub(crate) compatible: Option<Compatible>,
    pub(crate) cluster: Arc<FakeCluster>,
    pub(crate) local_state: FakeLocalState,
    pub(crate) backend: FakeBackend,
    pub(crate) terminal: FakeTerminal,
    directory: TempDir,
}

impl Project {
    /// Creates the directory `app` with `files`. Its commands use an empty cluster, and no person.
    pub(crate) fn new(files: &[(&str, &str)]) -> Self {
        let directory = tempfile::tempdir().unwrap();
        let app = directory.path().canonicalize().unwrap().join("app");
        fs::create_dir(&app).unwrap();
        let project = Self {
            environment: Environment::new(app, []),
            endpoints: vec!["cluster.invalid:7000".to_owned()],
            namespace: None,
            compatible: None,
            cluster: Arc::default(),
            local_state: FakeLocalState::default(),
            backend: FakeBackend(Ok((None, None))),
            terminal: FakeTerminal::default(),
            directory,
        };
        for (name, content) in files {
            project.write(name, content);
        }
        project
    }

    /// Like [`Self::new`], but the first of `files` is applied: a template, or `main.tf`.
    pub(crate) async fn deployed(files: &[(&str, &str)]) -> Self {
        let project = Self::new(files);
        let (first, _) = files[0];
        let target = if first == "main.tf" { "." } else { first };
        project.deploy(argument(target)).await;
        project
    }

    /// Applies a plan with a change, and returns the stack's name. Clears what the fakes recorded.
    pub(crate) async fn deploy(&self, arguments: Arguments) -> String {
        self.cluster
            .script([plan("deployed", &["create data"]), COMMIT]);
        self.apply(arguments.yes()).await.unwrap();
        self.terminal.take_shown();
        self.terminal.take_notices();
        let requests = self.cluster.take_requests();
        let last = requests.last().expect("an apply");
        last.split(' ').nth(1).expect("a name").to_owned()
    }

    /// Returns the path of `name` in `app`, even after [`Self::enter`].
    pub(crate) fn path(&self, name: &str) -> PathBuf {
        self.directory.path().join("app").join(name)
    }

    pub(crate) fn write(&self, name: &str, content: impl AsRef<[u8]>) {
        let path = self.path(name);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, content).unwrap();
    }

    /// Makes `directory` a clone of the same repository as every other clone.
    pub(crate) fn add_clone(&self, directory: &str) {
        let settings = "[remote \"origin\"]\n\turl = git@example.test:team/infra.git\n";
        self.write(&format!("{directory}/.git/config"), settings);
    }

    /// Changes the working directory of the next commands.
    pub(crate) fn enter(&mut self, directory: &str) {
        self.environment = self.environment.enter(directory).unwrap();
    }

    pub(crate) fn set_variable(&mut self, name: &str, value: &str) {
        self.environment = self.environment.with_variable(name, value);
    }

    /// Makes the next commands come from the OpenTofu-compatible command line.
    pub(crate) fn use_compatible_commands(&mut self) {
        self.compatible = Some(Compatible {
            program: "tofu",
            allows_input: true,
            streams_messages: false,
            suppresses_forget_errors: false,
        });
    }

    /// Returns a note for one operation.
    pub(crate) fn note(&self) -> Note {
        Note::from_environment(&self.environment)
    }

    pub(crate) fn context<'a>(&'a self, change_note: &'a Note) -> Context<'a> {
        Context {
            environment: &self.environment,
            original_directory: None,
            endpoints: &self.endpoints,
            namespace: self.namespace.unwrap_or("default"),
            names_namespace: self.namespace.is_some(),
            format: Format::Table,
            compatible: self.compatible,
            limits: Limits::default(),
            change_note,
            connector: self,
            local_state: &self.local_state,
            backend: &self.backend,
            terminal: &self.terminal,
        }
    }

    pub(crate) async fn plan(&self, arguments: Arguments) -> Outcome<Planned> {
        let plan = Plan {
            argument: arguments.argument,
            change: arguments.change,
            terraform: arguments.terraform,
            out: arguments.out,
            ..Plan::default()
        };
        Box::pin(plan.run(&self.context(&self.note()))).await
    }

    pub(crate) async fn apply(&self, arguments: Arguments) -> Outcome {
        Box::pin(to_apply(arguments).run(&self.context(&self.note()))).await
    }

    pub(crate) async fn destroy(&self, arguments: Arguments) -> Outcome {
        Box::pin(to_apply(arguments).destroy(&self.context(&self.note()))).await
    }

    /// Runs the steps of `anneal up --no-refresh`.
    pub(crate) async fn up(&self, arguments: Arguments) -> Outcome {
        let note = self.note();
        let ctx = &self.context(&note);
        let argument = arguments.argument.as_deref();
        let mut request = unplanned::request(ctx, argument, &arguments.change).await?;
        let session = request.open(ctx, Purpose::ChangeThenExecute).await?;
        let driver = Driver {
            ctx,
            session: &*session,
            execution: arguments.execution,
        };
        let outcome = Box::pin(unplanned::up(driver, &mut request, false)).await;
        session.close().await;
        outcome
    }

    /// Runs the steps of `anneal stack delete NAME --wait`.
    pub(crate) async fn delete(&self, name: &str) -> Outcome {
        let note = self.note();
        let ctx = &self.context(&note);
        let session = ctx.connector.open(Purpose::ChangeThenExecute).await?;
        let stack = ctx.stack(name);
        let outcome = Box::pin(delete(ctx, &*session, &stack, None, WaitMode::Unlimited)).await;
        session.close().await;
        outcome
    }
}

fn to_apply(arguments: Arguments) -> Apply {
    Apply {
        argument: arguments.argument,
        change: arguments.change,
        terraform: arguments.terraform,
        execution: arguments.execution,
    }
}
