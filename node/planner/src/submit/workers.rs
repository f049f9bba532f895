//! The compiler for all types that the cluster knows now: the built-in ones, and those of workers, as these describe them.

use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex, PoisonError},
};

use anneal_provider::Registry;
use anneal_statemachine::id::Text;
use anneal_store::replica::Replica;
use anneal_worker::{provider::WorkerTypes, types::declared_schemas};
use bytes::Bytes;

use super::prepare::Compiler;

type Types = Arc<BTreeMap<Text, Bytes>>;

/// Clones share what was worked out.
#[derive(Clone)]
pub(crate) struct Compilers {
    /// With the built-in types alone.
    pub(crate) built_in: Compiler,
    /// With those of workers too, as long as they are the same.
    with_workers: Arc<Mutex<Option<(Types, Compiler)>>>,
}

impl Compilers {
    pub(crate) fn new(built_in: Compiler) -> Self {
        Self {
            built_in,
            with_workers: Arc::default(),
        }
    }

    /// The one for what this replica knows.
    pub(crate) fn now(&self, replica: &Replica) -> Compiler {
        let types = replica.read(|state| Arc::clone(state.declared_types()));
        if types.is_empty() {
            return self.built_in.clone();
        }
        let known = self.with_workers.lock();
        let mut known = known.unwrap_or_else(PoisonError::into_inner);
        match &*known {
            Some((before, compiler)) if Arc::ptr_eq(before, &types) => compiler.clone(),
            _ => {
                let compiler = with_workers(&self.built_in, &types);
                *known = Some((types, compiler.clone()));
                compiler
            }
        }
    }
}

fn with_workers(built_in: &Compiler, types: &Types) -> Compiler {
    let mut registry = Registry::clone(&built_in.registry);
    for schema in declared_schemas(types) {
        if let Err(double) = registry.add(Arc::new(WorkerTypes::known(schema))) {
            // A later release has a type of its own of that name.
            anneal_telemetry::error!(%double, "templates can't have this type of a worker");
        }
    }
    Compiler {
        limits: Arc::clone(&built_in.limits),
        ..Compiler::new(Arc::clone(&built_in.frontend), Arc::new(registry))
    }
}
