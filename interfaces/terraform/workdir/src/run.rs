//! Runs `init`, `validate` and `console` on a directory, and prepares the request for a plan.

pub mod modules;
mod probe;
mod protection;
pub mod providers;
mod report;
mod request;
mod root;
mod saved;
mod session;
pub mod state;
mod tasks;

use std::cell::RefCell;
use std::path::{Path, PathBuf};
use std::{fs, io, panic, thread};

use anneal_budget::{self as budget, Exhausted};
use anneal_budget::{Budget, Limits};
use anneal_proto::v1;
use anneal_tf_modules::select_files;
use anneal_tf_plan_io::files::Phase;
use anneal_tf_plan_io::providers::{PluginOptions, Requirements};
use anneal_tf_syntax::{
    Diagnostic, Diagnostics, MAX_SOURCE_BYTES, Source, has_errors, parse_native,
};
use tokio::runtime::Handle;

pub use self::probe::{RootModule, has_default_state, may_have_backend, probe};
pub use self::protection::{ProtectedBlocks, protected_blocks};
pub use self::report::{Notice, Reported, print_notices, report_as_json};
pub use self::request::{Prepared, RequestOptions, StorableVariables, add_ephemeral_variables};
pub use self::root::{
    MissingVariable, backend_digest, backend_keys, keys_without_backend, missing_variables,
    shared_workspace_records, state_location, workspaces,
};
pub use self::saved::{origin_of_plan, origin_of_stack, relocate_plan};
use self::session::Session;
use crate::environment::Environment;
use crate::identity::{BackendOptions, StackIdentity};
pub use crate::load::VariableOption;

/// Stack size of the thread that evaluates a configuration, in bytes.
///
/// Parsing, evaluating and traversing values each recurse to a bounded depth, but can be nested
/// within each other. A large stack is cheap, because unused pages take no memory.
const STACK_BYTES: usize = 256 << 20;

/// The inputs that all tasks share.
#[derive(Debug)]
pub struct Invocation {
    /// Where the command runs, and with which variables.
    pub environment: Environment,
    /// The directory of the root module, relative to `environment`.
    pub directory: PathBuf,
    /// The directory in which the user started the command, if different from `directory`, for
    /// example with `-chdir`. Terraform expressions read this as `path.cwd`.
    pub original_directory: Option<PathBuf>,
    /// Variable options in command-line order. Files are relative to `environment`.
    pub variables: Vec<VariableOption>,
    pub limits: Limits,
    /// The runtime on which modules are downloaded.
    pub runtime: Handle,
    /// Whether the command came from the OpenTofu-compatible command line.
    pub is_compatible: bool,
}

/// A command and its options.
#[derive(Debug)]
pub enum Task {
    Init {
        upgrade: bool,
        read_only_lock_file: bool,
        /// `None` for `-backend=false`.
        backend: Option<BackendOptions>,
    },
    Validate {
        json: bool,
    },
    /// Like `Validate` without `json`, but also writes the JSON report to the file.
    ValidateInto(fs::File),
    Console {
        /// Without a state, the attributes of resources are unknown.
        state: Option<Box<state::StateFile>>,
    },
}

/// The result of a task.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Status {
    Succeeded,
    /// The errors have been printed.
    Failed,
}

/// Returns whether `directory` contains Terraform configuration files.
pub fn is_configuration(directory: &Path) -> bool {
    let entries = fs::read_dir(directory).into_iter().flatten().flatten();
    let names: Vec<String> = entries
        .filter_map(|entry| entry.file_name().into_string().ok())
        .collect();
    !select_files(names.iter().map(String::as_str)).is_empty()
}

/// Returns whether `path` is a `.tf` or `.tofu` file with valid HCL syntax. The syntax check rules
/// out a YAML or JSON template that merely has such an extension.
pub fn is_module_file(path: &Path) -> bool {
    let fits = |file: fs::Metadata| file.is_file() && file.len() <= MAX_SOURCE_BYTES as u64;
    let parses = |text: String| !has_errors(&parse_native(&Source::new("", text)).1);
    path.extension()
        .is_some_and(|it| it == "tf" || it == "tofu")
        && fs::metadata(path).is_ok_and(fits)
        && fs::read(path).is_ok_and(|bytes| parses(String::from_utf8_lossy(&bytes).into_owned()))
}

