//! Plans and compiles Terraform configurations on a member.
