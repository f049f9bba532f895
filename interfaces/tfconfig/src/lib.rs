//! Loads, plans and displays directories of Terraform configuration files.