/// Runs a task, and prints its result to standard output and its diagnostics to standard error.
///
/// Blocks, and changes the working directory of the process to the root module, because relative
/// paths in the settings of plugins start there.
pub fn execute(invocation: &Invocation, task: &Task) -> Status {
    evaluate(invocation, || Some(run_and_report(invocation, task))).unwrap_or(Status::Failed)
}

/// Loads the configuration, installs missing modules, and returns the inputs of a plan. Blocks.
pub fn prepare(invocation: &Invocation, options: &RequestOptions<'_>) -> Reported<Prepared> {
    in_workspace(invocation, options.workspace, |session, diagnostics| {
        request::prepare(session, options, diagnostics)
    })
}

/// Returns the `inputs` that [`prepare`] would send to a cluster, but collects no upload. Starts Git
/// only to install a missing module. `workspace` replaces the selected workspace. Blocks.
pub fn root_inputs(invocation: &Invocation, workspace: Option<&str>) -> Reported<v1::RootInputs> {
    in_workspace(invocation, workspace, request::root_inputs)
}

fn in_workspace<T: Send>(
    invocation: &Invocation,
    workspace: Option<&str>,
    job: impl FnOnce(&Session<'_>, &mut Diagnostics) -> Result<T, Diagnostics> + Send,
) -> Reported<T> {
    evaluate_quietly(invocation, |notify| {
        let mut diagnostics = Diagnostics::new();
        let result = open(invocation, notify).and_then(|mut session| {
            if let Some(workspace) = workspace {
                workspace.clone_into(&mut session.identity.workspace);
            }
            job(&session, &mut diagnostics)
        });
        let result = result.map_err(|errors| diagnostics.extend(errors));
        notify(Notice::Diagnostics(diagnostics));
        note_step_limit(notify);
        result.ok()
    })
}

/// Returns the identity of the configuration's stack, which is in the local state if `is_local` is
/// set. Reads only the root module. Blocks.
pub fn identify(invocation: &Invocation, is_local: bool) -> Reported<StackIdentity> {
    evaluate_quietly(invocation, |notify| {
        let identity = open(invocation, notify).and_then(|session| {
            session.check_last_init(&*session.root_module()?)?;
            session.identify(is_local)
        });
        identity
            .map_err(|errors| notify(Notice::Diagnostics(errors)))
            .ok()
    })
}

/// Loads the configuration, and calls `job` with the providers that it requires. Returns `None`
/// after printing errors.
fn with_requirements<T: Send>(
    invocation: &Invocation,
    job: impl FnOnce(Requirements, &PluginOptions) -> Result<T, Diagnostics> + Send,
) -> Option<T> {
    evaluate(invocation, || {
        let mut diagnostics = Diagnostics::new();
        let result = enter(invocation).and_then(|session| {
            let host = session.host(Phase::Validate);
            let (loaded, ..) = session.load(&host, false, &mut diagnostics)?;
            let options = session.plugin_options();
            job(loaded.config.provider_requirements(), &options)
        });
        result
            .map_err(|errors| report::print(&[diagnostics, errors].concat()))
            .ok()
    })
}

/// Like [`evaluate_on_thread`], but returns `None` after printing why the thread did not start.
fn evaluate<T: Send>(
    invocation: &Invocation,
    work: impl FnOnce() -> Option<T> + Send,
) -> Option<T> {
    evaluate_on_thread(invocation, work).unwrap_or_else(|reason| {
        report::print_notice(Notice::Note(format!("error: {reason}")));
        None
    })
}

/// Like [`evaluate`], but prints nothing, and collects the notices that `work` passes to its argument.
fn evaluate_quietly<T: Send>(
    invocation: &Invocation,
    work: impl FnOnce(&dyn Fn(Notice)) -> Option<T> + Send,
) -> Reported<T> {
    let collect = || {
        let notices = RefCell::new(Vec::new());
        let value = work(&|notice| match notice {
            Notice::Diagnostics(diagnostics) if diagnostics.is_empty() => {}
            notice => notices.borrow_mut().push(notice),
        });
        let notices = notices.into_inner();
        Reported { value, notices }
    };
    evaluate_on_thread(invocation, collect).unwrap_or_else(|reason| Reported {
        value: None,
        notices: vec![Notice::Note(format!("error: {reason}"))],
    })
}

/// Runs `work` on a new thread whose stack is large enough for deeply nested expressions.
/// `invocation.limits` bounds the work and memory that `work` may use.
fn evaluate_on_thread<T: Send>(
    invocation: &Invocation,
    work: impl FnOnce() -> T + Send,
) -> Result<T, String> {
    let evaluate = || Budget::new(&invocation.limits).run(work);
    thread::scope(|scope| {
        let builder = thread::Builder::new().name("evaluation".into());
        match builder
            .stack_size(STACK_BYTES)
            .spawn_scoped(scope, evaluate)
        {
            Ok(thread) => Ok(thread.join().unwrap_or_else(|it| panic::resume_unwind(it))),
            Err(error) => Err(format!("cannot start a thread: {error}")),
        }
    })
}

fn run_and_report(invocation: &Invocation, task: &Task) -> Status {
    let mut diagnostics = Diagnostics::new();
    let status = run_task(invocation, task, &mut diagnostics).unwrap_or_else(|errors| {
        diagnostics.extend(errors);
        Status::Failed
    });
    if let Task::ValidateInto(file) = task {
        return tasks::report_validation(invocation, file, diagnostics);
    }
    if let Task::Validate { json: true } = task {
        let written =
            report::output(|out| anneal_tf_render::json::write_validation(out, &diagnostics));
        let Err(error) = written else {
            return status;
        };
        report::print(&[error]);
        return Status::Failed;
    }
    report::print(&diagnostics);
    note_step_limit(&report::print_notice);
    status
}

fn note_step_limit(notify: &dyn Fn(Notice)) {
    if let Some(Exhausted::Steps(limit)) = budget::exhausted() {
        notify(Notice::Note(format!(
            "note: evaluation is limited to {limit} steps; raise the limit with --max-template-steps"
        )));
    }
}

/// Starts a session that passes its notes to `notify`.
fn open<'a>(
    invocation: &'a Invocation,
    notify: &'a dyn Fn(Notice),
) -> Result<Session<'a>, Diagnostics> {
    Session::new(invocation, notify).map_err(|error| unusable_directory(invocation, &error))
}

