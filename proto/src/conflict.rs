//! Facts that contradict a run.
//!
//! A conflict travels among the warnings of a plan, as a [`v1::Problem`] with the severity
//! `conflict`. Unlike a warning, it stops the apply unless the user has accepted it.

use std::fmt;

use crate::v1;

const SEVERITY: &str = "conflict";
const WAY_OUT: &str = "way_out";
const ACCEPTABLE: &str = "acceptable";

macro_rules! conflict_codes {
    ($(#[doc = $description:literal] $variant:ident = $code:literal,)+) => {
        /// The class of a conflict. The codes are public API and never change.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        #[non_exhaustive]
        pub enum ConflictCode {
            $(#[doc = $description] $variant,)+
        }

        impl ConflictCode {
            /// Every code, with its description for the reference manual.
            pub const ALL: &'static [(&'static str, &'static str)] =
                &[$(($code, $description.trim_ascii())),+];

            /// Returns the code as the API shows it.
            pub fn as_str(self) -> &'static str {
                match self {
                    $(Self::$variant => $code,)+
                }
            }
        }
    };
}

conflict_codes! {
    /// The working directory keeps a generated file whose source the checkout has deleted.
    OrphanedFile = "orphaned_file",
    /// The stack of this name belongs to a template in another repository.
    OtherRepository = "other_repository",
    /// No namespace is named, but this directory applied the stack in another than the default.
    OtherNamespace = "other_namespace",
    /// The root has no stack, but its history contains the commit from which another stack was applied.
    RemoteChanged = "remote_changed",
    /// The name of a new stack decides between credential rules, but nobody has chosen that name.
    DerivedStackName = "derived_stack_name",
    /// The plan would store the identity of the role that only plans have.
    PlanRoleStored = "plan_role_stored",
}

/// A fact that contradicts a run, and the way to resolve it.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Conflict {
    /// A [`ConflictCode`], or a code of a later release.
    pub code: String,
    /// The contradicting fact, as a phrase in lower case without a final period.
    pub fact: String,
    /// The command or the edit that resolves the conflict.
    pub way_out: String,
    /// Whether a user who has seen the conflict may apply the plan all the same.
    pub is_acceptable: bool,
}

impl Conflict {
    /// Creates a conflict that the user may accept.
    pub fn new(code: ConflictCode, fact: impl Into<String>, way_out: impl Into<String>) -> Self {
        Self {
            code: code.as_str().to_owned(),
            fact: fact.into(),
            way_out: way_out.into(),
            is_acceptable: true,
        }
    }

    /// Makes the way out the only way: the plan can be shown, but never applied.
    #[must_use]
    pub fn unacceptable(mut self) -> Self {
        self.is_acceptable = false;
        self
    }

    /// Returns the conflict that `problem` carries, if any.
    pub fn of(problem: &v1::Problem) -> Option<Self> {
        problem.is_conflict().then(|| Self {
            code: problem.code.clone(),
            fact: problem.message.clone(),
            way_out: problem.argument(WAY_OUT).unwrap_or_default().to_owned(),
            is_acceptable: problem.argument(ACCEPTABLE) == Some("true"),
        })
    }

    /// Returns the conflicts among `problems`.
    pub fn among(problems: &[v1::Problem]) -> Vec<Self> {
        problems.iter().filter_map(Self::of).collect()
    }

    /// Returns whether the `accepted` codes of a request cover this conflict.
    pub fn is_covered_by(&self, accepted: &[String]) -> bool {
        self.is_acceptable && accepted.contains(&self.code)
    }
}

/// Writes the code and the fact.
impl fmt::Display for Conflict {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{SEVERITY}[{}]: {}", self.code, self.fact)
    }
}

impl From<Conflict> for v1::Problem {
    fn from(conflict: Conflict) -> Self {
        Self {
            severity: SEVERITY.to_owned(),
            rendered: format!("{conflict}\n  {}", conflict.way_out),
            code: conflict.code,
            message: conflict.fact,
            arguments: [
                (WAY_OUT.to_owned(), conflict.way_out),
                (ACCEPTABLE.to_owned(), conflict.is_acceptable.to_string()),
            ]
            .into(),
            ..Self::default()
        }
    }
}

impl v1::Problem {
    /// Returns whether the problem carries a [`Conflict`].
    pub fn is_conflict(&self) -> bool {
        self.severity == SEVERITY
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn conflict() -> Conflict {
        Conflict::new(ConflictCode::RemoteChanged, "fact", "way out")
    }

    #[test]
    fn conflict_survives_as_a_problem() {
        for conflict in [conflict(), conflict().unacceptable()] {
            let problems = [v1::Problem::default(), conflict.clone().into()];
            assert_eq!(Conflict::among(&problems), [conflict]);
        }
    }

    #[test]
    fn only_its_own_code_accepts_an_acceptable_conflict() {
        let accepted = ["remote_changed".to_owned()];
        assert!(conflict().is_covered_by(&accepted));
        assert!(!conflict().is_covered_by(&["other_repository".to_owned()]));
        assert!(!conflict().unacceptable().is_covered_by(&accepted));
    }
}
