//! `anneal completion`: scripts that complete commands and flags in a shell, and the names of stacks and resources, for which
//! they ask this program again.

use std::time::Duration;

use anneal_client::{Client, Read};
use clap::{Arg, Args, Command, CommandFactory, ValueEnum};
use clap_complete::Shell;

use crate::call::Call;
use crate::command::Cli;
use crate::embedded::Purpose;
use crate::exit::Outcome;
use crate::output::Out;
use crate::refusal::failure;

/// Somebody has pressed a key, and waits.
pub(crate) const PATIENCE: Duration = Duration::from_secs(1);

/// Asks for names where they come next, in Bash.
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

/// The same in Zsh, where [`ZSH_PLACE`] calls it.
const ZSH: &str = r#"
_anneal_names() {
    local -a typed names
    typed=(${(z)LBUFFER})
    [[ "$LBUFFER" == *[[:space:]] ]] || typed[-1]=()
    names=(${(f)"$("${typed[1]}" completion names -- "${(@)typed[2,-1]}" 2>/dev/null)"})
    compadd -a names
}
"#;
/// What the generated script does for a name, and the mark that it is a stack's or resource's.
const ZSH_PLACE: (&str, &str) = (":_default'", ":_anneal_names'");

/// The same in Fish.
const FISH: &str = "
complete -c anneal -a '(set -l typed (commandline -opc); $typed[1] completion names -- $typed[2..-1] 2>/dev/null)'
";

/// Prints a completion script.
#[derive(Debug, Args)]
#[command(
    after_help = "For this session:     source <(anneal completion bash)\n\
For every session:    anneal completion bash > ~/.local/share/bash-completion/completions/anneal"
)]
pub(crate) struct Completion {
    /// The shell: bash, zsh or fish
    #[arg(value_enum, hide_possible_values = true)]
    shell: KnownShell,

    /// With `names`: what was typed before, without the program
    #[arg(hide = true, trailing_var_arg = true, allow_hyphen_values = true)]
    words: Vec<String>,
}

#[derive(Debug, Clone, Copy, ValueEnum)]
enum KnownShell {
    Bash,
    Zsh,
    Fish,
    /// The names that can come next on a command line, one a line; for the scripts.
    #[value(hide = true)]
    Names,
}

impl Completion {
    /// Prints the script.
    pub(crate) async fn run(self, call: &Call) -> Outcome {
        let script = match self.shell {
            KnownShell::Bash => generated(Shell::Bash) + BASH,
            KnownShell::Zsh => with_names(&generated(Shell::Zsh)),
            KnownShell::Fish => generated(Shell::Fish) + FISH,
            KnownShell::Names => {
                // Whoever completes a word wants no error messages.
                let _ = print_names(call, &self.words).await;
                return Ok(());
            }
        };
        let mut out = Out::new();
        out.bytes(script.as_bytes())?;
        out.done()
    }
}

fn generated(shell: Shell) -> String {
    // The generator takes a writer and panics when it fails, so it gets one that cannot.
    let mut script = Vec::new();
    clap_complete::generate(shell, &mut Cli::command(), "anneal", &mut script);
    String::from_utf8_lossy(&script).into_owned()
}

/// The script for Zsh with names where a stack or resource is to be named. Its first line must stay the first.
fn with_names(script: &str) -> String {
    let (first, rest) = script.split_once('\n').unwrap_or((script, ""));
    let mut text = format!("{first}\n{ZSH}");
    for line in rest.lines() {
        let spec = line.trim_start_matches(['\'', ':']);
        let is_name = line.starts_with('\'')
            && ["stack -- ", "name -- ", "resource -- "]
                .iter()
                .any(|name| spec.starts_with(name));
        match is_name {
            true => text.push_str(&line.replace(ZSH_PLACE.0, ZSH_PLACE.1)),
            false => text.push_str(line),
        }
        text.push('\n');
    }
    text
}

/// What comes next on a command line.
#[derive(Debug, PartialEq, Eq)]
enum Next {
    Stack,
    ResourceOf(String),
}

async fn print_names(call: &Call, words: &[String]) -> Outcome {
    let Some(next) = next(words) else {
        return Ok(());
    };
    call.with(Purpose::Look, async |client| {
        let names = names(call, client, next).await?;
        let mut out = Out::new();
        for name in names.iter().filter(|name| is_plain(name)) {
            out.line(name)?;
        }
        out.done()
    })
    .await
}

/// The first page of them: more than anybody looks through.
async fn names(call: &Call, client: &Client, next: Next) -> Outcome<Vec<String>> {
    let names = match next {
        Next::Stack => {
            let mut stacks = client.list_stacks(Some(call.namespace()), false);
            let page = stacks.next().await.map_err(failure)?.unwrap_or_default();
            page.into_iter().map(|stack| stack.name).collect()
        }
        Next::ResourceOf(stack) => {
            let stack = call.stack(&stack);
            let mut resources = client.list_resources(&stack, Read::default(), true);
            let page = resources.next().await.map_err(failure)?.unwrap_or_default();
            page.into_iter().map(|resource| resource.name).collect()
        }
    };
    Ok(names)
}

/// Whether a shell takes a name as it is.
fn is_plain(name: &str) -> bool {
    let plain = |c: char| c.is_alphanumeric() || matches!(c, '_' | '-' | '.' | '/');
    name.chars().all(plain)
}

/// What can come after these words, if it is a name of something that the cluster has.
fn next(words: &[String]) -> Option<Next> {
    let mut tree = Cli::command();
    // So that every command knows the flags that all of them take.
    tree.build();
    let mut command = &tree;
    let mut given: Vec<&String> = Vec::new();
    let mut words = words.iter();
    while let Some(word) = words.next() {
        if let Some(flag) = flag(command, word) {
            // Another cluster or namespace has other names.
            if matches!(flag.get_id().as_str(), "endpoints" | "namespace") {
                return None;
            }
            let is_apart = flag.get_action().takes_values() && !flag.is_require_equals_set();
            if is_apart && !word.contains('=') {
                // Its value may be what is being typed.
                words.next()?;
            }
        } else if word == "=" {
            // Bash takes `--wait=30s` for three words.
            words.next()?;
        } else if let Some(inner) = command.find_subcommand(word) {
            command = inner;
        } else if !word.starts_with('-') {
            given.push(word);
        }
    }
    let next = command.get_positionals().nth(given.len())?;
    match next.get_id().as_str() {
        "stack" | "name" => Some(Next::Stack),
        "resource" => given
            .first()
            .map(|stack| Next::ResourceOf((*stack).clone())),
        _ => None,
    }
}

/// The flag that a word is, with or without a value in it.
fn flag<'a>(command: &'a Command, word: &str) -> Option<&'a Arg> {
    let name = word.split('=').next().unwrap_or_default();
    let is_it = |arg: &&Arg| match name.strip_prefix("--") {
        Some(long) => !long.is_empty() && arg.get_long() == Some(long),
        None => name.len() == 2 && name.starts_with('-') && arg.get_short() == name.chars().nth(1),
    };
    command.get_arguments().find(is_it)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_are_offered_where_one_comes_next() {
        let stack = Some(Next::Stack);
        let resource = Some(Next::ResourceOf("web".into()));
        for (words, expected) in [
            ("stack show", &stack),
            ("stack show -o json", &stack),
            ("stack delete --wait", &stack),
            ("stack delete --wait = 30s", &stack),
            ("down", &stack),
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
