//! The types of programs that a template's `providers` name, beside those that are built in: each is asked for when the compiler
//! meets it. Knows no such program.
//!
//! Blocks; to be used on a thread that knows its runtime.

use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex, OnceLock, PoisonError},
    time::Duration,
};

use anneal_definition::{self as template, Catalog, MapCatalog, ParameterValues};
use anneal_provider::{Hosts, Provider, Registry, is_hosted};
use anneal_statemachine::{command::SetResource, level::Feature};
use serde_json::Value;
use tokio::runtime::Handle;

use super::{catalog::type_schema, prepare::Compiler, refusal::Refused};

/// A provider may have to be fetched: the largest have 200 MB.
const CHOSEN_WITHIN: Duration = Duration::from_secs(5 * 60);
/// The largest providers need some seconds to tell what they have, on a busy machine more.
const TOLD_WITHIN: Duration = Duration::from_secs(90);

/// Waits for an answer, but not for ever: only a few submissions are worked out at a time.
fn within<T>(
    longest: Duration,
    source: &str,
    answer: impl Future<Output = Result<T, String>>,
) -> Result<T, String> {
    let answer = async { tokio::time::timeout(longest, answer).await };
    let answer = Handle::current().block_on(answer);
    let late = |_| format!("{source} does not answer within {} s", longest.as_secs());
    answer.map_err(late)?
}

/// All types that one submission may name.
pub(super) struct Programs<'a> {
    built_in: &'a MapCatalog,
    hosts: Option<&'a Arc<dyn Hosts>>,
    /// The parameter values of the revision before, with what was chosen then.
    before: Option<&'a ParameterValues>,
    /// Whoever declares this is known to another service, and may have nothing run on the members' machines.
    is_for_a_visitor: bool,
    /// By source.
    chosen: Mutex<BTreeMap<String, Chosen>>,
    types: Types,
}

#[derive(Clone)]
struct Chosen {
    versions: String,
    program: Value,
    names: Arc<Vec<String>>,
}

impl<'a> Programs<'a> {
    pub(super) fn of(
        compiler: &'a Compiler,
        before: Option<&'a ParameterValues>,
        is_for_a_visitor: bool,
    ) -> Self {
        Self {
            built_in: &compiler.catalog,
            hosts: compiler.registry.hosts(),
            before,
            is_for_a_visitor,
            chosen: Mutex::default(),
            types: Types::default(),
        }
    }

    fn chosen(&self) -> std::sync::MutexGuard<'_, BTreeMap<String, Chosen>> {
        self.chosen.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The registry, with every type that was met.
    pub(super) fn registry(&self, registry: &Arc<Registry>) -> Arc<Registry> {
        let mut met = self.types.all().peekable();
        if met.peek().is_none() {
            return Arc::clone(registry);
        }
        let mut registry = Registry::clone(registry);
        for known in met {
            if let Err(double) = registry.add(Arc::clone(&known.provider)) {
                anneal_telemetry::error!(%double, "a type was met twice");
            }
        }
        Arc::new(registry)
    }

    fn load(&self, name: &str) -> Option<&Known> {
        let programs = self.chosen().clone();
        let (source, program) = programs
            .iter()
            .find(|(_, program)| program.names.iter().any(|known| known == name))?;
        let names = [name];
        let types = self.hosts?.types(&program.program, &names);
        let provider = within(TOLD_WITHIN, source, types)
            .inspect_err(|why| {
                anneal_telemetry::warn!(type_name = name, why, "its schema can't be had")
            })
            .ok()?;
        let mut schema = type_schema(provider.schemas().first()?);
        schema.source = Some(source.clone());
        Some(self.types.add(Known {
            name: name.to_owned(),
            schema,
            provider,
            next: OnceLock::new(),
        }))
    }
}

impl Catalog for Programs<'_> {
    fn resource_type(&self, name: &str) -> Option<&template::TypeSchema> {
        if !is_hosted(name) {
            return self.built_in.resource_type(name);
        }
        let known = self.types.find(name).or_else(|| self.load(name));
        known.map(|known| &known.schema)
    }

    fn type_names(&self) -> Box<dyn Iterator<Item = &str> + '_> {
        let met = self.types.all().map(|known| &*known.name);
        Box::new(self.built_in.type_names().chain(met))
    }

    fn host(&self, source: &str, versions: &str) -> Result<Value, String> {
        if self.is_for_a_visitor {
            return Err(format!(
                "{source} would run on the members' machines, which only a token of this cluster allows"
            ));
        }
        let Some(hosts) = self.hosts else {
            return Err(format!(
                "this cluster was built without Terraform's providers, so there is no {source}"
            ));
        };
        if let Some(known) = self.chosen().get(source) {
            return match versions.is_empty() || versions == known.versions {
                true => Ok(known.program.clone()),
                false => Err(format!(
                    "a stack has one version of {source}, and {:?} is wanted elsewhere",
                    known.versions
                )),
            };
        }
        let before = self
            .before
            .and_then(|values| template::provider::program_of(values, source));
        let program = within(
            CHOSEN_WITHIN,
            source,
            hosts.choose(source, versions, before),
        )?;
        let names = within(TOLD_WITHIN, source, hosts.names(&program))?;
        let chosen = Chosen {
            versions: versions.to_owned(),
            program: program.clone(),
            names: Arc::new(names),
        };
        self.chosen().insert(source.to_owned(), chosen);
        Ok(program)
    }

    fn hosted_names(&self) -> Vec<String> {
        let chosen = self.chosen();
        let names = chosen.values().flat_map(|program| program.names.iter());
        names.cloned().collect()
    }
}

/// Not every member of an older cluster knows types that programs bring.
pub(super) fn check_hosted(level: u32, resources: &[SetResource]) -> Result<(), Refused> {
    let definitions = resources.iter().filter_map(|it| it.definition.as_ref());
    let mut types = definitions.map(|definition| &definition.type_name);
    let hosted = types.find(|type_name| is_hosted(type_name));
    match hosted.filter(|_| level < Feature::ProgramsBringTypes.since()) {
        Some(type_name) => Err(Refused::Argument(format!(
            "members of an earlier release know no {type_name}; first raise the cluster's feature level: `anneal cluster upgrade`"
        ))),
        None => Ok(()),
    }
}

/// Types in the order in which they were met. One that was added stays where it is, so it can be lent while others follow.
#[derive(Default)]
struct Types {
    first: OnceLock<Box<Known>>,
}

struct Known {
    name: String,
    schema: template::TypeSchema,
    provider: Arc<dyn Provider>,
    next: OnceLock<Box<Known>>,
}

impl Types {
    fn all(&self) -> impl Iterator<Item = &Known> {
        std::iter::successors(self.first.get(), |known| known.next.get()).map(|known| &**known)
    }

    fn find(&self, name: &str) -> Option<&Known> {
        self.all().find(|known| known.name == name)
    }

    fn add(&self, known: Known) -> &Known {
        let mut known = Box::new(known);
        let mut place = &self.first;
        loop {
            match place.set(known) {
                Ok(()) => return place.get().expect("it was set"),
                Err(back) => known = back,
            }
            place = &place.get().expect("another one is there").next;
        }
    }
}
