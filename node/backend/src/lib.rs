//! Reads and writes state files in Terraform's remote backends.
