//! Lifecycle settings, drift and consent.
