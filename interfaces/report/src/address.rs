//! Converts between Anneal's resource names and Terraform's resource addresses.
//!
//! The API uses names such as `module.a["eu%2Fwest"]/aws_x.y[0]`. Users know the same resource as
//! `module.a["eu/west"].aws_x.y[0]`. Text that is not the exact encoding of an address is never
//! changed, so these functions are also safe to use on the resource names of a template.

use std::borrow::Cow;

use anneal_client::{Client, Error, Read, ResourceName, StackName};
use anneal_tf_modules::address::{InstanceAddress, ResourceMode};

/// Returns `true` for the properties and attributes that Anneal adds for its own use.
pub fn is_reserved(name: &str) -> bool {
    matches!(name, "$terraform" | "$types")
}

/// Returns `true` for the resource of a data source, and for one that checks conditions, such as
/// `a.b:precondition`. Such a resource manages no object, and no plan lists it as a change.
pub(crate) fn manages_nothing(name: &str) -> bool {
    let mut suffixes = [":precondition", ":postcondition", ":validation"].into_iter();
    match suffixes.find_map(|suffix| name.strip_suffix(suffix)) {
        Some(owner) => InstanceAddress::from_resource_name(owner).is_some(),
        None => InstanceAddress::from_resource_name(name)
            .is_some_and(|address| address.resource.mode == ResourceMode::Data),
    }
}

fn is_name_char(c: char) -> bool {
    c.is_alphanumeric() || matches!(c, '_' | '-' | '.' | '/')
}

/// Returns the length of the word at the start of `text`, including instance keys in brackets.
fn word_length(text: &str) -> usize {
    let mut rest = text;
    loop {
        rest = rest.trim_start_matches(is_name_char);
        // Skip an instance key such as `["eu"]` or `[0]`. A string key ends at the next quote,
        // because encoded keys never contain quotes.
        let after_key = match rest.strip_prefix("[\"") {
            Some(key) => key.split_once('"').map(|(_, after)| after),
            None => (rest.strip_prefix('[')).map(|it| it.trim_start_matches(char::is_numeric)),
        };
        match after_key.and_then(|after| after.strip_prefix(']')) {
            Some(after) => rest = after,
            None => return text.len() - rest.len(),
        }
    }
}

/// Replaces each encoded resource name in `text` with its Terraform address. Use this for messages
/// from members, which refer to resources by their encoded names.
pub fn with_addresses(text: &str) -> Cow<'_, str> {
    if !text.contains("module.") && !text.contains("[\"") {
        return text.into();
    }
    let (mut result, mut rest) = (String::new(), text);
    while let Some(start) = rest.find(is_name_char) {
        let (before, from) = rest.split_at(start);
        let (word, after) = from.split_at(word_length(from));
        let name = word.trim_end_matches('.');
        result.push_str(before);
        match InstanceAddress::from_resource_name(name) {
            Some(address) => result.extend([&address.to_string(), &word[name.len()..]]),
            None => result.push_str(word),
        }
        rest = after;
    }
    (result + rest).into()
}

/// Formats a resource name as an argument of a suggested shell command.
pub fn shell_argument(name: &str) -> String {
    match InstanceAddress::from_resource_name(name) {
        Some(address) if name.contains('[') => {
            format!("'{}'", address.to_string().replace('\'', r"'\''"))
        }
        _ => with_addresses(name).into_owned(),
    }
}

/// Returns `true` if `argument` is the address of the resource `name`, or of a module that contains
/// the resource.
pub fn is_within(name: &str, argument: &str) -> bool {
    let address = InstanceAddress::from_resource_name(name).map(|it| it.to_string());
    let rest = address.as_deref().and_then(|it| it.strip_prefix(argument));
    let is_module = name.contains('/') && argument.starts_with("module.");
    rest.is_some_and(|rest| rest.is_empty() || (is_module && rest.starts_with('.')))
}

/// Converts a Terraform address to Anneal's resource name, keeping any suffix such as
/// `:precondition`. Returns `None` if `argument` is not a valid address.
fn encode(argument: &str) -> Option<String> {
    let suffix = argument
        .rfind(':')
        .filter(|at| !argument[*at..].contains(']'));
    let (address, suffix) = argument.split_at(suffix.unwrap_or(argument.len()));
    Some(address.parse::<InstanceAddress>().ok()?.to_resource_name() + suffix)
}

/// Returns the resource that a command-line argument selects, either by name or by address.
pub async fn select(client: &Client, stack: StackName, argument: &str) -> ResourceName {
    let literal = ResourceName::new(stack, argument);
    let Some(name) = encode(argument).filter(|name| name != argument) else {
        return literal;
    };
    // Try the argument as a literal name first, because a resource of a template may have a name
    // that looks like a Terraform address. Errors other than `NotFound` are ignored here, because
    // the caller's own request reports them.
    let read = Read {
        local: true,
        ..Read::default()
    };
    match client.show_resource(&literal, read).await {
        Err(Error::NotFound(_)) => ResourceName::new(literal.stack, name),
        _ => literal,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_in_messages_become_addresses() {
        for (name, address) in [
            (
                r#"module.a["eu%2Fwest 1"]/x.y[0]"#,
                r#"module.a["eu/west 1"].x.y[0]"#,
            ),
            (r#"x.y["%22]"]"#, r#"x.y["\"]"]"#),
            (
                "module.a/module.b[1]/data.x.y",
                "module.a.module.b[1].data.x.y",
            ),
            ("module.a/x.y:precondition", "module.a.x.y:precondition"),
        ] {
            let message = |name| format!("waiting for {name}, `{name}` and {name}.");
            assert_eq!(with_addresses(&message(name)), message(address));
            assert_eq!(encode(address).as_deref(), Some(name));
        }
    }

    #[test]
    fn other_text_is_unchanged() {
        for text in [
            "web/0/module.a",
            "/srv/module.a/main.tf",
            "module.a/b",
            "ü[\"%2F",
            "a[\"é",
        ] {
            assert_eq!(with_addresses(text), text);
        }
    }
}
