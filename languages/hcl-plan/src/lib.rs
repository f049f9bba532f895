//! Expands a Terraform configuration and plans its changes.
