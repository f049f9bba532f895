//! The names of providers: `HOST/NAMESPACE/TYPE`, of which the first two may be left out.

use std::fmt;
use std::path::PathBuf;
use std::str::FromStr;

use serde::{Deserialize, Serialize};

use super::error::Error;

/// The registry of providers that name none.
pub(super) const DEFAULT_HOST: &str = "registry.terraform.io";
/// The namespace of providers that name none.
const DEFAULT_NAMESPACE: &str = "hashicorp";
/// Names are parts of paths, and no file system takes longer ones.
const PART_MAX_BYTES: usize = 200;

/// The full name of a provider. Its text is `registry.terraform.io/hashicorp/aws`, also in JSON.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct Address {
    host: String,
    namespace: String,
    kind: String,
}

impl Address {
    /// The registry that knows it, `registry.terraform.io`; may have a port.
    pub fn host(&self) -> &str {
        &self.host
    }

    /// Whose it is, `hashicorp`.
    pub fn namespace(&self) -> &str {
        &self.namespace
    }

    /// What Terraform calls its type, `aws`: the names of its resource types begin with it.
    pub fn kind(&self) -> &str {
        &self.kind
    }

    /// Where it lies below a folder of providers.
    pub(super) fn path(&self) -> PathBuf {
        [&self.host, &self.namespace, &self.kind].iter().collect()
    }

    /// What the name of its program begins with.
    pub(super) fn program(&self) -> String {
        format!("terraform-provider-{}", self.kind)
    }
}

impl FromStr for Address {
    type Err = Error;

    fn from_str(text: &str) -> Result<Self, Error> {
        let wrong = |why: &str| {
            let message = format!("`{text}` names no provider: {why}");
            Error::lasting(message, "write it as hashicorp/aws or HOST/NAMESPACE/TYPE")
        };
        let parts: Vec<&str> = text.split('/').collect();
        let (host, namespace, kind) = match parts[..] {
            [kind] => (DEFAULT_HOST, DEFAULT_NAMESPACE, kind),
            [namespace, kind] => (DEFAULT_HOST, namespace, kind),
            [host, namespace, kind] => (host, namespace, kind),
            _ => return Err(wrong("it has more than three parts")),
        };
        let host = read_host(host).map_err(|why| wrong(&why))?;
        let namespace = read_name(namespace).map_err(|why| wrong(&why))?;
        let kind = read_name(kind).map_err(|why| wrong(&why))?;
        if let Some(rest) = kind.strip_prefix("terraform-provider-") {
            let why = format!("`terraform-provider-` is left out, so the last part is `{rest}`");
            return Err(wrong(&why));
        }
        if (namespace.as_str(), kind.as_str()) == (DEFAULT_NAMESPACE, "terraform") {
            return Err(wrong(
                "it is a part of Terraform itself, and there is no program of it",
            ));
        }
        Ok(Self {
            host,
            namespace,
            kind,
        })
    }
}

/// A namespace or a type, in small letters as Terraform compares them.
pub(super) fn read_name(part: &str) -> Result<String, String> {
    let name = part.to_lowercase();
    let known = |c: char| c.is_ascii_alphanumeric() || c == '-';
    if name.is_empty() {
        return Err("a part of it is empty".to_owned());
    }
    if name.len() > PART_MAX_BYTES {
        return Err(format!(
            "a part of it is longer than {PART_MAX_BYTES} bytes"
        ));
    }
    if !name.chars().all(known) || name.starts_with('-') || name.ends_with('-') {
        return Err(format!(
            "`{part}` may have letters, digits and single dashes between them only"
        ));
    }
    Ok(name)
}

/// A host name, with a port or without one.
pub(super) fn read_host(part: &str) -> Result<String, String> {
    let host = part.to_lowercase();
    let (name, port) = host.split_once(':').unwrap_or((&host, "443"));
    let is_label = |label: &str| {
        let known = |c: char| c.is_ascii_alphanumeric() || c == '-';
        !label.is_empty() && label.chars().all(known)
    };
    if host.len() > PART_MAX_BYTES || !name.split('.').all(is_label) || port.parse::<u16>().is_err()
    {
        return Err(format!("`{part}` is no name of a host"));
    }
    // As Terraform writes it: the port that everybody uses is not a part of the name.
    Ok(host.strip_suffix(":443").unwrap_or(&host).to_owned())
}

impl fmt::Display for Address {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}/{}", self.host, self.namespace, self.kind)
    }
}

impl TryFrom<String> for Address {
    type Error = Error;

    fn try_from(text: String) -> Result<Self, Error> {
        text.parse()
    }
}

impl From<Address> for String {
    fn from(address: Address) -> Self {
        address.to_string()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_left_out_is_as_terraform_has_it() {
        for (written, full) in [
            ("aws", "registry.terraform.io/hashicorp/aws"),
            ("Acme/Cloud-2", "registry.terraform.io/acme/cloud-2"),
            ("example.com:443/a/b", "example.com/a/b"),
            ("localhost:8080/a/b", "localhost:8080/a/b"),
        ] {
            let address: Address = written.parse().unwrap();
            assert_eq!(address.to_string(), full);
            let json = serde_json::to_string(&address).unwrap();
            assert_eq!(json, format!("\"{full}\""));
            assert_eq!(serde_json::from_str::<Address>(&json).unwrap(), address);
        }
    }

    #[test]
    fn what_is_no_name_is_refused_in_words() {
        for (written, part) in [
            ("", "empty"),
            ("a/b/c/d", "more than three"),
            ("../b", "may have letters"),
            ("a/..", "may have letters"),
            ("../a/b", "no name of a host"),
            ("a_b/c", "may have letters"),
            ("acme/", "empty"),
            ("example.com:x/a/b", "no name of a host"),
            ("hashicorp/terraform-provider-aws", "the last part is `aws`"),
            ("terraform", "Terraform itself"),
        ] {
            let error = written.parse::<Address>().unwrap_err().to_string();
            assert!(error.contains(part), "{written}: {error}");
        }
    }
}
