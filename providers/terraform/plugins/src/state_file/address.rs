//! Resource addresses and provider references, as written in state files.

use serde_json::Value as Json;

/// Formats the address of a resource instance, such as `module.net.aws_subnet.a["x"]`.
pub fn address(module: Option<&str>, kind: &str, name: &str, key: Option<&Json>) -> String {
    let module = module.map(|module| format!("{module}."));
    let key = match key {
        None | Some(Json::Null) => String::new(),
        Some(key) => format!("[{key}]"),
    };
    format!("{}{kind}.{name}{key}", module.unwrap_or_default())
}

/// Removes the instance keys from a module path. For example, `module.net["a"].module.b[0]` becomes
/// `module.net.module.b`.
pub(super) fn without_keys(module: &str) -> String {
    let mut bare = String::new();
    let mut chars = module.chars();
    while let Some(found) = chars.next() {
        if found != '[' {
            bare.push(found);
            continue;
        }
        let (mut quoted, mut escaped) = (false, false);
        for within in chars.by_ref() {
            match within {
                _ if escaped => escaped = false,
                '\\' if quoted => escaped = true,
                '"' => quoted = !quoted,
                ']' if !quoted => break,
                _ => {}
            }
        }
    }
    bare
}

/// A reference to the provider configuration that a resource uses.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Provider {
    /// The provider's address, such as `registry.terraform.io/hashicorp/aws`.
    pub source: String,
    /// The configuration's alias, if any.
    pub alias: Option<String>,
}

impl Provider {
    /// Parses `provider["registry.terraform.io/hashicorp/aws"].west`, or the form `provider.aws`
    /// used before Terraform 0.13. A leading module path is ignored.
    pub fn read(text: &str) -> Option<Self> {
        let alias = |rest: &str| rest.strip_prefix('.').map(str::to_owned);
        if let Some((_, rest)) = text.split_once("provider[\"") {
            let (source, rest) = rest.split_once("\"]")?;
            return Some(Self {
                source: source.to_owned(),
                alias: alias(rest),
            });
        }
        let (before, rest) = text.rsplit_once("provider.")?;
        if !before.is_empty() && !before.ends_with('.') {
            return None;
        }
        let (name, rest) = match rest.find('.') {
            Some(at) => rest.split_at(at),
            None => (rest, ""),
        };
        Some(Self {
            source: format!("registry.terraform.io/hashicorp/{name}"),
            alias: alias(rest),
        })
    }
}

impl std::fmt::Display for Provider {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "provider[\"{}\"]", self.source)?;
        match &self.alias {
            Some(alias) => write!(f, ".{alias}"),
            None => Ok(()),
        }
    }
}

/// The components of an [`address`].
#[derive(Clone, Debug, PartialEq)]
pub struct AddressParts {
    /// The containing module, or `None` for the root module.
    pub module: Option<String>,
    /// The resource type.
    pub kind: String,
    /// The resource name.
    pub name: String,
    /// The `count` index or `for_each` key, if any.
    pub key: Option<Json>,
}

impl AddressParts {
    /// Formats the components as an address.
    pub fn address(&self) -> String {
        let (module, key) = (self.module.as_deref(), self.key.as_ref());
        address(module, &self.kind, &self.name, key)
    }

    /// Splits an address into its components. Returns `None` if the address is invalid.
    pub fn parse(address: &str) -> Option<Self> {
        let (own, key) = match address.strip_suffix(']') {
            Some(open) => {
                let at = open.match_indices('[').map(|(at, _)| at);
                // A string key may contain brackets, so find the `[` that is followed by a valid
                // JSON value.
                let mut found = at.filter_map(|at| {
                    let key: Json = serde_json::from_str(open.get(at + 1..)?).ok()?;
                    Some((open.get(..at)?, Some(key)))
                });
                found.next_back()?
            }
            None => (address, None),
        };
        let (rest, name) = own.rsplit_once('.')?;
        let (module, kind) = match rest.rsplit_once('.') {
            Some((module, kind)) => (Some(module.to_owned()), kind),
            None => (None, rest),
        };
        let is_word = |word: &str| {
            let is_part = |c: char| c.is_alphanumeric() || c == '_' || c == '-';
            !word.is_empty() && word.chars().all(is_part)
        };
        let is_module = module.as_ref().is_none_or(|it| it.starts_with("module."));
        (is_word(name) && is_word(kind) && is_module).then(|| Self {
            module,
            kind: kind.to_owned(),
            name: name.to_owned(),
            key,
        })
    }
}
