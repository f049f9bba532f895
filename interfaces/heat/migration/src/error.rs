//! The error type for migrations between Heat and Anneal.

/// An error while planning or performing a stack's migration between Heat and Anneal.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// A request to Anneal failed.
    #[error(transparent)]
    Anneal(#[from] anneal_client::Error),
    /// A request to Heat or another OpenStack service failed.
    #[error("{message}")]
    Cloud {
        /// The HTTP status, or `None` if the service did not respond.
        status: Option<u16>,
        message: String,
    },
    /// The migration stopped because continuing is unsafe or impossible, for the reason in
    /// `message`.
    #[error("{message}")]
    Refused {
        message: String,
        /// Suggested next step. Empty if no hint applies.
        hint: String,
    },
}

impl Error {
    pub(crate) fn refused(message: impl Into<String>, hint: impl Into<String>) -> Self {
        Self::Refused {
            message: message.into(),
            hint: hint.into(),
        }
    }

    pub(crate) fn changed(name: &str) -> Self {
        Self::refused(
            format!("{name} has changed since the preview, and was not moved"),
            "run the command again",
        )
    }

    /// Returns whether Heat rejected a request without acting on it.
    pub(crate) fn is_rejection(&self) -> bool {
        matches!(
            self,
            Self::Cloud {
                status: Some(400 | 403 | 413),
                ..
            }
        )
    }
}
