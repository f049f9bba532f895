//! Terraform's type system and values.
