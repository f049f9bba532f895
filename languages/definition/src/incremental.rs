//! The result of a compilation that may leave out the resources that have not changed.

use std::any::Any;
use std::sync::Arc;

use crate::definition::Compiled;

/// A front end's private record of a compilation, from which the next compilation can tell which
/// resources are unchanged.
pub trait CompileIndex: Any + Send + Sync {
    /// Returns the estimated memory usage in bytes.
    fn bytes(&self) -> usize;
}

/// The result of [`Frontend::compile_incremental`](crate::Frontend::compile_incremental).
pub struct Incremental {
    /// The compiled stack. Resources that are unchanged since the earlier compilation may be
    /// omitted; everything else is the same as after a full compilation.
    pub compiled: Compiled,
    /// The sorted names of the earlier compilation's resources that are no longer declared, or
    /// `None` if `compiled` lists all resources.
    pub removed: Option<Vec<String>>,
    /// The index for the next compilation, or `None` if no resource can be reused.
    pub index: Option<Arc<dyn CompileIndex>>,
}

impl From<Compiled> for Incremental {
    fn from(compiled: Compiled) -> Self {
        Self {
            compiled,
            removed: None,
            index: None,
        }
    }
}
