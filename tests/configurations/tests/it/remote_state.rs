//! Outputs of other stacks.
