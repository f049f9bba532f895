//! Version constraints in Terraform's syntax, such as `~> 5.0` or `>= 1.2, != 1.3.1`.

use std::fmt;
use std::str::FromStr;

use anneal_tf_value::version::VersionConstraints;
use semver::Version;
use serde::{Deserialize, Serialize};

use super::error::Error;

/// A list of conditions that a version must all satisfy. An empty constraint allows any stable
/// release.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct Constraint {
    terms: VersionConstraints,
    /// The constraint as the user wrote it.
    text: String,
}

impl Constraint {
    /// Creates a constraint that allows only `version`.
    pub fn exactly(version: &Version) -> Self {
        Self {
            terms: VersionConstraints::exactly(version),
            text: version.to_string(),
        }
    }

    /// Returns the pinned version, if the constraint has an `=` term.
    pub(super) fn exact(&self) -> Option<&Version> {
        self.terms.exact()
    }

    /// Returns `true` if `version` satisfies the constraint. A pre-release matches only if named
    /// exactly.
    pub fn allows(&self, version: &Version) -> bool {
        self.terms.allows(version)
    }
}

impl FromStr for Constraint {
    type Err = Error;

    fn from_str(text: &str) -> Result<Self, Error> {
        let text = text.trim();
        let terms = text.parse().map_err(|reason: String| {
            let message = format!("invalid version constraint `{text}`: {reason}");
            Error::permanent(
                message,
                "use Terraform's syntax, such as `~> 5.0` or `>= 1.2, < 2.0`",
            )
        })?;
        let text = text.to_owned();
        Ok(Self { terms, text })
    }
}

impl fmt::Display for Constraint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)
    }
}

impl TryFrom<String> for Constraint {
    type Error = Error;

    fn try_from(text: String) -> Result<Self, Error> {
        text.parse()
    }
}

impl From<Constraint> for String {
    fn from(constraint: Constraint) -> Self {
        constraint.text
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn allowed(constraint: &str) -> Vec<String> {
        let constraint: Constraint = constraint.parse().unwrap();
        [
            "1.0.0",
            "1.2.0",
            "1.2.9",
            "1.3.1",
            "2.0.0-beta1",
            "2.0.0",
            "2.1.0",
        ]
        .into_iter()
        .filter(|version| constraint.allows(&version.parse().unwrap()))
        .map(str::to_owned)
        .collect()
    }

    #[test]
    fn operators_match_terraform_semantics() {
        assert_eq!(allowed("").len(), 6);
        assert_eq!(allowed("~> 1.2"), ["1.2.0", "1.2.9", "1.3.1"]);
        assert_eq!(allowed("~> 1.2.1"), ["1.2.9"]);
        assert_eq!(allowed("~>1"), ["1.0.0", "1.2.0", "1.2.9", "1.3.1"]);
        assert_eq!(allowed(">= 1.2, < 2.0, != 1.3.1"), ["1.2.0", "1.2.9"]);
        assert_eq!(allowed("> 1.3.1"), ["2.0.0", "2.1.0"]);
        assert_eq!(allowed("<=1.2"), ["1.0.0", "1.2.0"]);
        assert_eq!(allowed("1.2"), ["1.2.0"]);
        assert_eq!(allowed("= 2.0"), ["2.0.0"]);
    }

    #[test]
    fn pre_release_matches_only_when_named_exactly() {
        assert_eq!(allowed(">= 2.0.0-beta1"), ["2.0.0", "2.1.0"]);
        assert_eq!(allowed("2.0.0-beta1"), ["2.0.0-beta1"]);
        assert_eq!(allowed("= 2.0.0-beta1"), ["2.0.0-beta1"]);
        assert!(allowed("2.0.0-beta2").is_empty());
    }

    #[test]
    fn invalid_constraint_is_rejected_with_reason() {
        for (written, part) in [
            ("v1.2", "write 1.2"),
            ("latest", "not a version"),
            ("1.2.3.4", "at most three"),
            (">= 1.0,", "not a version"),
            ("~> ", "not a version"),
            ("1.0.0-b_ta", "not a version"),
            ("1.x", "not a version"),
            ("99999999999999999999", "not a version"),
        ] {
            let error = written.parse::<Constraint>().unwrap_err().to_string();
            assert!(error.contains(part), "{written}: {error}");
        }
    }
}
