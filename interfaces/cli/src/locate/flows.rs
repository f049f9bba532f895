//! Finds the local state in which a Python program keeps a flow.
//!
//! The Python package has a directory per program, and names it after the program's path.

use std::path::{Path, PathBuf};
use std::{env, fs};

use anneal_client::Error;
use sha2::{Digest as _, Sha256};

use super::is_decided;
use crate::context::CliContext;
use crate::embedded::Purpose;
use crate::exit::{Failure, Outcome};
use crate::place::{Found, select};

/// Maximum number of other programs to search, the most recently run first. Opening the state of
/// each takes a fraction of a second.
const MAX_PROGRAMS: usize = 20;

/// Selects the state of the program that has the flow `name`, unless the place is already decided.
/// A script in the working directory wins. Without `name`, selects only a single such script.
pub(crate) async fn find_flow(ctx: &CliContext, name: Option<&str>) -> Outcome {
    if is_decided(ctx) || ctx.compatible.is_some() {
        return Ok(());
    }
    let (nearby, mut others) = programs();
    others.truncate(name.map_or(0, |_| MAX_PROGRAMS));
    let is_default_member = async || match name {
        Some(name) => ctx.has_cluster().await && !matches!(has_stack(ctx, name).await, Ok(false)),
        None => ctx.has_cluster().await,
    };
    if (nearby.is_empty() && others.is_empty()) || is_default_member().await {
        return Ok(());
    }
    let mut unreadable = None;
    for programs in [nearby, others] {
        let mut holders = Vec::new();
        for program in programs {
            select(Some(Found::Program(program.clone())));
            match name {
                None => holders.push(program),
                Some(name) => match Box::pin(has_stack(ctx, name)).await {
                    Ok(found) => holders.extend(found.then_some(program)),
                    Err(failure) => unreadable = Some(failure),
                },
            }
        }
        select(None);
        match (&holders[..], name) {
            ([program], _) => {
                select(Some(Found::Program(program.clone())));
                return Ok(());
            }
            ([first, second, ..], Some(name)) => {
                let (first, second) = (first.display(), second.display());
                return Err(Failure::with_hint(
                    format!("several programs have a flow {name}, such as {first} and {second}"),
                    "run the command in the directory of the program's script",
                ));
            }
            _ => {}
        }
    }
    unreadable.map_or(Ok(()), Err)
}

async fn has_stack(ctx: &CliContext, name: &str) -> Outcome<bool> {
    let session = ctx.open(Purpose::RequestOnly).await?;
    let found = session.client.stack_status(&ctx.stack(name)).await;
    session.close().await;
    match found {
        Ok(_) => Ok(true),
        Err(Error::NotFound(_)) => Ok(false),
        Err(error) => Err(crate::client_error::failure(error)),
    }
}

/// Returns the state of the working directory's scripts, and that of all other programs.
fn programs() -> (Vec<PathBuf>, Vec<PathBuf>) {
    let variable = |name| {
        env::var_os(name)
            .filter(|it| !it.is_empty())
            .map(PathBuf::from)
    };
    let state = variable("XDG_STATE_HOME").or_else(|| Some(variable("HOME")?.join(".local/state")));
    let root = variable("ANNEAL_FLOWS_DIR").or_else(|| Some(state?.join("anneal/flows")));
    let root = root.and_then(|root| root.canonicalize().ok());
    let mut programs = Vec::from_iter(root.iter().flat_map(|root| entries(root)));
    programs.retain(|program| program.join("member/VERSION").exists());
    let last_run = |program: &PathBuf| program.join("starting").metadata().ok()?.modified().ok();
    programs.sort_by_cached_key(|program| std::cmp::Reverse(last_run(program)));
    let files =
        entries(Path::new(".")).filter(|file| file.extension().is_some_and(|it| it == "py"));
    let scripts =
        Vec::from_iter(files.filter_map(|file| directory_name(&file.canonicalize().ok()?)));
    let is_nearby = |program: &PathBuf| scripts.iter().any(|name| program.ends_with(name));
    programs.into_iter().partition(is_nearby)
}

fn entries(directory: &Path) -> impl Iterator<Item = PathBuf> + use<> {
    let entries = fs::read_dir(directory).into_iter().flatten().flatten();
    entries.map(|entry| entry.path())
}

/// Returns the name that `_identity.py` gives to the state of `script`.
fn directory_name(script: &Path) -> Option<String> {
    let digest = Sha256::digest(script.as_os_str().as_encoded_bytes());
    let start = u32::from_be_bytes(digest[..4].try_into().ok()?);
    Some(format!("{}-{start:08x}", script.file_stem()?.to_str()?))
}
