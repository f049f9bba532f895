//! Re-exports the message catalog, and defines the frozen encoding in which messages are [`stored`].

pub mod stored;

pub use anneal_message::*;
