mod bodies;
mod console;
mod fake;
mod harness;
mod limits;
mod providers;
mod recorded;
