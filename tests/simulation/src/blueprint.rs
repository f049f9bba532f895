//! Generates random stack declarations (blueprints), which are small resource graphs, and random
//! edits to them.
//!
//! Definitions are encoded in a format that only this module and the simulated engines read. This
//! module must not depend on the state machine's behaviour.

use std::collections::{BTreeMap, BTreeSet};

use anneal_statemachine::command::{
    Blob, Consent, Definition, DeletionPolicy, Difference, DriftPolicy, Hook, Policy,
    Reference as StateReference, ReplacementPolicy, SetResource, TypeTraits,
};
use anneal_statemachine::digest::{blob_digest, definition_digest};
use bytes::Bytes;

use super::rng::SimRng;
use super::world::{ObjectProperties, ProviderCapabilities};

/// A reference to another resource, as `(resource name, attribute name)`. The attribute `id` refers
/// to the resource itself, like `get_resource` in a template.
pub type AttributeRef = (String, String);

/// The declaration of a resource in a blueprint.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ResourceSpec {
    /// The resource's type, as an index into `Config::kinds`.
    pub kind: usize,
    /// The value of the simulated object's mutable property. Unlike `shape`, this property can be
    /// updated in place.
    pub own: u64,
    /// A property that is fixed at creation. Changing this property forces a replacement.
    pub shape: u64,
    /// Attributes of other resources that feed into the property `own`, which can be updated in
    /// place.
    pub plain_refs: Vec<AttributeRef>,
    /// Attributes of other resources that feed into the immutable property `shape`. A change to
    /// their values forces a replacement.
    pub shape_refs: Vec<AttributeRef>,
    /// Dependencies that affect only the order of actions and pass no value.
    pub depends_on: BTreeSet<String>,
    /// The object's name, for types whose physical id is a name.
    pub name: Option<String>,
    /// Whether a replacement deletes the old instance before creating the new instance.
    pub delete_first: bool,
    /// Whether the object is left in place when the resource is removed.
    pub retain: bool,
    /// Whether deletion and replacement are rejected.
    pub protect: bool,
    /// Whether drift is reported instead of repaired. `None` inherits the stack's policy.
    pub drift_report: Option<bool>,
    /// Whether the resource's condition is false. No other resource refers to a disabled resource.
    pub disabled: bool,
    /// The resource's previous name, if it was renamed.
    pub moved_from: Option<String>,
    /// Hooks at which the resource pauses until an operator clears them.
    pub hooks: Vec<Hook>,
    /// Whether deleting or replacing the resource's objects needs an operator's consent. `None`
    /// uses the default of the resource type.
    pub stateful: Option<bool>,
    /// Overrides whether drift repair may destroy the resource's objects.
    pub allow_destructive_repair: Option<bool>,
}

impl ResourceSpec {
    /// Returns all attribute references, sorted and deduplicated.
    pub fn references(&self) -> BTreeSet<AttributeRef> {
        self.plain_refs
            .iter()
            .chain(&self.shape_refs)
            .cloned()
            .collect()
    }

    /// Returns the names of the resources that must settle before this resource.
    pub fn dependencies(&self) -> BTreeSet<String> {
        self.references()
            .into_iter()
            .map(|(name, _)| name)
            .chain(self.depends_on.iter().cloned())
            .collect()
    }

    /// Encodes the type and properties as the definition body that the state machine stores.
    pub fn body(&self) -> Vec<u8> {
        let refs = |list: &[AttributeRef]| {
            list.iter()
                .map(|(name, attribute)| format!("{name}.{attribute}"))
                .collect::<Vec<_>>()
                .join(",")
        };
        format!(
            "{};{};{};{};{};{}",
            self.kind,
            self.own,
            self.shape,
            self.name.as_deref().unwrap_or("-"),
            refs(&self.plain_refs),
            refs(&self.shape_refs)
        )
        .into_bytes()
    }
}

/// Computes a simulated resource's properties from its encoded definition `body`. The callback
/// `value` looks up `(resource, attribute)` references.
///
/// Returns the index of the resource type and the properties, or `None` if a referenced value is
/// missing.
pub fn evaluate(
    body: &[u8],
    mut value: impl FnMut(&str, &str) -> Option<Vec<u8>>,
) -> Option<(usize, ObjectProperties)> {
    let text = std::str::from_utf8(body).expect("the definition body should be UTF-8");
    let mut fields = text.split(';');
    let mut field = || {
        fields
            .next()
            .expect("the definition body should have six fields")
    };
    let kind = field().parse().expect("the kind should be a number");
    let own: u64 = field().parse().expect("`own` should be a number");
    let mut shape: u64 = field().parse().expect("`shape` should be a number");
    let name = Some(field()).filter(|n| *n != "-").map(str::to_owned);
    let mut plain = own;
    for (list, sum) in [(field(), &mut plain), (field(), &mut shape)] {
        for reference in list.split(',').filter(|r| !r.is_empty()) {
            let (resource, attribute) = reference
                .split_once('.')
                .expect("a reference should have the form `resource.attribute`");
            for byte in value(resource, attribute)? {
                *sum = sum.wrapping_mul(31).wrapping_add(u64::from(byte)) % 1_000_003;
            }
        }
    }
    Some((
        kind,
        ObjectProperties {
            plain,
            own,
            shape,
            name,
        },
    ))
}

