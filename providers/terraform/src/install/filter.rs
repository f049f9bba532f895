//! The `include` and `exclude` patterns of a provider installation method.

use std::str::FromStr;

use super::address::{Address, DEFAULT_HOST, parse_host, parse_name};

/// Restricts an installation method to certain providers.
#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct ProviderFilter {
    /// Patterns for the providers that may be installed with this installation method. An empty
    /// list includes all providers.
    pub(super) include: Vec<Pattern>,
    /// Providers that the method never applies to. Takes precedence over `include`.
    pub(super) exclude: Vec<Pattern>,
}

impl ProviderFilter {
    /// Returns `true` if the installation method applies to `source`.
    pub(super) fn allows(&self, source: &Address) -> bool {
        let any_match = |patterns: &[Pattern]| patterns.iter().any(|one| one.matches(source));
        !any_match(&self.exclude) && (self.include.is_empty() || any_match(&self.include))
    }
}

/// An address pattern of the form `[HOST/]NAMESPACE/TYPE`, in which any part may be the wildcard
/// `*`.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct Pattern {
    host: Option<String>,
    namespace: Option<String>,
    kind: Option<String>,
}

impl Pattern {
    fn matches(&self, source: &Address) -> bool {
        let fits = |wanted: &Option<String>, part| wanted.as_deref().is_none_or(|one| one == part);
        fits(&self.host, source.host())
            && fits(&self.namespace, source.namespace())
            && fits(&self.kind, source.kind())
    }
}

impl FromStr for Pattern {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let parts: Vec<&str> = text.split('/').collect();
        let (host, namespace, kind) = match parts[..] {
            [namespace, kind] => (DEFAULT_HOST, namespace, kind),
            [host, namespace, kind] => (host, namespace, kind),
            _ => {
                return Err(format!(
                    "`{text}` must have the form NAMESPACE/TYPE or HOST/NAMESPACE/TYPE"
                ));
            }
        };
        let part = |part: &str, read: fn(&str) -> Result<String, String>| match part {
            "*" => Ok(None),
            part => read(part).map(Some),
        };
        Ok(Self {
            host: part(host, parse_host)?,
            namespace: part(namespace, parse_name)?,
            kind: part(kind, parse_name)?,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn patterns(texts: &[&str]) -> Vec<Pattern> {
        texts.iter().map(|text| text.parse().unwrap()).collect()
    }

    #[test]
    fn exclude_takes_precedence_over_include() {
        let reach = ProviderFilter {
            include: patterns(&["acme/*", "example.com/*/*"]),
            exclude: patterns(&["acme/secret"]),
        };
        for (source, expected) in [
            ("acme/box", true),
            ("acme/secret", false),
            ("example.com/a/b", true),
            ("example.com/acme/secret", true),
            ("hashicorp/aws", false),
        ] {
            assert_eq!(reach.allows(&source.parse().unwrap()), expected, "{source}");
        }
        assert!(ProviderFilter::default().allows(&"aws".parse().unwrap()));
        let all = ProviderFilter {
            include: patterns(&["*/*/*"]),
            exclude: Vec::new(),
        };
        assert!(all.allows(&"example.com/a/b".parse().unwrap()));
    }
}
