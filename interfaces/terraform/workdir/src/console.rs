//! `anneal console`: evaluates expressions from a terminal or standard input.

mod editor;
mod input;

use std::io::{self, BufRead, IsTerminal, Read, Write};

use anneal_budget::{Budget, Limits};
use anneal_tf_eval::{Scope, evaluate_for_console};
use anneal_tf_plan::{Console, Context, Options, State};
use anneal_tf_syntax::{Diagnostics, MAX_SOURCE_BYTES, Source, has_errors, parse_expression};

use editor::{Editor, Line};
use input::Input;

const HELP: &str = "\
Type an expression to see its value, for example `cidrsubnet(\"10.0.0.0/16\", 8, 1)`.
Expressions can use the variables, locals, modules and resources of the root module.
`type(EXPRESSION)` shows a type. Input continues on the next line while a bracket is open.
To leave, type `exit` or press Ctrl-D.";

/// Runs the console until the input ends. Returns `false` if the command should exit with 1: the
/// configuration cannot be evaluated, or an expression from a pipe or file failed.
pub(crate) fn run(context: Context<'_>, options: &Options, state: &State) -> io::Result<bool> {
    let (console, diagnostics) = Console::new(context, options, state);
    let (mut out, mut errors) = (io::stdout(), io::stderr());
    print(&diagnostics, &mut errors)?;
    let Some(console) = console else {
        return Ok(false);
    };
    if has_errors(&diagnostics) {
        let warning = "warning: values that depend on the errors above are shown as unknown";
        writeln!(errors, "{warning}")?;
    }
    let scope = console.scope();
    let mut session = Session {
        scope: &scope,
        out: &mut out,
        errors: &mut errors,
    };
    let result = if io::stdin().is_terminal() {
        session.interact(&mut Editor::new()).map(|()| true)
    } else {
        session.run_script(&mut io::stdin().lock())
    };
    match result {
        // A closed output pipe, as in `anneal console | head -1`, is not an error.
        Err(error) if error.kind() == io::ErrorKind::BrokenPipe => Ok(true),
        result => result,
    }
}

fn print(diagnostics: &Diagnostics, errors: &mut dyn Write) -> io::Result<()> {
    let mut diagnostics = diagnostics.iter();
    diagnostics.try_for_each(|diagnostic| writeln!(errors, "{diagnostic}\n"))
}

#[derive(PartialEq)]
enum Outcome {
    Printed,
    Failed,
    Exit,
}

struct Session<'a> {
    scope: &'a dyn Scope,
    out: &'a mut dyn Write,
    errors: &'a mut dyn Write,
}

impl Session<'_> {
    /// Evaluates each expression of `script`, and stops at the first error.
    fn run_script(&mut self, script: &mut dyn BufRead) -> io::Result<bool> {
        let mut input = Input::default();
        loop {
            let mut bytes = Vec::new();
            // Bound the length of a line. Reading one byte past the limit lets `Input` see that the
            // line is too long. `Input` then hands the line to the parser, which reports the error.
            let mut limited = Read::take(&mut *script, MAX_SOURCE_BYTES as u64 + 1);
            if limited.read_until(b'\n', &mut bytes)? == 0 {
                return Ok(!input.is_pending() || self.respond(&input.take())? != Outcome::Failed);
            }
            let Ok(line) = str::from_utf8(&bytes) else {
                writeln!(self.errors, "error: the input is not valid UTF-8")?;
                return Ok(false);
            };
            if let Some(text) = input.push(line.trim_end_matches(['\n', '\r'])) {
                match self.respond(&text)? {
                    Outcome::Printed => {}
                    outcome => return Ok(outcome == Outcome::Exit),
                }
            }
        }
    }

    fn interact(&mut self, editor: &mut Editor) -> io::Result<()> {
        let mut input = Input::default();
        loop {
            let text = match editor.read_line(if input.is_pending() { ". " } else { "> " })? {
                Line::Text(line) => input.push(&line),
                Line::Cancelled { was_empty } if input.is_pending() || !was_empty => {
                    input.take();
                    None
                }
                Line::Cancelled { .. } | Line::End => return Ok(()),
            };
            if let Some(text) = text.filter(|text| !text.trim().is_empty())
                && self.respond(&text)? == Outcome::Exit
            {
                return Ok(());
            }
        }
    }

    fn respond(&mut self, text: &str) -> io::Result<Outcome> {
        let result = match text.trim() {
            "exit" => return Ok(Outcome::Exit),
            "help" => Ok(HELP.to_owned()),
            "" => Ok(String::new()),
            _ => self.evaluate(text),
        };
        match result {
            Ok(output) => writeln!(self.out, "{output}").map(|()| Outcome::Printed),
            Err(diagnostics) => print(&diagnostics, self.errors).map(|()| Outcome::Failed),
        }
    }

    /// Evaluates an expression and formats the result. Each expression gets a fresh evaluation
    /// budget, so the session remains usable after an expression exceeds the limits.
    fn evaluate(&self, text: &str) -> Result<String, Diagnostics> {
        let expr = parse_expression(&Source::new("<console>", text))?;
        let budget = Budget::child(&Limits::default());
        Ok(budget.run(|| evaluate_for_console(&expr, self.scope))?)
    }
}

#[cfg(test)]
mod tests {
    use anneal_tf_eval::EmptyScope;
    use anneal_tf_functions::NoHost;

    use super::*;

    fn run(script: &str) -> (bool, String, String) {
        let (mut out, mut errors) = (Vec::new(), Vec::new());
        let mut session = Session {
            scope: &EmptyScope(&NoHost),
            out: &mut out,
            errors: &mut errors,
        };
        let succeeded = session.run_script(&mut script.as_bytes()).unwrap();
        let text = |bytes| String::from_utf8(bytes).unwrap();
        (succeeded, text(out), text(errors))
    }

    #[test]
    fn script_prints_each_result_until_exit() {
        let (succeeded, out, errors) = run("1 + 1\r\n\n[\n  \"]\",\n]\ntype(1)\nexit\n3\n");
        assert_eq!(out, "2\n\n[\n  \"]\",\n]\nnumber\n");
        assert!(succeeded, "{errors}");
    }

    #[test]
    fn script_stops_at_the_first_error() {
        let (succeeded, out, errors) = run("1\n[][0]\n2\n");
        assert_eq!((succeeded, &*out), (false, "1\n"));
        assert!(errors.contains("<console>:1:3"), "{errors}");
    }

    #[test]
    fn unfinished_expression_at_the_end_is_an_error() {
        let (succeeded, out, _) = run("[1,");
        assert_eq!((succeeded, &*out), (false, ""));
    }
}
