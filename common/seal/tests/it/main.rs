//! Integration tests of encryption at rest.

mod seals;
