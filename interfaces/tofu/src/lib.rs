//! OpenTofu's command line: its arguments, texts and machine-readable output.
