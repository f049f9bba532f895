//! Maps the claims of a verified token to roles.

use serde_json::Value;

/// An authorization rule. A token receives `roles` if its claims satisfy all `conditions`.
#[derive(Clone, Debug)]
pub(crate) struct Rule {
    pub(crate) conditions: Vec<Condition>,
    pub(crate) roles: Vec<String>,
}

/// A condition on a token: the value of `claim` must match at least one of `patterns`. If the value
/// is a list, a single matching element is enough.
#[derive(Clone, Debug)]
pub(crate) struct Condition {
    pub(crate) claim: String,
    pub(crate) patterns: Vec<String>,
}

pub(crate) fn roles(rules: &[Rule], claims: &Value) -> Vec<String> {
    let applies = |rule: &&Rule| {
        rule.conditions
            .iter()
            .all(|condition| condition.holds(claims))
    };
    let mut roles: Vec<_> = rules
        .iter()
        .filter(applies)
        .flat_map(|rule| rule.roles.clone())
        .collect();
    roles.sort();
    roles.dedup();
    roles
}

impl Condition {
    fn holds(&self, claims: &Value) -> bool {
        // Match an email address only if the provider has verified it, because many providers let
        // users enter any address.
        let verified = &claims["email_verified"];
        if self.claim == "email" && *verified != true && *verified != "true" {
            return false;
        }
        find(claims, &self.claim).is_some_and(|value| self.accepts(value))
    }

    fn accepts(&self, value: &Value) -> bool {
        let any_matches = |text: &str| self.patterns.iter().any(|pattern| matches(pattern, text));
        match value {
            Value::String(text) => any_matches(text),
            Value::Bool(_) | Value::Number(_) => any_matches(&value.to_string()),
            Value::Array(elements) => elements.iter().any(|element| self.accepts(element)),
            Value::Null | Value::Object(_) => false,
        }
    }
}

/// Looks up a claim by name, or by JSON Pointer if `claim` starts with a slash.
pub(crate) fn find<'a>(claims: &'a Value, claim: &str) -> Option<&'a Value> {
    if claim.starts_with('/') {
        claims.pointer(claim)
    } else {
        claims.get(claim)
    }
}

/// Matches the whole text against a pattern in which `*` matches any sequence of characters.
fn matches(pattern: &str, text: &str) -> bool {
    let Some((prefix, rest)) = pattern.split_once('*') else {
        return pattern == text;
    };
    let (middle, suffix) = rest.rsplit_once('*').unwrap_or(("", rest));
    let Some(text) = text
        .strip_prefix(prefix)
        .and_then(|text| text.strip_suffix(suffix))
    else {
        return false;
    };
    middle
        .split('*')
        .try_fold(text, |text, part| Some(text.split_once(part)?.1))
        .is_some()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn patterns_match_the_whole_text() {
        for (pattern, text, expected) in [
            ("web", "web", true),
            ("web", "web-admins", false),
            ("*", "", true),
            ("*@example.org", "a@example.org", true),
            ("*@example.org", "a@example.org.test", false),
            ("repo:acme/*:ref:*", "repo:acme/web:ref:main", true),
            ("repo:acme/*:ref:*", "repo:acme/web:pull_request", false),
            ("ab*ba", "aba", false),
        ] {
            assert_eq!(matches(pattern, text), expected, "{pattern} on {text}");
        }
    }
}
