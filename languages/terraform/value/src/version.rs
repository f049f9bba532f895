//! Version constraints in Terraform's syntax, such as `~> 5.0` or `>= 1.2, != 1.3.1`.

use std::fmt;
use std::str::FromStr;

use semver::{BuildMetadata, Prerelease, Version};

/// A list of version constraints, all of which must hold. An empty list matches every stable
/// release.
///
/// Displays in the normalized form of lock files: `>= 3.0.0, < 9.0.0`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct VersionConstraints(Vec<Term>);

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Term {
    version: Version,
    relation: Relation,
}

/// The operator of a constraint. Constraints on the same version are displayed in the order of
/// these variants.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Relation {
    Greater,
    GreaterOrEqual,
    Equal,
    /// `~> 1.2.3`, which allows 1.2.x.
    SameMinor,
    /// `~> 1.2`, which allows 1.x.
    SameMajor,
    LessOrEqual,
    Less,
    NotEqual,
}

/// The operators, longest first so that `>=` is not parsed as `>`.
const OPERATORS: [(&str, Relation); 7] = [
    ("~>", Relation::SameMajor),
    (">=", Relation::GreaterOrEqual),
    ("<=", Relation::LessOrEqual),
    ("!=", Relation::NotEqual),
    (">", Relation::Greater),
    ("<", Relation::Less),
    ("=", Relation::Equal),
];

impl VersionConstraints {
    /// Creates constraints that allow only `version`.
    pub fn exactly(version: &Version) -> Self {
        Self(vec![Term {
            version: version.clone(),
            relation: Relation::Equal,
        }])
    }

    /// Parses the constraints of a module or of `required_version`, which differ from those of a
    /// provider: a version may start with `v`, and `~> 1` has no upper bound.
    pub fn parse_lenient(text: &str) -> Result<Self, String> {
        Self::parse(text, true)
    }

    fn parse(text: &str, is_lenient: bool) -> Result<Self, String> {
        if text.trim().is_empty() {
            return Ok(Self::default());
        }
        let terms = text.split(',');
        let terms = terms.map(|term| Term::parse(term.trim(), is_lenient));
        terms.collect::<Result<_, _>>().map(Self)
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Adds the conditions of `other`.
    pub fn extend(&mut self, other: &Self) {
        self.0.extend(other.0.iter().cloned());
        self.0.sort();
        self.0.dedup();
    }

    /// Returns the pinned version, if a condition uses `=`.
    pub fn exact(&self) -> Option<&Version> {
        let pinned = self.0.iter().find(|term| term.relation == Relation::Equal);
        pinned.map(|term| &term.version)
    }

    /// Returns whether `version` satisfies all conditions. A pre-release must be named exactly.
    pub fn allows(&self, version: &Version) -> bool {
        (version.pre.is_empty() || self.exact().is_some())
            && self.0.iter().all(|term| term.allows(version))
    }
}

impl Term {
    fn allows(&self, version: &Version) -> bool {
        let order = version.cmp_precedence(&self.version);
        let same_major = version.major == self.version.major;
        match self.relation {
            Relation::Equal => order.is_eq(),
            Relation::NotEqual => order.is_ne(),
            Relation::Greater => order.is_gt(),
            Relation::GreaterOrEqual => order.is_ge(),
            Relation::Less => order.is_lt(),
            Relation::LessOrEqual => order.is_le(),
            Relation::SameMajor => order.is_ge() && same_major,
            Relation::SameMinor => {
                order.is_ge() && same_major && version.minor == self.version.minor
            }
        }
    }

    fn parse(text: &str, is_lenient: bool) -> Result<Self, String> {
        let found = OPERATORS
            .into_iter()
            .find_map(|(operator, relation)| Some((relation, text.strip_prefix(operator)?)));
        let (relation, rest) = found.unwrap_or((Relation::Equal, text));
        let rest = rest.trim();
        let (version, components) = match rest.strip_prefix('v') {
            Some(bare) if is_lenient => parse_version(bare)?,
            Some(bare) => return Err(format!("`{rest}` is not a version; write {bare}")),
            None => parse_version(rest)?,
        };
        let relation = match relation {
            Relation::SameMajor if components == 3 => Relation::SameMinor,
            Relation::SameMajor if components == 1 && is_lenient => Relation::GreaterOrEqual,
            _ => relation,
        };
        Ok(Self { version, relation })
    }
}

/// Parses a version, and also returns the number of its components. Missing components are 0.
fn parse_version(text: &str) -> Result<(Version, usize), String> {
    let (numbers, rest) = text.split_at(text.find(['-', '+']).unwrap_or(text.len()));
    let invalid = |reason: &str| format!("`{text}` is not a version{reason}");
    let numbers: Result<Vec<u64>, _> = numbers.split('.').map(str::parse).collect();
    let numbers = numbers.map_err(|_| invalid(" such as 1.2.3"))?;
    if numbers.len() > 3 {
        return Err(invalid(": expected at most three numbers, as in 1.2.3"));
    }
    let component = |index: usize| numbers.get(index).copied().unwrap_or(0);
    let (pre, build) = rest.split_once('+').unwrap_or((rest, ""));
    let pre = pre.strip_prefix('-').unwrap_or(pre);
    let version = Version {
        major: component(0),
        minor: component(1),
        patch: component(2),
        pre: Prerelease::new(pre).map_err(|error| invalid(&format!(": {error}")))?,
        build: BuildMetadata::new(build).map_err(|error| invalid(&format!(": {error}")))?,
    };
    Ok((version, numbers.len()))
}

/// Parses the constraints of a provider. The error gives the reason.
impl FromStr for VersionConstraints {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        Self::parse(text, false)
    }
}

impl fmt::Display for VersionConstraints {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut normalized = Self::default();
        normalized.extend(self);
        let terms: Vec<_> = normalized.0.iter().map(Term::to_string).collect();
        f.write_str(&terms.join(", "))
    }
}

impl fmt::Display for Term {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let version = &self.version;
        match self.relation {
            Relation::Equal => version.fmt(f),
            Relation::SameMajor => write!(f, "~> {}.{}", version.major, version.minor),
            Relation::SameMinor => write!(f, "~> {version}"),
            Relation::Greater => write!(f, "> {version}"),
            Relation::GreaterOrEqual => write!(f, ">= {version}"),
            Relation::LessOrEqual => write!(f, "<= {version}"),
            Relation::Less => write!(f, "< {version}"),
            Relation::NotEqual => write!(f, "!= {version}"),
        }
    }
}