/// A stack declaration: an acyclic graph of resources, keyed by name.
pub type Blueprint = BTreeMap<String, ResourceSpec>;

/// Returns the resource names in topological order, dependencies first.
pub fn topological_order(blueprint: &Blueprint) -> Vec<String> {
    let mut order: Vec<String> = Vec::new();
    while order.len() < blueprint.len() {
        let before = order.len();
        for (name, declared) in blueprint {
            if !order.contains(name) && declared.dependencies().iter().all(|b| order.contains(b)) {
                order.push(name.clone());
            }
        }
        assert!(
            before < order.len(),
            "the blueprint contains a dependency cycle"
        );
    }
    order
}

/// Generator of random blueprints.
pub struct BlueprintGenerator<'a> {
    /// The simulated resource types to choose from, each described by the capabilities of its
    /// provider.
    pub kinds: &'a [ProviderCapabilities],
    /// Maximum number of resources in a stack.
    pub max_stack_size: u64,
    /// Number of distinct object names. All stacks draw from the same names.
    pub object_names: u64,
    /// Percentage of resource pairs that have a dependency edge.
    pub density: u64,
    /// Percentage of resources with the `delete_first` replacement policy.
    pub delete_first: u64,
    /// Whether revisions may rename resources.
    pub renames: bool,
    /// Whether generated resources may have hooks: breakpoints at which a resource waits until an
    /// operator clears them.
    pub hooks: bool,
    /// Whether to generate dependency chains, in which each resource depends on the previous
    /// resource. Each new revision of such a stack then edits most of its resources.
    pub chains: bool,
    /// If `true`, generated resources may set `stateful` and `allow_destructive_repair`, which
    /// control whether destroying an object needs approval. They override the defaults of the
    /// resource type and the stack, respectively.
    pub consent: bool,
}

