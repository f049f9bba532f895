//! Scripts that are given as a text for `sh -c`, kept out of sight: every user of a host can read the arguments of all its
//! processes.
//!
//! The text goes to the shell in a variable, which only its own user and root can read there, and is unset before the first
//! command of the script, so that nothing inherits it. Why not otherwise:
//!
//! | way | what scripts would notice |
//! |---|---|
//! | by standard input | their commands read the rest of the script |
//! | by a file, or a pipe at `/dev/fd/N` | another `$0`; the text is on disk, or hosts without `/dev/fd` are left out |
//! | by an alias | bash finds no here-documents in it, and takes it for one line |
//! | by `eval` of a variable | error messages may have `eval:` before them, with the same line number |
//!
//! Some shells become the last program of a `-c` text, but not that of an `eval`. A signal to the shell alone doesn't reach that
//! program then, unless the script says `exec`; whoever ends it signals the group.

/// The variable with the text, and the beginning of the names of others if it is long.
const VARIABLE: &str = "ANNEAL_SCRIPT";
/// The kernel refuses a variable beyond 128 KiB.
const PART_BYTES: usize = 96 * 1024;

/// A program as it is started.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Started {
    pub(crate) arguments: Vec<String>,
    /// Beside those that it is given anyway.
    pub(crate) variables: Vec<(String, String)>,
}

/// The program without the text of a script among its arguments. They say of which resource it is instead. What was given as a
/// list of arguments stays as it is.
pub(crate) fn out_of_sight(program: &[String], environment: &[(String, String)]) -> Started {
    let (shell, flag, mut rest) = match program {
        [shell, flag, script] if shell == "sh" && flag == "-c" => (shell, flag, script.as_str()),
        _ => {
            return Started {
                arguments: program.to_vec(),
                variables: Vec::new(),
            };
        }
    };
    let mut variables = Vec::new();
    while variables.is_empty() || !rest.is_empty() {
        let (part, others) = rest.split_at(rest.floor_char_boundary(PART_BYTES));
        let name = match variables.len() {
            0 => VARIABLE.to_owned(),
            number => format!("{VARIABLE}_{number}"),
        };
        variables.push((name, part.to_owned()));
        rest = others;
    }
    let names: Vec<&str> = variables.iter().map(|(name, _)| name.as_str()).collect();
    let text: String = names.iter().map(|name| format!("${{{name}}}")).collect();
    // The text begins on the first line, so that its lines keep their numbers.
    let evaluated = format!(
        "eval \"unset {}; {text}\" # {}",
        names.join(" "),
        resource_of(environment)
    );
    Started {
        arguments: vec![shell.clone(), flag.clone(), evaluated],
        variables,
    }
}

/// The resource that a process with this environment belongs to, and the action that it is for, as an administrator reads them in
/// a list of processes.
pub(crate) fn resource_of(environment: &[(String, String)]) -> String {
    let variable = |wanted: &str| {
        let mut found = environment.iter().rev();
        found
            .find(|(name, _)| name == wanted)
            .map_or("", |(_, value)| value.as_str())
    };
    let (stack, resource) = (variable("ANNEAL_STACK"), variable("ANNEAL_RESOURCE"));
    let told = format!("{stack}/{resource} {}", variable("ANNEAL_ACTION"));
    // A comment ends with its line.
    told.trim_end().replace(char::is_control, "?")
}

#[cfg(test)]
mod tests {
    use std::process::{Command, Output};

    use super::*;

    fn run(program: &Started) -> Output {
        let mut command = Command::new(&program.arguments[0]);
        command.args(&program.arguments[1..]);
        command.envs(program.variables.iter().map(|(name, value)| (name, value)));
        command.output().unwrap()
    }

    fn both(script: &str) -> (Output, Output) {
        let program = ["sh", "-c", script].map(str::to_owned);
        let as_given = Started {
            arguments: program.to_vec(),
            variables: Vec::new(),
        };
        let environment = [("ANNEAL_STACK", "we\nb"), ("ANNEAL_RESOURCE", "it's")];
        let environment = environment.map(|(name, value)| (name.to_owned(), value.to_owned()));
        let hidden = out_of_sight(&program, &environment);
        assert!(hidden.arguments[2].ends_with(" # we?b/it's"), "{hidden:?}");
        (run(&as_given), run(&hidden))
    }

    #[test]
    fn a_script_sees_and_does_what_it_would_as_an_argument() {
        for script in [
            "",
            "# a comment",
            "#!/bin/sh\necho \"$0 $# $*\"",
            "echo a; exit 7",
            "set -e\nfalse\necho not here",
            "set -eu\ncat <<E\n$0 \\$x \"quoted\" 'too'\nE\ncat <<-\"F\"\n\t$x `no` \\\\\n\tF\necho \"$((1 + 1))\"",
            "cat <<E\nwithout an end",
            "read line; echo \"[$line]\"",
            "trap 'echo bye; exit 3' EXIT\nf() { return 4; }\nf",
            "kill -9 $$",
            "exec sh -c 'echo $0 $1; exit 5' a b",
            "env | grep -c '^ANNEAL_SCRIPT'",
            "set | grep -c '^ANNEAL_SCRIPT'",
            "echo one \\\n two; return 6",
            "echo '\u{e9}' \"a\\\\b\" $'c'",
        ] {
            let (given, hidden) = both(script);
            assert_eq!(given, hidden, "{script}");
        }
        for script in ["true\n\nno-such-program\n", "true\nif; then\nfi"] {
            let (given, hidden) = both(script);
            let told = |output: &Output| {
                let told = String::from_utf8(output.stderr.clone()).unwrap();
                told.replace("eval: ", "").replace("-c: ", "")
            };
            assert_eq!(
                (given.status, told(&given)),
                (hidden.status, told(&hidden)),
                "{script}"
            );
        }
    }

    #[test]
    fn a_script_may_be_longer_than_an_argument() {
        let filler = "\u{e9}".repeat(100 * 1024);
        let script = format!("x='{filler}'\nprintf %s \"$x\" | wc -c");
        let hidden = out_of_sight(&["sh".to_owned(), "-c".to_owned(), script], &[]);
        let printed = String::from_utf8(run(&hidden).stdout).unwrap();
        assert_eq!(printed.trim(), filler.len().to_string());
    }

    #[test]
    fn arguments_that_are_given_as_such_stay() {
        let program = ["bash", "-c", "echo $0", "name"].map(str::to_owned);
        let started = out_of_sight(&program, &[]);
        assert_eq!(
            (started.arguments, started.variables.len()),
            (program.to_vec(), 0)
        );
    }
}
