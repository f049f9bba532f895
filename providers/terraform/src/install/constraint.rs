//! Which versions are wanted, as Terraform writes it: `~> 5.0`, or `>= 1.2, != 1.3.1`.

use std::fmt;
use std::str::FromStr;

use semver::{BuildMetadata, Prerelease, Version};
use serde::{Deserialize, Serialize};

use super::error::Error;

/// Terms that a version has to meet, all of them. None means any release.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct Constraint {
    terms: Vec<Term>,
    /// As it was written.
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
    /// `~>`: at least this, and below that.
    Near(Version),
}

/// Longer words first, so that none is taken for the beginning of another.
const RELATIONS: [(&str, Relation); 6] = [
    (">=", Relation::GreaterOrEqual),
    ("<=", Relation::LessOrEqual),
    ("!=", Relation::NotEqual),
    (">", Relation::Greater),
    ("<", Relation::Less),
    ("=", Relation::Equal),
];

impl Constraint {
    /// Only this version.
    pub fn exactly(version: &Version) -> Self {
        Self {
            terms: vec![Term {
                relation: Relation::Equal,
                version: version.clone(),
            }],
            text: version.to_string(),
        }
    }

    /// The only version that is wanted, if it is named.
    pub(super) fn exact(&self) -> Option<&Version> {
        let named = |term: &&Term| term.relation == Relation::Equal;
        self.terms.iter().find(named).map(|term| &term.version)
    }

    /// Whether a version is one of those that are wanted. A pre-release is, only if it is named exactly.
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
            Relation::Near(end) => order.is_ge() && version.cmp_precedence(end).is_lt(),
        }
    }

    fn parse(text: &str) -> Result<Self, String> {
        if let Some(rest) = text.strip_prefix("~>") {
            let (version, numbers) = read_version(rest.trim())?;
            // `~> 1.2.3` keeps 1.2, and `~> 1.2` keeps 1.
            let end = if numbers == 3 {
                Version::new(version.major, version.minor.saturating_add(1), 0)
            } else {
                Version::new(version.major.saturating_add(1), 0, 0)
            };
            let relation = Relation::Near(end);
            return Ok(Self { relation, version });
        }
        let found = RELATIONS
            .into_iter()
            .find_map(|(word, relation)| Some((relation, text.strip_prefix(word)?)));
        let (relation, rest) = found.unwrap_or((Relation::Equal, text));
        let (version, _) = read_version(rest.trim())?;
        Ok(Self { relation, version })
    }
}

/// A version and how many numbers were written; those left out are 0.
fn read_version(text: &str) -> Result<(Version, usize), String> {
    let end = text.find(['-', '+']).unwrap_or(text.len());
    let (numbers, rest) = text.split_at(end);
    let wrong = |why: &str| format!("`{text}` is no version{why}");
    if let Some(bare) = text.strip_prefix('v') {
        return Err(wrong(&format!(": write {bare}")));
    }
    let read = |number: &str| number.parse::<u64>().map_err(|_| wrong(" such as 1.2.3"));
    let numbers = numbers
        .split('.')
        .map(read)
        .collect::<Result<Vec<_>, _>>()?;
    let at = |place: usize| numbers.get(place).copied().unwrap_or(0);
    if numbers.len() > 3 {
        return Err(wrong(": it has more than three numbers"));
    }
    let (pre, build) = rest.split_once('+').unwrap_or((rest, ""));
    let pre = pre.strip_prefix('-').unwrap_or(pre);
    Ok((
        Version {
            major: at(0),
            minor: at(1),
            patch: at(2),
            pre: Prerelease::new(pre).map_err(|error| wrong(&format!(": {error}")))?,
            build: BuildMetadata::new(build).map_err(|error| wrong(&format!(": {error}")))?,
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
        let terms = terms.map_err(|why| {
            let message = format!("`{text}` says no versions: {why}");
            Error::lasting(
                message,
                "write it as Terraform does: ~> 5.0, or >= 1.2, < 2.0",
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
    fn terms_mean_what_they_mean_to_terraform() {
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
    fn a_pre_release_has_to_be_named_exactly() {
        assert_eq!(allowed(">= 2.0.0-beta1"), ["2.0.0", "2.1.0"]);
        assert_eq!(allowed("2.0.0-beta1"), ["2.0.0-beta1"]);
        assert_eq!(allowed("= 2.0.0-beta1"), ["2.0.0-beta1"]);
        assert!(allowed("2.0.0-beta2").is_empty());
    }

    #[test]
    fn what_says_no_version_is_refused_in_words() {
        for (written, part) in [
            ("v1.2", "write 1.2"),
            ("latest", "no version"),
            ("1.2.3.4", "more than three"),
            (">= 1.0,", "no version"),
            ("~> ", "no version"),
            ("1.0.0-b_ta", "no version"),
            ("1.x", "no version"),
            ("99999999999999999999", "no version"),
        ] {
            let error = written.parse::<Constraint>().unwrap_err().to_string();
            assert!(error.contains(part), "{written}: {error}");
        }
    }
}
