"""Runs the calls that a cluster assigns. This package knows nothing about how flows are declared."""
