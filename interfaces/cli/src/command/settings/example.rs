//! A configuration file with every key, all of them commented out.

use super::keys::{Key, Keys, Kind};

/// Letters of a line.
const WIDTH: usize = 100;

const HEAD: &str = "\
# With what a member of Anneal is started: anneal serve --config FILE
#
# Each key is also a flag (--listen) and a variable (ANNEAL_LISTEN). A flag counts before the variable, and that before this file.
# What is commented out has its default. After a change: anneal config check FILE
";

/// Its text.
pub(crate) fn example() -> String {
    let mut text = HEAD.to_owned();
    let mut heading = None;
    for key in Keys::known()
        .all()
        .filter(|key| !key.argument.is_hide_set())
    {
        let own = key.argument.get_help_heading();
        if own != heading {
            text.push_str(&format!("\n# --- {} ---\n", own.unwrap_or("Others")));
            heading = own;
        }
        let help = key.argument.get_help().map(ToString::to_string);
        text.push('\n');
        text.push_str(&commented(&help.unwrap_or_default()));
        text.push_str(&format!("#{} = {}\n", key.name, value(&key)));
    }
    text
}

/// A text in lines that fit.
fn commented(text: &str) -> String {
    let mut lines = vec![String::from("#")];
    for word in text.split_whitespace() {
        let line = lines.last_mut().expect("there is always one");
        match line.len() + 1 + word.len() > WIDTH {
            true => lines.push(format!("# {word}")),
            false => {
                line.push(' ');
                line.push_str(word);
            }
        }
    }
    lines.join("\n") + "\n"
}

/// The default, or what a value looks like.
fn value(key: &Key<'_>) -> String {
    let default = key.argument.get_default_values().first();
    let default = default.map(|value| value.to_string_lossy().into_owned());
    let names = key.argument.get_value_names().unwrap_or_default();
    let name = names.first().map(ToString::to_string).unwrap_or_default();
    match (key.kind(), default) {
        (Kind::Switch, _) => "false".into(),
        (_, Some(number)) if number.parse::<u64>().is_ok() => number,
        (_, Some(text)) => format!("{text:?}"),
        (Kind::List, None) => match name.split_once('=') {
            Some((key, value)) => format!("{{ {key} = {value:?} }}"),
            None => format!("[{name:?}]"),
        },
        (Kind::One, None) => format!("{name:?}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_that_is_commented_out_is_a_key() {
        let lines = example();
        let keys = lines.lines().filter_map(|line| line.strip_prefix('#'));
        let keys = keys.filter(|line| line.starts_with(|first: char| first.is_ascii_lowercase()));
        let text: String = keys.map(|line| format!("{line}\n")).collect();
        let document = toml_edit::Document::parse(text).expect("TOML");
        let known = Keys::known();
        assert!(document.iter().count() > 25);
        assert!(document.iter().all(|(name, _)| known.get(name).is_some()));
    }
}
