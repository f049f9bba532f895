//! Version constraints in Terraform's syntax, such as `~> 5.0` or `>= 1.2, != 1.3.1`.

use std::fmt;
use std::str::FromStr;

use semver::{BuildMetadata, Prerelease, Version};
use serde::{Deserialize, Serialize};

use super::error::Error;

/// A list of conditions that a version must all satisfy. An empty constraint allows any stable
/// release.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct Constraint {
    terms: Vec<Term>,
    /// The constraint as the user wrote it.
    text: String,
}

#[derive(Clone, Debug, PartialEq, Eq)]
struct Term {
    relation: Relation,
    version: Version,
}

#[derive(Clone, Debug, PartialEq, Eq)]
enum Relation {
    Equal,
    NotEqual,
    Greater,
    GreaterOrEqual,
    Less,
    LessOrEqual,
    /// The `~>` operator. Holds the exclusive upper bound.
    Pessimistic(Version),
}

/// The comparison operators, longest first so that `>=` is not parsed as `>`.
const OPERATORS: [(&str, Relation); 6] = [
    (">=", Relation::GreaterOrEqual),
    ("<=", Relation::LessOrEqual),
    ("!=", Relation::NotEqual),
    (">", Relation::Greater),
    ("<", Relation::Less),
    ("=", Relation::Equal),
];

impl Constraint {
    /// Creates a constraint that allows only `version`.
    pub fn exactly(version: &Version) -> Self {
        Self {
            terms: vec![Term {
                relation: Relation::Equal,
                version: version.clone(),
            }],
            text: version.to_string(),
        }
    }

    /// Returns the pinned version, if the constraint has an `=` term.
    pub(super) fn exact(&self) -> Option<&Version> {
        let named = |term: &&Term| term.relation == Relation::Equal;
        self.terms.iter().find(named).map(|term| &term.version)
    }

    /// Returns `true` if `version` satisfies the constraint. A pre-release matches only if named
    /// exactly.
    pub fn allows(&self, version: &Version) -> bool {
        let named = self.terms.iter().any(|term| {
            term.relation == Relation::Equal && term.version.cmp_precedence(version).is_eq()
        });
        (version.pre.is_empty() || named) && self.terms.iter().all(|term| term.allows(version))
    }
}

impl Term {
    fn allows(&self, version: &Version) -> bool {
        let order = version.cmp_precedence(&self.version);
        match &self.relation {
            Relation::Equal => order.is_eq(),
            Relation::NotEqual => order.is_ne(),
            Relation::Greater => order.is_gt(),
            Relation::GreaterOrEqual => order.is_ge(),
            Relation::Less => order.is_lt(),
            Relation::LessOrEqual => order.is_le(),
            Relation::Pessimistic(end) => order.is_ge() && version.cmp_precedence(end).is_lt(),
        }
    }

    fn parse(text: &str) -> Result<Self, String> {
        if let Some(rest) = text.strip_prefix("~>") {
            let (version, numbers) = parse_version(rest.trim())?;
            // `~> 1.2.3` allows 1.2.x, and `~> 1.2` allows 1.x.
            let end = if numbers == 3 {
                Version::new(version.major, version.minor.saturating_add(1), 0)
            } else {
                Version::new(version.major.saturating_add(1), 0, 0)
            };
            let relation = Relation::Pessimistic(end);
            return Ok(Self { relation, version });
        }
        let found = OPERATORS
            .into_iter()
            .find_map(|(word, relation)| Some((relation, text.strip_prefix(word)?)));
        let (relation, rest) = found.unwrap_or((Relation::Equal, text));
        let (version, _) = parse_version(rest.trim())?;
        Ok(Self { relation, version })
    }
}

/// Parses a version, and also returns how many components were given. Missing components default to
/// 0.
fn parse_version(text: &str) -> Result<(Version, usize), String> {
    let end = text.find(['-', '+']).unwrap_or(text.len());
    let (numbers, rest) = text.split_at(end);
    let invalid = |reason: &str| format!("`{text}` is not a version{reason}");
    if let Some(bare) = text.strip_prefix('v') {
        return Err(invalid(&format!("; write {bare}")));
    }
    let read = |number: &str| number.parse::<u64>().map_err(|_| invalid(" such as 1.2.3"));
    let numbers = numbers
        .split('.')
        .map(read)
        .collect::<Result<Vec<_>, _>>()?;
    let at = |place: usize| numbers.get(place).copied().unwrap_or(0);
    if numbers.len() > 3 {
        return Err(invalid(": more than three components"));
    }
    let (pre, build) = rest.split_once('+').unwrap_or((rest, ""));
    let pre = pre.strip_prefix('-').unwrap_or(pre);
    Ok((
        Version {
            major: at(0),
            minor: at(1),
            patch: at(2),
            pre: Prerelease::new(pre).map_err(|error| invalid(&format!(": {error}")))?,
            build: BuildMetadata::new(build).map_err(|error| invalid(&format!(": {error}")))?,
        },
        numbers.len(),
    ))
}

impl FromStr for Constraint {
    type Err = Error;

    fn from_str(text: &str) -> Result<Self, Error> {
        let text = text.trim();
        let terms = match text {
            "" => Ok(Vec::new()),
            _ => text
                .split(',')
                .map(|term| Term::parse(term.trim()))
                .collect(),
        };
        let terms = terms.map_err(|reason| {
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
            ("1.2.3.4", "more than three"),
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