/// Starts a session that prints its notes.
fn enter(invocation: &Invocation) -> Result<Session<'_>, Diagnostics> {
    open(invocation, &report::print_notice)
}

/// Like [`enter`], but also changes the working directory of the process to the root module.
fn enter_with_process(invocation: &Invocation) -> Result<Session<'_>, Diagnostics> {
    let mut session = enter(invocation)?;
    let changed = session.change_directory();
    changed.map_err(|error| unusable_directory(invocation, &error))?;
    Ok(session)
}

fn unusable_directory(invocation: &Invocation, error: &io::Error) -> Diagnostics {
    let directory = invocation.directory.display();
    Diagnostic::error(format!("cannot use the directory {directory}: {error}")).into()
}

/// Runs `task`. Any diagnostics that the task has not printed itself are added to `diagnostics` or
/// returned as the error.
fn run_task(
    invocation: &Invocation,
    task: &Task,
    diagnostics: &mut Diagnostics,
) -> Result<Status, Diagnostics> {
    let session = enter_with_process(invocation)?;
    match task {
        Task::Init {
            upgrade,
            read_only_lock_file,
            backend,
        } => tasks::init(
            &session,
            *upgrade,
            *read_only_lock_file,
            backend.as_ref(),
            diagnostics,
        ),
        Task::Validate { json } => tasks::validate(&session, *json, diagnostics),
        Task::ValidateInto(_) => tasks::validate(&session, true, diagnostics),
        Task::Console { state } => tasks::console(&session, state.as_deref(), diagnostics),
    }
}
