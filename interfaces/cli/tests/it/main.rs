//! Integration tests of the `anneal` command.

mod as_saved;
mod canned;
mod configuration;
mod embedded;
mod encrypted;
mod follow;
mod labels;
mod look;
mod manners;
mod newcomers;
mod preview_values;
mod program;
mod providers;
mod released;
mod renamed;
mod replacement;
mod superseded;
mod surface_answers;
mod surface_help;
mod tls;
mod what_is_there;
mod who;
