//! Rewrites Terraform configuration files in the canonical style.
