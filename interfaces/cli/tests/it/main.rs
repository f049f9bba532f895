//! Integration tests of the `anneal` command.

mod authorship;
mod canned;
mod configuration;
mod embedded;
mod encrypted;
mod existing_objects;
mod first_run;
mod follow;
mod input_files;
mod labels;
mod manual;
mod plan;
mod preview_values;
mod program;
mod providers;
mod refresh;
mod released;
mod renamed;
mod replacement;
mod status;
mod superseded;
mod surface_answers;
mod surface_help;
mod terminal;
mod terraform_configuration;
mod tls;
