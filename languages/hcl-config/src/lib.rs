//! Decodes and checks the modules of a Terraform configuration.
