//! Limits on the memory and work that a template can consume.

use std::{fmt, sync::Arc};

use crate::{Ceilings, ChargeResult};

/// Limits that are checked while a document is parsed and compiled. Exceeding a limit is an error,
/// never a truncation.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Limits {
    /// Maximum number of resources in a template. The cluster is benchmarked with a stack of this
    /// size.
    pub resources: usize,
    /// Maximum size of a source document in bytes. Also bounds the size of its syntax tree.
    pub text_bytes: usize,
    /// Maximum size of a scalar, an included file or a string returned by a function, in bytes.
    pub scalar_bytes: usize,
    /// Maximum nesting depth of lists and maps in a template. Bounds the recursion of the parser
    /// and of constant folding.
    pub nesting: usize,
    /// Maximum number of nodes that expanding YAML aliases may add to a document.
    pub alias_nodes: usize,
    /// Maximum bytes of scalars that expanding YAML aliases may add to a document.
    pub alias_bytes: usize,
    /// Maximum size of a single resource's compiled definition, in bytes. A definition is always
    /// replicated in one piece.
    pub definition_bytes: usize,
    /// Maximum size of a resource's compiled definition plus its source text, in bytes. The limit
    /// covers both because they are replicated together. Included files do not count.
    pub resource_bytes: usize,
    /// Maximum total size of a template's compiled definitions, in bytes.
    pub compiled_bytes: usize,
    /// Maximum number of bytes that references may pull into a single resource or output. Counts
    /// included files, parameters, attributes and function results. Without this limit, a short
    /// template could include a large file thousands of times.
    pub gathered_bytes: usize,
    /// Maximum length of a list returned by a function. For example, `repeat` builds a Cartesian
    /// product, so short inputs can produce a huge list.
    pub list_items: usize,
    /// Maximum number of steps spent on finding implicit dependencies. Each dependency found counts
    /// as a step.
    pub unwritten_dependencies: usize,
    /// Units of work that a [`Budget`](crate::Budget) allows for a template. A fixed amount is
    /// added for each resource. The default corresponds to about ten seconds.
    pub steps: u64,
    /// Memory that a [`Budget`](crate::Budget) allows for intermediate values while evaluating a
    /// template, in bytes. A fixed amount is added for each resource. Syntax trees and compiled
    /// definitions have separate limits.
    pub working_bytes: usize,
    /// Maximum number of problems to list. Further problems are only counted.
    pub problems: usize,
    /// Callback that approves additional memory use.
    pub memory: Allowance,
}

/// A callback that must approve every allocation whose size depends on the input. The default
/// approves all requests.
#[derive(Clone, Default)]
pub struct Allowance(
    Option<Arc<dyn Fn(usize) -> bool + Send + Sync>>,
    Option<Arc<Ceilings>>,
);

impl Allowance {
    /// Creates an allowance that calls `approve` with the size of each request, in bytes. After the
    /// first denial, parsing or compilation fails with an error.
    pub fn from_fn(approve: impl Fn(usize) -> bool + Send + Sync + 'static) -> Self {
        Self(Some(Arc::new(approve)), None)
    }

    /// Requests `bytes` of additional memory, and returns whether the request was approved.
    pub fn grants(&self, bytes: usize) -> bool {
        self.0.as_ref().is_none_or(|approve| approve(bytes))
    }

    /// Adds limits that the budget checks at every charge.
    #[must_use]
    pub fn with_ceilings(self, ceilings: Arc<Ceilings>) -> Self {
        Self(self.0, Some(ceilings))
    }

    /// Returns the limits that [`Self::with_ceilings`] added.
    pub fn ceilings(&self) -> Option<&Ceilings> {
        self.1.as_deref()
    }

    pub(crate) fn read_meter(&self) -> Option<u64> {
        self.ceilings()?.meter.map(|read| read())
    }

    pub(crate) fn check_ceiling(&self, bytes: usize) -> ChargeResult {
        self.ceilings()
            .map_or(Ok(()), |ceilings| ceilings.check_bytes(bytes))
    }

    pub(crate) fn check_peak(&self, bytes: usize) -> ChargeResult {
        self.ceilings()
            .map_or(Ok(()), |ceilings| ceilings.check_peak(bytes))
    }

    pub(crate) fn check_resources(&self, total: usize) -> ChargeResult {
        self.ceilings()
            .map_or(Ok(()), |ceilings| ceilings.check_resources(total))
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

/// Allowances are equal if they share the same callback.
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
    /// The highest supported value of [`nesting`](Self::nesting). Parsing recurses to this depth
    /// and must fit on a default-sized thread stack.
    pub const MAX_NESTING: usize = 1024;

    /// Returns the limit on the total number of resources inside nested templates and groups.
    ///
    /// The limit is twice [`resources`](Self::resources). In a group of templates, each template
    /// counts as a resource in addition to its contents.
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
