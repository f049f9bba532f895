//! For which providers a way to get them is meant: `include` and `exclude`.

use std::str::FromStr;

use super::address::{Address, DEFAULT_HOST, read_host, read_name};

/// The providers that one way to get them is for.
#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct Reach {
    /// Only these; all if there are none.
    pub(super) include: Vec<Pattern>,
    /// Never these.
    pub(super) exclude: Vec<Pattern>,
}

impl Reach {
    /// Whether it is for this provider.
    pub(super) fn has(&self, source: &Address) -> bool {
        let is_meant = |patterns: &[Pattern]| patterns.iter().any(|one| one.fits(source));
        !is_meant(&self.exclude) && (self.include.is_empty() || is_meant(&self.include))
    }
}

/// `HOST/NAMESPACE/TYPE`, in which `*` stands for any; the host may be left out.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct Pattern {
    host: Option<String>,
    namespace: Option<String>,
    kind: Option<String>,
}

impl Pattern {
    fn fits(&self, source: &Address) -> bool {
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
            _ => return Err(format!("`{text}` has neither two nor three parts")),
        };
        let part = |part: &str, read: fn(&str) -> Result<String, String>| match part {
            "*" => Ok(None),
            part => read(part).map(Some),
        };
        Ok(Self {
            host: part(host, read_host)?,
            namespace: part(namespace, read_name)?,
            kind: part(kind, read_name)?,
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
    fn what_is_excluded_is_out_and_what_is_included_is_in() {
        let reach = Reach {
            include: patterns(&["acme/*", "example.com/*/*"]),
            exclude: patterns(&["acme/secret"]),
        };
        for (source, meant) in [
            ("acme/box", true),
            ("acme/secret", false),
            ("example.com/a/b", true),
            ("example.com/acme/secret", true),
            ("hashicorp/aws", false),
        ] {
            assert_eq!(reach.has(&source.parse().unwrap()), meant, "{source}");
        }
        assert!(Reach::default().has(&"aws".parse().unwrap()));
        let all = Reach {
            include: patterns(&["*/*/*"]),
            exclude: Vec::new(),
        };
        assert!(all.has(&"example.com/a/b".parse().unwrap()));
    }
}
