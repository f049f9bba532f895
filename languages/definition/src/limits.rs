//! The bounds of everything a template can make us hold or do. Knows no template language.

use std::{fmt, sync::Arc};

/// Limits that are checked while a document is parsed and compiled. Exceeding a limit is an error,
/// never a truncation.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Limits {
    /// Resources in one template. One stack of this size is what a member is measured with.
    pub resources: usize,
    /// Bytes of one source text. Also bounds what the tree of it can hold.
    pub text_bytes: usize,
    /// Bytes of one scalar, of one file, and of any string that a function makes.
    pub scalar_bytes: usize,
    /// Levels of lists and maps inside each other. Reading and folding recurse this deep.
    pub nesting: usize,
    /// Nodes that aliases may add to a text by standing for what their anchor marks.
    pub alias_nodes: usize,
    /// Bytes of scalars that aliases may add to a text.
    pub alias_bytes: usize,
    /// Bytes of one compiled definition: a definition travels to the replicas in one piece.
    pub definition_bytes: usize,
    /// Bytes of one compiled definition and of the resource's text, without its files: both travel together.
    pub resource_bytes: usize,
    /// Bytes of all compiled definitions of one template together.
    pub compiled_bytes: usize,
    /// Bytes of all that is put together for one definition or output: files, parameters, attributes, and what functions make of
    /// them. A few lines can name a large file a thousand times.
    pub gathered_bytes: usize,
    /// Items of any list that a function makes (`repeat` multiplies its lists).
    pub list_items: usize,
    /// Dependencies that are found though the template does not write them, and what it takes to look for them.
    pub unwritten_dependencies: usize,
    /// Steps of one [`Budget`](crate::Budget), beside those that each resource adds. The default is
    /// about ten seconds of work.
    pub steps: u64,
    /// Bytes of intermediate values in one [`Budget`](crate::Budget), beside those that each resource
    /// adds. Syntax trees and compiled definitions have their own limits.
    pub working_bytes: usize,
    /// Problems that are listed; the rest are only counted.
    pub problems: usize,
    /// Whom to ask before memory is used for more.
    pub memory: Allowance,
}

/// Memory is asked for before it is used, wherever it grows with what is read. By default there is always enough.
#[derive(Clone, Default)]
pub struct Allowance(Option<Arc<dyn Fn(usize) -> bool + Send + Sync>>);

impl Allowance {
    /// Asks this for each piece, in bytes. After the first no, what is read or compiled ends with an error.
    pub fn asked_of(ask: impl Fn(usize) -> bool + Send + Sync + 'static) -> Self {
        Self(Some(Arc::new(ask)))
    }

    /// Whether there is enough for so many bytes more.
    pub fn grants(&self, bytes: usize) -> bool {
        self.0.as_ref().is_none_or(|ask| ask(bytes))
    }
}

impl fmt::Debug for Allowance {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self.0 {
            Some(_) => "as granted",
            None => "unbounded",
        })
    }
}

/// Two are the same if they ask the same.
impl PartialEq for Allowance {
    fn eq(&self, other: &Self) -> bool {
        match (&self.0, &other.0) {
            (Some(one), Some(other)) => Arc::ptr_eq(one, other),
            (one, other) => one.is_none() && other.is_none(),
        }
    }
}

impl Eq for Allowance {}

const MIB: usize = 1 << 20;

impl Limits {
    /// As much [`nesting`](Self::nesting) as can be had: reading recurses this deep, on a stack of a thread's usual size.
    pub const NESTING_MOST: usize = 1024;

    /// Returns the limit on the resources in all nested templates and groups of a stack. It is twice
    /// [`resources`](Self::resources), because a member that is a template counts beside its content.
    pub fn expanded_resources(&self) -> usize {
        self.resources.saturating_mul(2)
    }
}

impl Default for Limits {
    fn default() -> Self {
        Self {
            resources: 1_000_000,
            text_bytes: 512 * MIB,
            scalar_bytes: 16 * MIB,
            nesting: 128,
            alias_nodes: 1_000_000,
            alias_bytes: 64 * MIB,
            definition_bytes: 32 * MIB,
            resource_bytes: 36 * MIB,
            compiled_bytes: 1024 * MIB,
            gathered_bytes: 256 * MIB,
            list_items: 1_000_000,
            unwritten_dependencies: 10_000_000,
            steps: 100_000_000,
            working_bytes: 1024 * MIB,
            problems: 100,
            memory: Allowance::default(),
        }
    }
}
