//! Computed provider configurations, and ephemeral and write-only values.
