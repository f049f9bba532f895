//! A parser for the native and JSON syntaxes of HCL.
