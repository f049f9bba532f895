//! Finds the variables and the home paths that a command and its scripts read. Performs no I/O.

use std::collections::BTreeSet;
use std::path::Path;

use anneal_proto::passed::{is_reserved_variable, matches};

use crate::path::normalized;

/// Maximum number of scripts that are examined for one command. Scripts may start each other.
const MAX_SCRIPTS: usize = 32;

/// The variables that describe a machine, a login session or a CI runner. A command should take
/// them from the machine on which it runs.
const HOST_VARIABLES: &str = "ALL_PROXY BASH* CI COLUMNS DISPLAY EDITOR EUID GITHUB_ACTIONS \
    GITHUB_ENV GITHUB_OUTPUT GITHUB_PATH GITHUB_STEP_* GOPATH GOROOT HOSTNAME HTTPS_PROXY \
    HTTP_PROXY IFS JAVA_HOME LANG LC_* LINES LOGNAME NODE_PATH NO_COLOR NO_PROXY OLDPWD OSTYPE \
    PAGER PWD PYTHONPATH RUNNER_* SHELL SHLVL SSH_A* SSL_CERT_* TEMP TERM TF_IN_AUTOMATION TMP TZ \
    UID USER VIRTUAL_ENV XDG_* all_proxy http_proxy https_proxy no_proxy";

/// The texts that precede the name of a variable in a shell, Python, JavaScript and awk.
const READS: [&str; 9] = [
    "$",
    "${",
    "ENVIRON[",
    "environ.get(",
    "environ[",
    "getenv(",
    "printenv ",
    "process.env.",
    "process.env[",
];

/// The words that may precede the name of the script that a command runs.
const LAUNCHERS: [&str; 15] = [
    ".", "bash", "dash", "do", "else", "env", "exec", "if", "node", "python", "python3", "sh",
    "source", "then", "zsh",
];

/// Returns `command`, followed by the scripts that it runs, without their comments. The command
/// starts in `directory`, and `read` returns the text of a file.
pub(super) fn with_scripts(
    command: &str,
    directory: &Path,
    read: &dyn Fn(&Path) -> Option<String>,
) -> String {
    let mut texts = vec![without_comments(command)];
    let mut seen = BTreeSet::new();
    let mut next = 0;
    while let Some(text) = texts.get(next).cloned() {
        next += 1;
        let mut directory = directory.to_owned();
        for mut words in simple_commands(&text) {
            match words.next() {
                Some("cd") => directory.extend(words.next()),
                Some(word) => {
                    let path = normalized(&directory.join(word));
                    if texts.len() <= MAX_SCRIPTS && seen.insert(path.clone()) {
                        texts.extend(read(&path).as_deref().map(without_comments));
                    }
                }
                None => {}
            }
        }
    }
    texts.join("\n")
}

/// Returns the words of each command in `code`, from the name of its program on.
fn simple_commands(code: &str) -> impl Iterator<Item = impl Iterator<Item = &str>> {
    let commands = code.split([';', '&', '|', '(', ')', '`', '\n']);
    commands.map(|command| {
        let words = command.split_whitespace();
        let words = words.map(|word| word.trim_matches(['"', '\'']));
        words.skip_while(|word| is_launcher(word))
    })
}

/// Returns the names of the programs that `code` starts.
pub(super) fn programs(code: &str) -> BTreeSet<&str> {
    let paths = simple_commands(code).filter_map(|mut words| words.next());
    paths.filter_map(|path| path.rsplit('/').next()).collect()
}

/// Returns the variables that `code` sets, its flags without their dashes, and its subcommands that
/// have a dash in their names.
pub(super) fn given_names(code: &str) -> impl Iterator<Item = &str> {
    let words = code.split(|c: char| c.is_whitespace() || "\"';&|()".contains(c));
    let words = words.filter(|word| word.contains(['-', '=']));
    words.filter_map(|word| word.trim_start_matches('-').split('=').next())
}

fn is_launcher(word: &str) -> bool {
    let name = word.rsplit('/').next().unwrap_or(word);
    LAUNCHERS.contains(&name) || word.starts_with('-') || word.contains('=')
}

fn without_comments(text: &str) -> String {
    let lines = text.lines();
    let code = lines.filter(|line| !line.trim_start().starts_with('#'));
    Vec::from_iter(code).join("\n")
}

fn is_name_part(c: char) -> bool {
    c.is_ascii_alphanumeric() || c == '_'
}

