"""Declares, submits and waits for flows."""
