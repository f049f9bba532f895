//! Stores the results of expensive subexpressions between evaluations.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use anneal_tf_syntax::{Expr, Traversal};
use anneal_tf_value::Value;

/// Strings up to this [`Value::size`] are compared by content. A size of 8 corresponds to about 256
/// bytes.
const MAX_COMPARED_SIZE: usize = 8;

/// The latest results of expensive subexpressions.
///
/// Without a memo, `element(aws_subnet.a[*].id, count.index)` builds the list for each instance,
/// which takes quadratic time. A result is reused only while its references resolve to the same
/// values, so all scopes with the same host can share a memo.
#[derive(Default)]
pub struct Memo(Mutex<BTreeMap<usize, Arc<Entry>>>);

pub(crate) struct Entry {
    /// Keeps the cached expression's syntax tree alive. The cache key is the memory address of a
    /// node in that tree, and must not be reused by another allocation.
    pub(crate) _owner: Expr,
    /// The subexpression's references to names that are defined outside of the subexpression.
    /// `None` if the subexpression may call an impure function, in which case the result cannot be
    /// reused.
    pub(crate) references: Option<Arc<[Traversal]>>,
    /// The value that each entry of `references` had when `result` was computed.
    pub(crate) inputs: Vec<Value>,
    pub(crate) result: Value,
}

impl Entry {
    /// Returns whether `inputs` match the stored inputs.
    ///
    /// Values are compared by pointer, which takes constant time. Short strings are also compared
    /// by content, because values such as `path.module` are allocated again on each lookup.
    pub(crate) fn has_inputs(&self, inputs: &[Value]) -> bool {
        self.inputs.iter().zip(inputs).all(|(old, new)| {
            let is_shared = std::ptr::eq(old.data(), new.data()) && old.marks() == new.marks();
            is_shared || (old.as_str().is_some() && old.size() <= MAX_COMPARED_SIZE && old == new)
        })
    }
}

impl Memo {
    pub(crate) fn get(&self, address: usize) -> Option<Arc<Entry>> {
        self.entries().get(&address).cloned()
    }

    pub(crate) fn insert(&self, address: usize, entry: Entry) {
        self.entries().insert(address, Arc::new(entry));
    }

    fn entries(&self) -> MutexGuard<'_, BTreeMap<usize, Arc<Entry>>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
