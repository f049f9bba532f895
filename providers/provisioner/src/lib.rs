//! Runs Terraform's provisioners: `local-exec`, `remote-exec` and `file`.
