//! Lists, creates, selects and deletes the workspaces of the working directory.
//!
//! A workspace gets its stack from the first apply. Until then, only an empty file records that
//! the workspace exists: in `ANNEAL_STATE_DIR` if that holds the stacks, or else in the data
//! directory.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::{env, fs, io};

use anneal_output::exit::{Failure, Outcome};
use anneal_output::note;
use anneal_tf_workdir::backend::StateLocation;
use anneal_tf_workdir::identity::{DEFAULT_WORKSPACE, Identity};

use crate::Program;
use crate::command::Workspace;
use crate::process::{data_dir, environment};

/// The directory in which Terraform's `local` backend keeps the states of workspaces.
const TERRAFORM_STATES: &str = "terraform.tfstate.d";

/// The places in which the workspaces of a configuration may exist.
#[derive(Debug, Default)]
pub struct Places {
    /// The name of each workspace's stack.
    pub stacks: BTreeMap<String, String>,
    /// The directory of the records, unless they are in the data directory.
    pub records: Option<PathBuf>,
    pub backend: Option<StateLocation>,
    /// Whether the stacks are on a cluster, so that another checkout may hold a record.
    pub is_cluster: bool,
}

impl Places {
    fn records(&self) -> PathBuf {
        (self.records.clone()).unwrap_or_else(|| data_dir().join("anneal-workspaces"))
    }

    /// Returns the backend's workspaces, as far as `command` needs them.
    async fn remote_names(&self, command: &Workspace, known: &BTreeSet<String>) -> Vec<String> {
        let found = match (&self.backend, command) {
            (Some(backend), Workspace::List) => backend.workspaces().await,
            (Some(backend), Workspace::Select { name, or_create })
                if !or_create && name != DEFAULT_WORKSPACE && !known.contains(name) =>
            {
                let state = backend.peek_workspace(name).await;
                state.map(|state| Vec::from_iter(state.map(|_| name.clone())))
            }
            _ => Ok(Vec::new()),
        };
        found.unwrap_or_else(|reason| {
            note(&format!(
                "warning: cannot read the backend's workspaces: {reason}"
            ));
            Vec::new()
        })
    }
}

/// Returns the name of the selected workspace.
pub fn selected() -> Outcome<String> {
    let identity = Identity::of(&environment(), Path::new("."));
    let failed = |error| Failure::new(format!("cannot find the selected workspace: {error}"));
    Ok(identity.map_err(failed)?.workspace)
}

/// Runs `command`, and returns its output.
pub async fn run(program: Program, command: &Workspace, places: &Places) -> Outcome<String> {
    let selected = selected()?;
    let overridden = env::var("TF_WORKSPACE").is_ok_and(|name| !name.is_empty());
    let mut names = BTreeSet::from_iter(places.stacks.keys().cloned());
    names.extend(entries(&places.records())?);
    names.extend(entries(Path::new(TERRAFORM_STATES))?);
    names.extend((!overridden).then(|| selected.clone()));
    names.extend(places.remote_names(command, &names).await);
    names.remove(DEFAULT_WORKSPACE);
    let names = Vec::from_iter([DEFAULT_WORKSPACE.to_owned()].into_iter().chain(names));
    match command {
        Workspace::Show => Ok(format!("{selected}\n")),
        Workspace::List => {
            let mark = |name| if name == &selected { '*' } else { ' ' };
            let lines = names.iter().map(|name| format!("{} {name}\n", mark(name)));
            Ok(String::from_iter(lines) + "\n")
        }
        Workspace::New(name) | Workspace::Select { name, .. }
            if overridden && *name != selected =>
        {
            let message =
                format!("TF_WORKSPACE selects the workspace {selected} instead of {name}");
            Err(Failure::with_hint(message, "change or unset TF_WORKSPACE"))
        }
        Workspace::New(name) if names.contains(name) => {
            Err(Failure::new(format!("Workspace \"{name}\" already exists")))
        }
        Workspace::Select { name, .. } if names.contains(name) => {
            select(places, name).map(|()| format!("Switched to workspace \"{name}\".\n"))
        }
        Workspace::Select {
            name,
            or_create: false,
        } => Err(Failure::with_hint(
            format!("Workspace \"{name}\" doesn't exist."),
            format!("to select it anyway, run: {program} workspace select -or-create {name}"),
        )),
        Workspace::New(name) | Workspace::Select { name, .. } => select(places, name)
            .map(|()| format!("Created and switched to workspace \"{name}\"!\n")),
        Workspace::Delete(name) => {
            let state = delete_from_backend(program, name, &selected, places).await?;
            if names.contains(name) {
                let path = places.records().join(name);
                fs::remove_file(&path).map_err(|error| failed("remove", &path, &error))?;
            } else if state != EmptyState::Deleted {
                return if state == EmptyState::Kept || places.is_cluster {
                    Ok(format!(
                        "Workspace \"{name}\" has no stack or record to delete.\n"
                    ))
                } else {
                    Err(Failure::new(format!("Workspace \"{name}\" doesn't exist.")))
                };
            }
            Ok(format!("Deleted workspace \"{name}\"!\n"))
        }
    }
}

