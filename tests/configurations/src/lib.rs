//! Helpers for the end-to-end tests of Terraform configurations.
