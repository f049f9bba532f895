//! The teams that share the cluster, and the roles of their tokens.

/// A team, which has its own namespace and Unix user.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Team {
    /// The namespace `web`.
    Web,
    /// The namespace `shop`.
    Shop,
}

/// The role of a job's token.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Role {
    /// Plans pull requests, and requests reviews.
    Planner,
    /// Approves reviews, and applies.
    Operator,
}

impl Team {
    /// Both teams.
    pub const ALL: [Self; 2] = [Self::Web, Self::Shop];

    /// Returns the team's namespace.
    pub fn namespace(self) -> &'static str {
        match self {
            Self::Web => "web",
            Self::Shop => "shop",
        }
    }

    /// Returns the id of the team's Unix user, which needs no account.
    pub(crate) fn user(self) -> &'static str {
        match self {
            Self::Web => "61301",
            Self::Shop => "61302",
        }
    }

    /// Returns the id of the Unix user of the team's plans.
    pub fn plan_user(self) -> &'static str {
        match self {
            Self::Web => "61311",
            Self::Shop => "61312",
        }
    }

    pub(crate) fn other(self) -> Self {
        match self {
            Self::Web => Self::Shop,
            Self::Shop => Self::Web,
        }
    }
}

impl Role {
    pub(crate) const ALL: [Self; 2] = [Self::Planner, Self::Operator];

    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Planner => "planner",
            Self::Operator => "operator",
        }
    }
}