/// The result of deleting a workspace's state from the backend.
#[derive(Clone, Copy, PartialEq, Eq)]
enum EmptyState {
    NotFound,
    Deleted,
    Kept,
}

/// Deletes the empty state that the workspace's destroyed stack has published. Fails if the
/// workspace `name` is in use, or may have objects.
async fn delete_from_backend(
    program: Program,
    name: &str,
    selected: &str,
    places: &Places,
) -> Outcome<EmptyState> {
    let refuse = |reason: &str, hint: String| {
        Err(Failure::with_hint(
            format!("cannot delete the workspace {name}: {reason}"),
            hint,
        ))
    };
    if name == DEFAULT_WORKSPACE {
        return Err(Failure::new("cannot delete the default workspace"));
    }
    if name == selected {
        return refuse(
            "the workspace is selected",
            format!("run: {program} workspace select default"),
        );
    }
    if let Some(stack) = places.stacks.get(name) {
        let hint = format!(
            "to delete the objects, run `{program} destroy` in the workspace\n  to keep the \
             objects, run: anneal stack abandon {stack} --wait"
        );
        return refuse(&format!("its stack {stack} may manage objects"), hint);
    }
    if Path::new(TERRAFORM_STATES).join(name).exists() {
        let hint = format!("if that state is obsolete, remove {TERRAFORM_STATES}/{name}");
        return refuse("Terraform has a state for the workspace", hint);
    }
    let Some(backend) = &places.backend else {
        return Ok(EmptyState::NotFound);
    };
    let hint = "to delete that state, use the real OpenTofu or Terraform";
    let warn = |reason: &str| note(&format!("warning: {reason}\n  {hint}"));
    match backend.peek_workspace(name).await {
        Ok(None) => Ok(EmptyState::NotFound),
        Ok(Some(state)) if state.has_objects => {
            refuse("its state in the backend has objects", hint.to_owned())
        }
        Ok(Some(state)) if state.publisher.is_some() && state.is_empty() => {
            let Err(reason) = backend.delete_workspace(name, &state).await else {
                return Ok(EmptyState::Deleted);
            };
            warn(&format!(
                "the workspace's empty state may remain in the backend: {reason}"
            ));
            Ok(EmptyState::Kept)
        }
        Ok(Some(_)) => {
            warn("the workspace's empty state remains in the backend");
            Ok(EmptyState::Kept)
        }
        Err(reason) if backend.is_supported() => refuse(
            &reason,
            "make the backend readable, and try again".to_owned(),
        ),
        Err(reason) => {
            warn(&format!(
                "the workspace may remain in the backend: {reason}"
            ));
            Ok(EmptyState::NotFound)
        }
    }
}

fn select(places: &Places, name: &str) -> Outcome {
    let is_allowed =
        |character: char| character.is_ascii_alphanumeric() || "-_.~$&+=:".contains(character);
    if name.trim_matches('.').is_empty() || !name.chars().all(is_allowed) {
        let message = format!("invalid workspace name {name:?}");
        return Err(Failure::with_hint(
            message,
            "use letters, digits, `-`, `_` and `.`",
        ));
    }
    // The record also keeps the workspace after its stack has been destroyed.
    write(&places.records().join(name), "")?;
    write(&data_dir().join("environment"), name)
}

fn entries(directory: &Path) -> Outcome<Vec<String>> {
    let name = |entry: io::Result<fs::DirEntry>| Ok(entry?.file_name().display().to_string());
    match fs::read_dir(directory).and_then(|entries| entries.map(name).collect()) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(Vec::new()),
        result => result.map_err(|error| failed("read", directory, &error)),
    }
}

/// Writes atomically, because an empty `environment` file would select the default workspace.
pub(crate) fn write(path: &Path, text: &str) -> Outcome {
    let durability = anneal_atomic_file::Durability::Content;
    (path.parent().map_or(Ok(()), fs::create_dir_all))
        .and_then(|()| anneal_atomic_file::write(path, text.as_bytes(), durability))
        .map_err(|error| failed("write", path, &error))
}

pub(crate) fn failed(verb: &str, path: &Path, error: &io::Error) -> Failure {
    Failure::new(format!("cannot {verb} {}: {error}", path.display()))
}
