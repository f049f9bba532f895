//! Decides which values of an imported object become references, and which dependencies need an
//! explicit `depends_on`.
//!
//! A value becomes a reference only if the `.tf` source contains that reference and the value in
//! the state matches its target.

use std::collections::{BTreeSet, HashMap};

use serde_json::{Value as Json, json};

use crate::object::ImportedObject;
use crate::origins::{Sources, Step, Target};
use crate::properties::Secrecy;

/// The attributes that identify an object, and whose copies are therefore reported.
const IDENTIFIERS: [&str; 2] = ["arn", "id"];
/// Length in bytes below which an identifier may appear in an unrelated string by coincidence.
const IDENTIFIER_MIN_BYTES: usize = 8;

/// The imported objects, indexed for resolving references.
pub(crate) struct References<'a> {
    objects: &'a [ImportedObject],
    /// Indexes into `objects`, keyed by the address of the `resource` block.
    by_resource: HashMap<&'a str, Vec<usize>>,
    sources: &'a Sources,
}

impl<'a> References<'a> {
    pub(crate) fn of(objects: &'a [ImportedObject], sources: &'a Sources) -> Self {
        let mut by_resource: HashMap<&str, Vec<usize>> = HashMap::new();
        for (at, object) in objects.iter().enumerate() {
            by_resource.entry(&object.resource).or_default().push(at);
        }
        Self {
            objects,
            by_resource,
            sources,
        }
    }

    /// Returns the indexes of the objects that object `at` depends on, directly or transitively.
    fn required(&self, at: usize) -> Vec<usize> {
        let dependencies = self.objects.get(at).into_iter();
        let dependencies = dependencies.flat_map(|object| &object.dependencies);
        let required = dependencies.filter_map(|it| self.by_resource.get(it.as_str()));
        required.flatten().copied().filter(|it| *it != at).collect()
    }

    /// Resolves the string `text`, located at `path` in object `at`, to a reference. Returns the
    /// index of the referenced object and the reference in template syntax.
    pub(crate) fn of_argument(
        &self,
        at: usize,
        path: &[Step],
        text: &str,
        secrecy: Secrecy,
    ) -> Option<(usize, Json)> {
        let object = self.objects.get(at)?;
        // Keep an argument in `ignore_changes` as a literal, because Terraform does not update it
        // when the referenced value changes.
        let is_ignored =
            |name: &String| name == "all" || path.first() == Some(&Step::Name(name.clone()));
        if object.ignored.iter().any(is_ignored) {
            return None;
        }
        let key = object.key.as_ref();
        let mut targets = self.sources.of_argument(&object.resource, key, path, text);
        // Drop references that are missing from the state's dependencies, because Terraform has not
        // applied them yet.
        targets.retain(|it| {
            it.resource != object.resource && object.dependencies.contains(&it.resource)
        });
        self.resolve(&targets, object.module.as_deref(), text, secrecy)
    }

    /// Resolves the string `text`, located at `path` in the output `name`, to a reference in
    /// template syntax.
    pub(crate) fn of_output(&self, name: &str, path: &[Step], text: &str) -> Option<Json> {
        let targets = self.sources.of_output(name, path, text);
        Some(self.resolve(&targets, None, text, Secrecy::Public)?.1)
    }

    /// Finds the object among `targets` whose attribute equals `text`. Returns `None` unless
    /// exactly one object matches.
    ///
    /// All instances of a module share the same source, so matches in the referring object's own
    /// module instance, `module`, take precedence.
    fn resolve(
        &self,
        targets: &[Target],
        module: Option<&str>,
        text: &str,
        secrecy: Secrecy,
    ) -> Option<(usize, Json)> {
        let mut found = Vec::new();
        for target in targets.iter().filter(|_| !text.is_empty()) {
            let instances = self.by_resource.get(target.resource.as_str());
            let instances = instances.into_iter().flatten();
            let instances = instances.filter_map(|at| Some((*at, self.objects.get(*at)?, target)));
            let mut matches: Vec<_> = instances
                .filter(|(_, it, _)| provides(it, target, text, secrecy))
                .collect();
            if matches
                .iter()
                .any(|(_, it, _)| it.module.as_deref() == module)
            {
                matches.retain(|(_, it, _)| it.module.as_deref() == module);
            }
            found.append(&mut matches);
        }
        let &(at, object, target) = found.first()?;
        let reference = match target.attribute.as_str() {
            "id" => json!({ "get_resource": object.name }),
            other => json!({ "get_attr": [object.name, other] }),
        };
        found
            .iter()
            .all(|(other, ..)| *other == at)
            .then_some((at, reference))
    }

