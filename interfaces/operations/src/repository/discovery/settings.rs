//! Gives roots the variable files of `anneal-roots.toml`, and checks that all their files exist.

use std::io;
use std::path::PathBuf;

use anneal_client::StackName;
use anneal_report::exit::{Failure, Outcome};
use anneal_tf_modules::backend::normalized;
use anneal_tf_syntax::printable;

use super::Candidate;
use crate::roots_file::{FILE_NAME, Paths, RootsFile, Setting};

pub(super) fn apply(paths: &Paths, file: &RootsFile, roots: &mut [Candidate]) -> Outcome {
    for index in 0..roots.len() {
        let root = &roots[index];
        let settings = file.settings(&root.path, &root.workspace)?;
        let is_sibling = |other: &&Candidate| other.stack.is_some() && other.is_sibling_of(root);
        let has_siblings =
            settings.variable_files.is_some() && roots.iter().filter(is_sibling).count() > 1;
        let root = &mut roots[index];
        let asked = (settings.namespace).filter(|asked| asked.value != root.namespace);
        if let Some((asked, stack)) = asked.zip(root.stack_name()) {
            root.fail(other_namespace(&asked, &stack));
        }
        let Some(files) = settings.variable_files else {
            check_recorded_files(paths, root);
            continue;
        };
        // Stacks that share a directory and a workspace may differ only in their variables.
        if has_siblings && files.value != root.variable_files {
            root.fail(format!(
                "{}: `var-files` cannot tell this directory's stacks apart\n  omit the key, so that \
                 each stack gets the files of its last apply",
                files.origin
            ));
        }
        check_given_files(paths, root, &files)?;
        root.variable_files = files.value;
    }
    Ok(())
}

pub(super) fn other_namespace(asked: &Setting<String>, stack: &StackName) -> String {
    format!(
        "{} puts this root in namespace {}, but its stack {} is in namespace {}\n  correct \
         `namespace`, because a second stack would duplicate the root's objects",
        asked.origin, asked.value, stack.name, stack.namespace
    )
}

fn check_recorded_files(paths: &Paths, root: &mut Candidate) {
    let directory = paths.absolute(&root.path);
    let mut files = root.variable_files.iter();
    let Some(file) = files.find(|file| !directory.join(file).is_file()) else {
        return;
    };
    // This explains any failure to evaluate the backend, and so replaces it.
    root.problem = Some(format!(
        "the variable file {} of the last apply is missing\n  restore the file, or name the root's \
         `var-files` in {FILE_NAME}, or run a separate `anneal apply` in this directory",
        printable(file)
    ));
}

fn check_given_files(paths: &Paths, root: &mut Candidate, files: &Setting<Vec<String>>) -> Outcome {
    let origin = &files.origin;
    for file in &files.value {
        let path = root.path.join(file);
        let target = paths.absolute(&path).canonicalize();
        let is_outside = |target: &PathBuf| !target.starts_with(&paths.repository.top);
        if normalized(&path).starts_with("..") || target.as_ref().is_ok_and(is_outside) {
            return Err(Failure::new(format!(
                "{origin}: {file:?} in `var-files` leads from {} out of the repository",
                paths.printable(&root.path)
            )));
        }
        let reason = match target {
            Ok(target) if target.is_file() => continue,
            Ok(_) => io::Error::other("it is not a file"),
            Err(error) => error,
        };
        root.problem = Some(format!(
            "{origin}: cannot read the variable file {}: {reason}",
            printable(file)
        ));
    }
    Ok(())
}
