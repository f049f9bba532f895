//! The provider protocol and the built-in provider.