    /// Returns the generated identifiers of dependencies, as `ADDRESS.ATTRIBUTE`, that appear in
    /// the strings of `properties`, which belong to object `at`.
    pub(crate) fn copied_into<'p>(
        &self,
        at: usize,
        properties: impl Iterator<Item = &'p Json>,
    ) -> Vec<String> {
        let text: String = properties.map(Json::to_string).collect();
        let required = self.required(at).into_iter();
        let copied = required.filter_map(|it| {
            let object = self.objects.get(it)?;
            let name = IDENTIFIERS.iter().find(|name| {
                let value = object.values.get(**name).and_then(Json::as_str);
                value.is_some_and(|value| {
                    value.len() >= IDENTIFIER_MIN_BYTES
                        && text.contains(value)
                        && !is_configured(object, value)
                })
            })?;
            Some(format!("{}.{name}", object.address))
        });
        copied.collect()
    }

    /// Returns the minimal `depends_on` list for each object: the dependencies that its references
    /// do not already imply. `referred` holds the objects that each object refers to.
    pub(crate) fn explicit_dependencies(&self, referred: &[BTreeSet<usize>]) -> Vec<Vec<&'a str>> {
        let mut direct = referred.to_vec();
        let mut depends_on = Vec::new();
        // Dependency lists are transitive, so sorting by length yields a topological order.
        let mut order: Vec<(usize, Vec<usize>)> = (0..self.objects.len())
            .map(|at| (at, self.required(at)))
            .collect();
        order.sort_by_key(|(at, required)| (required.len(), *at));
        let mut reached: Vec<BTreeSet<usize>> = vec![BTreeSet::new(); self.objects.len()];
        let mut explicit: Vec<Vec<usize>> = vec![Vec::new(); self.objects.len()];
        for (at, mut required) in order {
            let reach = |from: &BTreeSet<usize>, reached: &[BTreeSet<usize>]| {
                let further = from.iter().filter_map(|it| reached.get(*it)).flatten();
                from.iter().chain(further).copied().collect::<BTreeSet<_>>()
            };
            let Some(edges) = direct.get_mut(at) else {
                continue;
            };
            let mut all = reach(edges, &reached);
            // If the object already depends on one instance of a block, ignore the block's other
            // instances.
            let block = |it: &usize| self.objects.get(*it).map(|object| object.resource.as_str());
            let blocks: BTreeSet<_> = all.iter().map(block).collect();
            required.retain(|it| !blocks.contains(&block(it)));
            // Start with the dependencies that themselves depend on the most objects, because they
            // may make the rest redundant.
            required.sort_by_key(|it| std::cmp::Reverse(reached.get(*it).map_or(0, BTreeSet::len)));
            for dependency in required {
                if !all.contains(&dependency) {
                    edges.insert(dependency);
                    all = reach(edges, &reached);
                    if let Some(explicit) = explicit.get_mut(at) {
                        explicit.push(dependency);
                    }
                }
            }
            if let Some(reached) = reached.get_mut(at) {
                *reached = all;
            }
        }
        for explicit in explicit {
            let names = explicit.into_iter().filter_map(|it| self.objects.get(it));
            let mut names: Vec<&str> = names.map(|object| object.name.as_str()).collect();
            names.sort_unstable();
            depends_on.push(names);
        }
        depends_on
    }
}

/// Returns `true` if `object` is the instance that `target` selects, and the target attribute
/// equals `text`. A secret may only come from an attribute that the provider declares sensitive,
/// because a template masks no other reference.
fn provides(object: &ImportedObject, target: &Target, text: &str, secrecy: Secrecy) -> bool {
    let name = &target.attribute;
    let attribute = object.schema.block.attributes.get(name);
    object.values.get(name).and_then(Json::as_str) == Some(text)
        && (target.key.is_none() || target.key == object.key)
        && attribute.is_some_and(|it| match secrecy {
            Secrecy::Public => !it.sensitive && !object.sensitive.contains(name),
            Secrecy::Secret => it.sensitive,
        })
        && !(target.has_unknown_alternative && is_configured(object, text))
}

/// Returns `true` if `text` is the value of an argument of `object`. Unlike a generated ID, such a
/// value can equal an unrelated string by coincidence.
fn is_configured(object: &ImportedObject, text: &str) -> bool {
    let attributes = object.schema.block.attributes.iter();
    // The legacy SDK declares `id` as optional, although it cannot be configured.
    let mut arguments =
        attributes.filter(|(name, it)| *name != "id" && (it.required || it.optional));
    arguments.any(|(name, _)| object.values.get(name).and_then(Json::as_str) == Some(text))
}
