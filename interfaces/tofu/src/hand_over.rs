//! Passes the commands that touch no stack to the real OpenTofu.

use std::env;
use std::ffi::OsString;
use std::os::unix::fs::PermissionsExt as _;
use std::os::unix::process::CommandExt as _;
use std::path::PathBuf;
use std::process::Command;

use anneal_output::exit::Failure;

use crate::Program;

pub(crate) const COMMANDS: [&str; 4] = ["test", "login", "logout", "providers mirror"];

/// Lists the programs that have already received the command. Any of them may be another build of
/// Anneal, or a script that calls Anneal.
const TRIED: &str = "_ANNEAL_TRIED_PROGRAMS";

/// Replaces this process with the real program, which gets the same `arguments`. Returns only if that
/// fails. `name` is the name of the command.
pub fn run(program: Program, name: &str, arguments: &[OsString]) -> Failure {
    let mut tried = Vec::from_iter(env::split_paths(&env::var_os(TRIED).unwrap_or_default()));
    tried.extend(env::current_exe().and_then(|path| path.canonicalize()));
    let Some((path, resolved)) = find(program, &tried) else {
        let mut hint = "install OpenTofu, and put it anywhere in PATH after this link".to_owned();
        if name.starts_with("log") {
            hint += &format!("\n  for a cluster, run: anneal {name}");
        }
        let message = format!(
            "this is Anneal, which leaves `{program} {name}` to the real OpenTofu, but found none"
        );
        return Failure::with_hint(message, hint);
    };
    tried.push(resolved);
    anneal_output::note(&format!(
        "note: `{name}` touches no stack, so Anneal hands it to {}",
        path.display()
    ));
    let mut command = Command::new(&path);
    let tried = env::join_paths(tried).unwrap_or_default();
    let error = command.args(arguments).env(TRIED, tried).exec();
    Failure::new(format!("cannot run {}: {error}", path.display()))
}

/// Returns the first program in `PATH` that was not `tried`, and its canonical path.
fn find(program: Program, tried: &[PathBuf]) -> Option<(PathBuf, PathBuf)> {
    let names = match program {
        Program::Terraform => &["terraform", "tofu"][..],
        Program::Tofu | Program::Subcommand => &["tofu"],
    };
    let search = env::var_os("PATH")?;
    let paths = names
        .iter()
        .flat_map(|name| env::split_paths(&search).map(move |it| it.join(name)));
    paths.filter(|path| path.is_absolute()).find_map(|path| {
        let (resolved, metadata) = (path.canonicalize().ok()?, path.metadata().ok()?);
        let is_program = metadata.is_file() && metadata.permissions().mode() & 0o111 != 0;
        (is_program && !tried.contains(&resolved)).then_some((path, resolved))
    })
}