impl BlueprintGenerator<'_> {
    /// Generates a blueprint for a new stack.
    pub fn generate(&self, rng: &mut SimRng) -> Blueprint {
        let mut names: Vec<String> = (0..rng.between(1, self.max_stack_size))
            .map(|n| format!("r{n}"))
            .collect();
        rng.shuffle(&mut names);
        let mut blueprint = Blueprint::new();
        let mut earlier: Vec<String> = Vec::new();
        for name in names {
            let declared = self.generate_resource(rng, &blueprint, &earlier);
            blueprint.insert(name.clone(), declared);
            earlier.push(name);
        }
        blueprint
    }

    fn generate_resource(
        &self,
        rng: &mut SimRng,
        so_far: &Blueprint,
        earlier: &[String],
    ) -> ResourceSpec {
        let kind = rng.below(self.kinds.len() as u64) as usize;
        let mut declared = ResourceSpec {
            kind,
            own: rng.below(6),
            shape: rng.below(3),
            plain_refs: Vec::new(),
            shape_refs: Vec::new(),
            depends_on: BTreeSet::new(),
            name: self.kinds[kind]
                .id_is_name
                .then(|| format!("n{}", rng.below(self.object_names))),
            delete_first: rng.percent(self.delete_first),
            retain: rng.percent(5),
            protect: rng.percent(3),
            drift_report: rng.percent(15).then(|| rng.percent(50)),
            disabled: rng.percent(4),
            moved_from: None,
            hooks: Vec::new(),
            stateful: None,
            allow_destructive_repair: None,
        };
        if self.consent {
            declared.stateful = rng.percent(15).then(|| rng.percent(50));
            declared.allow_destructive_repair = rng.percent(15).then(|| rng.percent(50));
        }
        if self.hooks && rng.percent(40) {
            let chosen = Hook::ALL.into_iter().filter(|_| rng.percent(40));
            declared.hooks = chosen.collect();
        }
        for name in earlier {
            let is_link = self.chains && Some(name) == earlier.last();
            if !declared.disabled
                && !so_far[name].disabled
                && (is_link || rng.percent(self.density))
            {
                add_dependency(rng, &mut declared, name);
            }
        }
        declared
    }

    /// Returns a randomly edited copy of `old`, with resources added, removed or changed, or with
    /// dependency edges reversed.
    pub fn revise(&self, rng: &mut SimRng, old: &Blueprint) -> Blueprint {
        if rng.percent(8) {
            return self.generate(rng);
        }
        let mut new = old.clone();
        if self.chains {
            for declared in new.values_mut() {
                declared.own += u64::from(rng.percent(75));
                declared.shape += u64::from(rng.percent(5));
            }
            if rng.percent(60) {
                return new;
            }
        }
        for _ in 0..rng.between(1, 3) {
            self.revise_once(rng, &mut new);
        }
        if self.renames && rng.percent(50) {
            let name = rng.pick(&topological_order(&new)).cloned();
            let other = format!("r{}", rng.below(2 * self.max_stack_size));
            if let Some(name) = name.filter(|_| !new.contains_key(&other)) {
                rename(&mut new, &name, &other);
            }
        }
        new
    }

    fn revise_once(&self, rng: &mut SimRng, new: &mut Blueprint) {
        let order = topological_order(new);
        let position = rng.below(order.len() as u64) as usize;
        let chosen = order.get(position).cloned();
        match (rng.below(12), chosen) {
            (0 | 1, _) | (_, None) => {
                let name = format!("r{}", rng.below(self.max_stack_size + 1));
                if !new.contains_key(&name) && (new.len() as u64) < self.max_stack_size {
                    let declared = self.generate_resource(rng, new, &order);
                    new.insert(name, declared);
                }
            }
            (2 | 3, Some(name)) => remove(new, &name),
            (4..=6, Some(name)) => new.get_mut(&name).expect("chosen").own = rng.below(6),
            (7, Some(name)) => new.get_mut(&name).expect("chosen").shape = rng.below(3),
            (8, Some(name)) => {
                let declared = self.generate_resource(rng, new, &order[..position]);
                disable_references(new, &name, &declared);
                new.insert(name, declared);
            }
            (9, Some(name)) => {
                let upstream = rng
                    .pick(&order[..position])
                    .filter(|upstream| !new[*upstream].disabled)
                    .cloned();
                let declared = new.get_mut(&name).expect("chosen");
                match upstream {
                    Some(other) if !declared.disabled => add_dependency(rng, declared, &other),
                    _ => declared.delete_first = !declared.delete_first,
                }
            }
            (10, Some(name)) => reverse_edge(new, &name),
            (_, Some(name)) => {
                let declared = new.get_mut(&name).expect("chosen");
                declared.plain_refs.clear();
                declared.shape_refs.clear();
                declared.depends_on.clear();
                declared.protect = false;
                declared.retain = rng.percent(10);
            }
        }
    }
}

fn add_dependency(rng: &mut SimRng, declared: &mut ResourceSpec, name: &str) {
    let attribute = *rng
        .pick(&["id", "plain", "half", "shape", "half"])
        .expect("some");
    let reference = (name.to_owned(), attribute.to_owned());
    match rng.below(5) {
        0 | 1 => declared.plain_refs.push(reference),
        2 => declared.shape_refs.push(reference),
        _ => {
            declared.depends_on.insert(name.to_owned());
        }
    }
}

/// Renames a resource and updates all references to it.
fn rename(blueprint: &mut Blueprint, name: &str, other: &str) {
    let mut declared = blueprint
        .remove(name)
        .expect("the resource to rename should exist");
    declared.moved_from = Some(name.to_owned());
    blueprint.insert(other.to_owned(), declared);
    for declared in blueprint.values_mut() {
        let references = declared
            .plain_refs
            .iter_mut()
            .chain(&mut declared.shape_refs);
        for (referred, _) in references.filter(|(referred, _)| referred == name) {
            other.clone_into(referred);
        }
        if declared.depends_on.remove(name) {
            declared.depends_on.insert(other.to_owned());
        }
    }
}

/// Removes a resource and all references to it.
pub fn remove(blueprint: &mut Blueprint, name: &str) {
    blueprint.remove(name);
    for declared in blueprint.values_mut() {
        remove_dependency(declared, name);
    }
}

fn remove_dependency(declared: &mut ResourceSpec, name: &str) {
    declared.plain_refs.retain(|(other, _)| other != name);
    declared.shape_refs.retain(|(other, _)| other != name);
    declared.depends_on.remove(name);
}

/// If the resource `name` is disabled by a false template condition, removes every dependency that
/// other resources have on it.
fn disable_references(blueprint: &mut Blueprint, name: &str, declared: &ResourceSpec) {
    if declared.disabled {
        for other in blueprint.values_mut() {
            remove_dependency(other, name);
        }
    }
}