/// Returns the variables that `code` takes from its environment, apart from those of the machine.
pub(super) fn variables(code: &str) -> BTreeSet<&str> {
    let mut names = BTreeSet::new();
    for (start, read) in READS.iter().flat_map(|read| code.match_indices(*read)) {
        let before = &code[..start];
        let mut rest = &code[start + read.len()..];
        if read.ends_with(['(', '[']) {
            rest = rest.trim_start_matches(['"', '\'', '\\']);
        }
        let name = rest.split(|c| !is_name_part(c)).next().unwrap_or_default();
        if name.starts_with(char::is_alphabetic)
            && !names.contains(name)
            && !before.ends_with('\\')
            && !describes_machine(name)
            && !assigns(before, name)
        {
            names.insert(name);
        }
    }
    names
}

fn describes_machine(name: &str) -> bool {
    // No run can pass `ENV`, but many teams keep the name of their environment there.
    (is_reserved_variable(name) && name != "ENV")
        || (HOST_VARIABLES.split_whitespace()).any(|pattern| matches(pattern, name))
}

/// Returns whether a finished command in `code` sets the variable `name`. In `A=${A:-1}`, the
/// assignment is not finished when the variable is read.
fn assigns(code: &str, name: &str) -> bool {
    code.match_indices(name).any(|(start, _)| {
        let before = &code[..start];
        let after = &code[start + name.len()..];
        let is_word = !before.ends_with(is_name_part) && !after.starts_with(is_name_part);
        let previous = before.split_whitespace().next_back();
        let is_target = after.starts_with('=') || matches!(previous, Some("for" | "read" | "-r"));
        is_word && is_target && after.contains([';', '&', '\n'])
    })
}

/// Returns the paths below the home directory that `code` reads. `expanded` is the home directory
/// as `pathexpand` returns it.
pub(super) fn home_paths<'a>(code: &'a str, expanded: &str) -> BTreeSet<&'a str> {
    let mut paths = BTreeSet::new();
    for line in code.lines() {
        for home in ["~", "$HOME", "${HOME}", expanded] {
            for (start, _) in line.match_indices(home) {
                let before = &line[..start];
                let Some(rest) = line[start + home.len()..].strip_prefix('/') else {
                    continue;
                };
                // The paths in `scp key host:~/key` and `ssh host 'cat ~/key'` are remote.
                let is_quoted = home != expanded && before.matches('\'').count() % 2 == 1;
                let is_remote = is_quoted || before.ends_with(':');
                let is_written = before.trim_end_matches([' ', '"']).ends_with('>');
                if !is_remote && !is_written {
                    let is_end = |c: char| c.is_whitespace() || "\"'`;&|()<>,:\\".contains(c);
                    paths.extend(rest.split(is_end).next());
                }
            }
        }
    }
    paths
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn command_reads_the_variables_that_it_does_not_set() {
        for (code, expected) in [
            ("rm -r $HOME/$A/${B}/$ENV $1", "A B ENV"),
            ("PATH=$PATH:/opt; echo $USER $TMPDIR $XDG_DATA_HOME $CI", ""),
            ("A=1; for B in 1; do read -r C; echo $A$B$C; done", ""),
            ("A=${A:-1}; test $B || B=1; echo $A $B", "A B"),
            ("NOT_A=1; ssh host echo $A \\$B", "A"),
            ("os.environ['A'], os.getenv(\"B\"), process.env.C", "A B C"),
        ] {
            assert_eq!(
                Vec::from_iter(variables(code)).join(" "),
                expected,
                "{code}"
            );
        }
    }

    #[test]
    fn only_the_scripts_that_run_are_examined() {
        let read = |path: &Path| match path.to_str()? {
            "app/bin/deploy" => Some("#!/bin/sh\n# $COMMENT\n. lib.sh\necho $A".to_owned()),
            "app/lib.sh" => Some("echo $B; sh lib.sh".to_owned()),
            "app/remote.sh" => Some("echo $C".to_owned()),
            _ => None,
        };
        let command = "scp remote.sh host: && cd bin && X=1 /bin/bash -e './deploy'";
        let code = with_scripts(command, Path::new("app"), &read);
        assert_eq!(Vec::from_iter(variables(&code)), ["A", "B"]);
    }

    #[test]
    fn remote_and_written_home_paths_do_not_count() {
        let code = "cd ~ && scp -i ~/a \"$HOME/b\" /h/c host:~/d >>~/e; ssh host 'cat ~/f'";
        assert_eq!(Vec::from_iter(home_paths(code, "/h")), ["a", "b", "c"]);
    }
}
