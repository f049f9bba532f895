//! Generates an example configuration file in which every key is commented out.

use super::keys::{ConfigKey, ConfigKeys, ValueKind};

/// Maximum line width, in characters.
const WIDTH: usize = 100;

const HEADER: &str = "\
# Configuration of an Anneal member. To use this file, run: anneal serve --config FILE
#
# Each key is also a flag (--listen) and an environment variable (ANNEAL_LISTEN). Flags override
# environment variables, which override this file. Commented-out keys use their defaults.
# To validate this file after editing, run: anneal config check FILE
";

/// Returns the contents of the example file.
pub(crate) fn example() -> String {
    let mut text = HEADER.to_owned();
    let mut heading = None;
    for key in ConfigKeys::load()
        .all()
        .filter(|key| !key.argument.is_hide_set())
    {
        let key_heading = key.argument.get_help_heading();
        if key_heading != heading {
            text.push_str(&format!(
                "\n# --- {} ---\n",
                key_heading.unwrap_or("Others")
            ));
            heading = key_heading;
        }
        let help = key.argument.get_help().map(ToString::to_string);
        text.push('\n');
        text.push_str(&commented(&help.unwrap_or_default()));
        text.push_str(&format!("#{} = {}\n", key.name, value(&key)));
    }
    text
}

/// Wraps `text` into TOML comment lines.
fn commented(text: &str) -> String {
    let mut lines = vec![String::from("#")];
    for word in text.split_whitespace() {
        let line = lines.last_mut().expect("`lines` starts with one element");
        if line.len() + 1 + word.len() > WIDTH {
            lines.push(format!("# {word}"))
        } else {
            line.push(' ');
            line.push_str(word);
        }
    }
    lines.join("\n") + "\n"
}

/// Returns the key's default value, or a placeholder that shows the expected form.
fn value(key: &ConfigKey<'_>) -> String {
    let default = key.argument.get_default_values().first();
    let default = default.map(|value| value.to_string_lossy().into_owned());
    let names = key.argument.get_value_names().unwrap_or_default();
    let name = names.first().map(ToString::to_string).unwrap_or_default();
    match (key.kind(), default) {
        (ValueKind::Switch, _) => "false".into(),
        (_, Some(number)) if number.parse::<u64>().is_ok() => number,
        (_, Some(text)) => format!("{text:?}"),
        (ValueKind::List, None) => match name.split_once('=') {
            Some((key, value)) => format!("{{ {key} = {value:?} }}"),
            None => format!("[{name:?}]"),
        },
        (ValueKind::Single, None) => format!("{name:?}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn commented_settings_are_valid_keys() {
        let lines = example();
        let keys = lines.lines().filter_map(|line| line.strip_prefix('#'));
        let keys = keys.filter(|line| line.starts_with(|first: char| first.is_ascii_lowercase()));
        let text: String = keys.map(|line| format!("{line}\n")).collect();
        let document = toml_edit::Document::parse(text).expect("TOML");
        let known = ConfigKeys::load();
        assert!(document.iter().count() > 25);
        assert!(document.iter().all(|(name, _)| known.get(name).is_some()));
    }
}
