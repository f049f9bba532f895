//! Importing and exporting Terraform state.
