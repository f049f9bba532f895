//! The built-in functions of Terraform's language.
