"""Sends the same templates and updates to Heat and to Anneal, and compares the results."""
