"""Property values for the generated cases, by service."""
