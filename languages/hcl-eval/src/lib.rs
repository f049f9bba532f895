//! An evaluator for HCL expressions.
