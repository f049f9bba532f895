//! `anneal completion`: generates shell completion scripts. The scripts call back into this binary
//! to complete stack and resource names.

use std::time::Duration;

use anneal_client::{Client, Read};
use clap::{Arg, Args, Command, CommandFactory, ValueEnum};
use clap_complete::Shell;

use crate::client_error::failure;
use crate::command::Cli;
use crate::context::CliContext;
use crate::embedded::Purpose;
use crate::exit::Outcome;
use crate::output::Out;

/// Request timeout for name lookups. Short, because the user is waiting at the prompt.
pub(crate) const LOOKUP_TIMEOUT: Duration = Duration::from_secs(1);

/// Bash wrapper that adds stack and resource names to the generated completions.
const BASH: &str = r#"
_anneal_or_names() {
    _anneal "$@"
    local current="${COMP_WORDS[COMP_CWORD]}" name names=()
    [[ "$current" == -* ]] && return
    while IFS= read -r name; do
        [[ "$name" == "$current"* ]] && names+=("$name")
    done < <("$1" completion names -- "${COMP_WORDS[@]:1:COMP_CWORD-1}" 2>/dev/null)
    [[ ${#names[@]} -gt 0 ]] && COMPREPLY=("${names[@]}")
}
complete -F _anneal_or_names -o bashdefault -o default anneal
"#;

/// Zsh function that completes stack and resource names. [`ZSH_SUBSTITUTION`] edits the script that
/// clap generates, so that the script calls this function.
const ZSH: &str = r#"
_anneal_names() {
    local -a typed names
    typed=(${(z)LBUFFER})
    [[ "$LBUFFER" == *[[:space:]] ]] || typed[-1]=()
    names=(${(f)"$("${typed[1]}" completion names -- "${(@)typed[2,-1]}" 2>/dev/null)"})
    compadd -a names
}
"#;
/// A `(search, replacement)` pair for the Zsh script that clap generates. The replacement makes
/// stack and resource arguments complete with `_anneal_names` instead of Zsh's default completer.
const ZSH_SUBSTITUTION: (&str, &str) = (":_default'", ":_anneal_names'");

/// Fish rule that completes stack and resource names.
const FISH: &str = "
complete -c anneal -a '(set -l typed (commandline -opc); $typed[1] completion names -- $typed[2..-1] 2>/dev/null)'
";

/// Arguments of `anneal completion`.
#[derive(Debug, Args)]
#[command(
    after_help = "For this session:     source <(anneal completion bash)\n\
For every session:    anneal completion bash > ~/.local/share/bash-completion/completions/anneal"
)]
pub(crate) struct Completion {
    /// Shell to generate the script for: bash, zsh or fish
    #[arg(value_enum, hide_possible_values = true)]
    shell: KnownShell,

    /// With `names`: the words typed so far, excluding the program name
    #[arg(hide = true, trailing_var_arg = true, allow_hyphen_values = true)]
    words: Vec<String>,
}

#[derive(Debug, Clone, Copy, ValueEnum)]
enum KnownShell {
    Bash,
    Zsh,
    Fish,
    /// Print the candidate names for the next argument, one per line. Used by the scripts.
    #[value(hide = true)]
    Names,
}

impl Completion {
    pub(crate) async fn run(self, ctx: &CliContext) -> Outcome {
        let script = match self.shell {
            KnownShell::Bash => generate_script(Shell::Bash) + BASH,
            KnownShell::Zsh => add_zsh_name_completion(&generate_script(Shell::Zsh)),
            KnownShell::Fish => generate_script(Shell::Fish) + FISH,
            KnownShell::Names => {
                // Error messages would garble the prompt, so ignore failures.
                let _ = print_names(ctx, &self.words).await;
                return Ok(());
            }
        };
        let mut out = Out::new();
        out.bytes(script.as_bytes())?;
        out.finish()
    }
}

fn generate_script(shell: Shell) -> String {
    // `clap_complete::generate` panics on write errors, so write to an in-memory buffer instead of
    // standard output.
    let mut script = Vec::new();
    clap_complete::generate(shell, &mut Cli::command(), "anneal", &mut script);
    String::from_utf8_lossy(&script).into_owned()
}

/// Adds stack and resource name completion to the generated Zsh script. The `#compdef` line must
/// remain the first line.
fn add_zsh_name_completion(script: &str) -> String {
    let (first, rest) = script.split_once('\n').unwrap_or((script, ""));
    let mut text = format!("{first}\n{ZSH}");
    for line in rest.lines() {
        let spec = line.trim_start_matches(['\'', ':']);
        let is_name = line.starts_with('\'')
            && ["stack -- ", "name -- ", "resource -- "]
                .iter()
                .any(|name| spec.starts_with(name));
        if is_name {
            text.push_str(&line.replace(ZSH_SUBSTITUTION.0, ZSH_SUBSTITUTION.1))
        } else {
            text.push_str(line)
        }
        text.push('\n');
    }
    text
}

/// The kind of name expected as the next argument.
#[derive(Debug, PartialEq, Eq)]
enum ExpectedName {
    Stack,
    ResourceOf(String),
}

async fn print_names(ctx: &CliContext, words: &[String]) -> Outcome {
    let Some(next) = next(words) else {
        return Ok(());
    };
    ctx.with_session(Purpose::RequestOnly, async |client| {
        let names = names(ctx, client, next).await?;
        let mut out = Out::new();
        for name in names.iter().filter(|name| is_plain(name)) {
            out.line(name)?;
        }
        out.finish()
    })
    .await
}

/// Fetches stack or resource names for shell completion. Reads only the first page of results,
/// which is enough at a prompt.
async fn names(ctx: &CliContext, client: &Client, next: ExpectedName) -> Outcome<Vec<String>> {
    let names = match next {
        ExpectedName::Stack => {
            let mut stacks = client.list_stacks(Some(ctx.namespace()), false);
            let page = stacks.next().await.map_err(failure)?.unwrap_or_default();
            page.into_iter().map(|stack| stack.name).collect()
        }
        ExpectedName::ResourceOf(stack) => {
            let stack = ctx.stack(&stack);
            let mut resources = client.list_resources(&stack, Read::default(), true);
            let page = resources.next().await.map_err(failure)?.unwrap_or_default();
            page.into_iter().map(|resource| resource.name).collect()
        }
    };
    Ok(names)
}

/// Returns `true` if the name needs no shell quoting.
fn is_plain(name: &str) -> bool {
    let plain = |c: char| c.is_alphanumeric() || matches!(c, '_' | '-' | '.' | '/');
    name.chars().all(plain)
}

/// Determines whether the argument after `words` is a stack name or a resource name.
fn next(words: &[String]) -> Option<ExpectedName> {
    let mut tree = Cli::command();
    // `build` copies the global flags into every subcommand, so that the lookups below find them.
    tree.build();
    let mut command = &tree;
    let mut positionals: Vec<&String> = Vec::new();
    let mut words = words.iter();
    while let Some(word) = words.next() {
        if let Some(flag) = flag(command, word) {
            // Offer no names if the command line has `--endpoints` or `--namespace`. The name
            // lookup does not use these flags, so it would query the wrong cluster or namespace.
            if matches!(flag.get_id().as_str(), "endpoints" | "namespace") {
                return None;
            }
            let takes_separate_value =
                flag.get_action().takes_values() && !flag.is_require_equals_set();
            if takes_separate_value && !word.contains('=') {
                // Skip the flag's value. If the value is missing, the user is typing it now, so
                // offer no stack or resource names.
                words.next()?;
            }
        } else if word == "=" {
            // Bash splits `--wait=30s` into `--wait`, `=` and `30s`. Skip the value, so that it is
            // not counted as a positional argument.
            words.next()?;
        } else if let Some(inner) = command.find_subcommand(word) {
            command = inner;
        } else if !word.starts_with('-') {
            positionals.push(word);
        }
    }
    let next = command.get_positionals().nth(positionals.len())?;
    match next.get_id().as_str() {
        "stack" | "name" | "source" => Some(ExpectedName::Stack),
        "resource" => positionals
            .first()
            .map(|stack| ExpectedName::ResourceOf((*stack).clone())),
        _ => None,
    }
}

/// Finds the flag that `word` refers to, ignoring any `=VALUE` suffix.
fn flag<'a>(command: &'a Command, word: &str) -> Option<&'a Arg> {
    let name = word.split('=').next().unwrap_or_default();
    let matches_name = |arg: &&Arg| match name.strip_prefix("--") {
        Some(long) => !long.is_empty() && arg.get_long() == Some(long),
        None => name.len() == 2 && name.starts_with('-') && arg.get_short() == name.chars().nth(1),
    };
    command.get_arguments().find(matches_name)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_are_completed_only_at_name_positions() {
        let stack = Some(ExpectedName::Stack);
        let resource = Some(ExpectedName::ResourceOf("web".into()));
        for (words, expected) in [
            ("stack show", &stack),
            ("stack show -o json", &stack),
            ("stack delete --wait", &stack),
            ("stack delete --wait = 30s", &stack),
            ("destroy", &stack),
            ("up -f web.yaml", &stack),
            ("resource show", &stack),
            ("resource show web", &resource),
            ("resource retry --wait=30s web", &resource),
            ("stack show web", &None),
            ("stack", &None),
            ("up -f", &None),
            ("stack show --namespace other", &None),
            ("cluster promote", &None),
        ] {
            let words: Vec<String> = words.split(' ').map(String::from).collect();
            assert_eq!(&next(&words), expected, "{words:?}");
        }
    }
}
