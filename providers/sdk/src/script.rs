//! Hides `sh -c` scripts from process listings, because every user on a host can read the arguments
//! of all processes.
//!
//! The script is passed in an environment variable, which only the same user and root can read. The
//! variable is unset before the script's first command, so child processes do not inherit the
//! variable. Of the possible methods, `eval` affects scripts the least:
//!
//! | method | effect on scripts |
//! |---|---|
//! | standard input | commands that read stdin consume the rest of the script |
//! | a file, or a pipe at `/dev/fd/N` | `$0` changes; the script is on disk, or `/dev/fd` is required |
//! | an alias | bash does not recognize here-documents and sees a single line |
//! | `eval` of a variable | errors may have an `eval:` prefix; line numbers are unchanged |
//!
//! Some shells `exec` the last command of a `-c` script, but not the last command of an `eval`.
//! Unless the script uses `exec`, a signal sent only to the shell does not reach that command, so
//! callers must signal the process group.

/// The variable that holds the script. A long script continues in variables with a numeric suffix.
const VARIABLE: &str = "ANNEAL_SCRIPT";
/// Maximum script bytes per variable. Linux limits an environment variable to 128 KiB.
const PART_BYTES: usize = 96 * 1024;

/// The arguments and additional environment with which a program is spawned.
#[derive(Debug, PartialEq, Eq)]
pub struct SpawnArgs {
    /// The program and its arguments.
    pub arguments: Vec<String>,
    /// Variables to add to the program's environment.
    pub variables: Vec<(String, String)>,
}

/// Moves the script of an `sh -c` command from the arguments to the environment, leaving a label
/// that identifies the resource in process listings. Other commands are returned unchanged.
pub fn hide_script(program: &[String], environment: &[(String, String)]) -> SpawnArgs {
    let (shell, flag, mut rest) = match program {
        [shell, flag, script] if shell == "sh" && flag == "-c" => (shell, flag, script.as_str()),
        _ => {
            return SpawnArgs {
                arguments: program.to_vec(),
                variables: Vec::new(),
            };
        }
    };
    let mut variables = Vec::new();
    while variables.is_empty() || !rest.is_empty() {
        let (part, remainder) = rest.split_at(rest.floor_char_boundary(PART_BYTES));
        let name = match variables.len() {
            0 => VARIABLE.to_owned(),
            number => format!("{VARIABLE}_{number}"),
        };
        variables.push((name, part.to_owned()));
        rest = remainder;
    }
    let names: Vec<&str> = variables.iter().map(|(name, _)| name.as_str()).collect();
    let text: String = names.iter().map(|name| format!("${{{name}}}")).collect();
    // Separate `unset` from the script with `;` instead of a newline, so that the shell's error
    // messages report the script's original line numbers.
    let evaluated = format!(
        "eval \"unset {}; {text}\" # {}",
        names.join(" "),
        process_label(environment)
    );
    SpawnArgs {
        arguments: vec![shell.clone(), flag.clone(), evaluated],
        variables,
    }
}

/// Returns the `stack/resource action` label that identifies a process in process listings.
pub fn process_label(environment: &[(String, String)]) -> String {
    let variable = |wanted: &str| {
        let mut found = environment.iter().rev();
        found
            .find(|(name, _)| name == wanted)
            .map_or("", |(_, value)| value.as_str())
    };
    let (stack, resource) = (variable("ANNEAL_STACK"), variable("ANNEAL_RESOURCE"));
    let label = format!("{stack}/{resource} {}", variable("ANNEAL_ACTION"));
    // Replace control characters. The label is embedded in a shell comment, so any text after a
    // newline would run as a command.
    label.trim_end().replace(char::is_control, "?")
}

#[cfg(test)]
mod tests {
    use std::process::{Command, Output};

    use super::*;

    fn run(program: &SpawnArgs) -> Output {
        let mut command = Command::new(&program.arguments[0]);
        command.args(&program.arguments[1..]);
        command.envs(program.variables.iter().map(|(name, value)| (name, value)));
        command.output().unwrap()
    }

    fn run_plain_and_hidden(script: &str) -> (Output, Output) {
        let program = ["sh", "-c", script].map(str::to_owned);
        let as_given = SpawnArgs {
            arguments: program.to_vec(),
            variables: Vec::new(),
        };
        let environment = [("ANNEAL_STACK", "we\nb"), ("ANNEAL_RESOURCE", "it's")];
        let environment = environment.map(|(name, value)| (name.to_owned(), value.to_owned()));
        let hidden = hide_script(&program, &environment);
        assert!(hidden.arguments[2].ends_with(" # we?b/it's"), "{hidden:?}");
        (run(&as_given), run(&hidden))
    }

    #[test]
    fn hidden_script_behaves_like_script_argument() {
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
            let (given, hidden) = run_plain_and_hidden(script);
            assert_eq!(given, hidden, "{script}");
        }
        for script in ["true\n\nno-such-program\n", "true\nif; then\nfi"] {
            let (given, hidden) = run_plain_and_hidden(script);
            let stderr = |output: &Output| {
                let stderr = String::from_utf8(output.stderr.clone()).unwrap();
                stderr.replace("eval: ", "").replace("-c: ", "")
            };
            assert_eq!(
                (given.status, stderr(&given)),
                (hidden.status, stderr(&hidden)),
                "{script}"
            );
        }
    }

    #[test]
    fn script_may_exceed_argument_size_limit() {
        let filler = "\u{e9}".repeat(100 * 1024);
        let script = format!("x='{filler}'\nprintf %s \"$x\" | wc -c");
        let hidden = hide_script(&["sh".to_owned(), "-c".to_owned(), script], &[]);
        let printed = String::from_utf8(run(&hidden).stdout).unwrap();
        assert_eq!(printed.trim(), filler.len().to_string());
    }

    #[test]
    fn explicit_argument_list_is_unchanged() {
        let program = ["bash", "-c", "echo $0", "name"].map(str::to_owned);
        let started = hide_script(&program, &[]);
        assert_eq!(
            (started.arguments, started.variables.len()),
            (program.to_vec(), 0)
        );
    }
}