/// Reverses the edge between a resource and its first dependent, unless that would create a cycle.
fn reverse_edge(blueprint: &mut Blueprint, name: &str) {
    let downstream = blueprint
        .iter()
        .find(|(_, declared)| declared.dependencies().contains(name))
        .map(|(n, _)| n.clone());
    let Some(downstream) = downstream else { return };
    let mut trial = blueprint.clone();
    remove_dependency(trial.get_mut(&downstream).expect("found"), name);
    trial
        .get_mut(name)
        .expect("chosen")
        .depends_on
        .insert(downstream);
    if is_acyclic(&trial) {
        *blueprint = trial;
    }
}

fn is_acyclic(blueprint: &Blueprint) -> bool {
    let mut done: BTreeSet<&String> = BTreeSet::new();
    loop {
        let next: Vec<&String> = blueprint
            .iter()
            .filter(|(name, declared)| {
                !done.contains(name) && declared.dependencies().iter().all(|b| done.contains(b))
            })
            .map(|(name, _)| name)
            .collect();
        if next.is_empty() {
            return done.len() == blueprint.len();
        }
        done.extend(next);
    }
}

/// Returns the `Difference` that turns `old` into `new`, with resources in dependency order.
pub fn difference(old: &Blueprint, new: &Blueprint, kinds: &[ProviderCapabilities]) -> Difference {
    let set = topological_order(new)
        .into_iter()
        .filter(|name| old.get(name) != new.get(name))
        .map(|name| set_resource(&name, &new[&name], kinds))
        .collect();
    let remove = old
        .keys()
        .filter(|name| !new.contains_key(*name))
        .map(|name| name.as_str().into())
        .collect();
    Difference {
        set,
        remove,
        ..Difference::new(Consent::TEMPLATE)
    }
}

/// Wraps `bytes` in a content-addressed blob.
pub fn blob(bytes: Vec<u8>) -> Blob {
    Blob {
        digest: blob_digest(&bytes),
        bytes: Bytes::from(bytes),
    }
}

fn set_resource(
    name: &str,
    declared: &ResourceSpec,
    kinds: &[ProviderCapabilities],
) -> SetResource {
    SetResource {
        name: name.into(),
        definition: (!declared.disabled).then(|| definition(declared, kinds)),
        fragment: blob(format!("{name}: {declared:?}").into_bytes()),
        parameters_used: vec![format!("p{}", declared.own).as_str().into()],
    }
}

/// Builds the state machine's `Definition` for a declared resource.
pub fn definition(declared: &ResourceSpec, kinds: &[ProviderCapabilities]) -> Definition {
    let capabilities = &kinds[declared.kind];
    let body = declared.body();
    let references = declared
        .references()
        .into_iter()
        .map(|(resource, attribute)| StateReference {
            resource: resource.as_str().into(),
            attribute: (attribute != "id").then(|| attribute.as_str().into()),
        });
    Definition {
        digest: definition_digest(&capabilities.name, &body),
        type_name: capabilities.name.as_str().into(),
        body: Bytes::from(body),
        references: references.collect(),
        depends_on: declared
            .depends_on
            .iter()
            .map(|name| name.as_str().into())
            .collect(),
        policy: Policy {
            deletion: if declared.retain {
                DeletionPolicy::Retain
            } else {
                DeletionPolicy::Delete
            },
            replacement: if declared.delete_first {
                ReplacementPolicy::DeleteFirst
            } else {
                ReplacementPolicy::CreateFirst
            },
            protect: declared.protect,
            moved_from: declared.moved_from.as_deref().map(Into::into),
            drift: declared.drift_report.map(|report| {
                if report {
                    DriftPolicy::Report
                } else {
                    DriftPolicy::Heal
                }
            }),
            hooks: declared.hooks.iter().copied().collect(),
            stateful: declared.stateful,
            allow_destructive_repair: declared.allow_destructive_repair,
            ..Policy::default()
        },
        traits: TypeTraits {
            host_bound: capabilities.host_bound,
            derived_id: capabilities.derived,
            honours_keys: capabilities.honours_keys,
            fences: capabilities.fences,
            can_probe: capabilities.can_probe,
            id_is_name: capabilities.id_is_name,
            cancellable: false,
            lag_ms: capabilities.lag_ms as u32,
            by_id_only: false,
            replace_only: capabilities.replace_only,
            outlives_engine: capabilities.outlives_engine,
            realm: 0,
            stateless: capabilities.stateless,
        },
    }
}
