//! Provides a compiler for all types currently known to the cluster: the built-in types and the
//! types that workers declare.

use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex, PoisonError},
};

use anneal_provider_core::Registry;
use anneal_statemachine::id::Text;
use anneal_store::replica::Replica;
use anneal_worker::{
    provider::WorkerProvider,
    scope::{own_declarations, visible_schemas},
};
use bytes::Bytes;

use super::prepare::Compiler;

type WorkerSchemas = Arc<BTreeMap<Text, Bytes>>;
/// Compilers by namespace. The namespaces without types of their own share the key "".
type Compilers = BTreeMap<String, Compiler>;

/// Caches a compiler that knows the resource types that workers currently provide. Clones share the
/// cache.
#[derive(Clone)]
pub struct CompilerCache {
    /// Compiler for the built-in types only.
    pub built_in: Compiler,
    /// Compilers that include the worker types, valid until those types change.
    with_workers: Arc<Mutex<(WorkerSchemas, Compilers)>>,
}

impl CompilerCache {
    pub fn new(built_in: Compiler) -> Self {
        Self {
            built_in,
            with_workers: Arc::default(),
        }
    }

    /// Returns a compiler for the types that `namespace` can use.
    pub fn current(&self, replica: &Replica, namespace: &str) -> Compiler {
        let types = replica.read(|state| Arc::clone(state.declared_types()));
        if types.is_empty() {
            return self.built_in.clone();
        }
        let cached = self.with_workers.lock();
        let mut cached = cached.unwrap_or_else(PoisonError::into_inner);
        if !Arc::ptr_eq(&cached.0, &types) {
            *cached = (Arc::clone(&types), Compilers::new());
        }
        let key = own_declarations(&types, namespace)
            .next()
            .map_or("", |_| namespace);
        let compiler = cached.1.entry(key.to_owned());
        compiler
            .or_insert_with(|| with_workers(&self.built_in, &types, key))
            .clone()
    }
}

fn with_workers(built_in: &Compiler, types: &WorkerSchemas, namespace: &str) -> Compiler {
    let mut registry = Registry::clone(&built_in.registry);
    for schema in visible_schemas(types, namespace) {
        if let Err(error) = registry.add(Arc::new(WorkerProvider::schema_only(schema))) {
            // A worker's type can collide with a built-in type that a newer release has added. The
            // built-in type takes precedence.
            anneal_telemetry::error!(double = %error, "ignoring a worker type whose name is already registered");
        }
    }
    Compiler {
        limits: Arc::clone(&built_in.limits),
        compliant: Arc::clone(&built_in.compliant),
        output_reader: built_in.output_reader.clone(),
        ..Compiler::new(Arc::clone(&built_in.frontend), Arc::new(registry))
    }
}
