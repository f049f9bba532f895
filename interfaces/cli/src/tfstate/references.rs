//! Decides which values of an imported object become references, and which dependencies remain.
//!
//! A value becomes a reference only if the `.tf` source has that reference and the state agrees.

use std::collections::{BTreeSet, HashMap};

use serde_json::{Value as Json, json};

use super::object::Object;
use super::origins::{Sources, Step, Target};

/// The imported objects, indexed for resolving references.
pub(super) struct References<'a> {
    objects: &'a [Object],
    /// The objects of each block of the configuration.
    by_resource: HashMap<&'a str, Vec<usize>>,
    sources: &'a Sources,
}

impl<'a> References<'a> {
    pub(super) fn of(objects: &'a [Object], sources: &'a Sources) -> Self {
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

    /// The objects that one depends on, directly or by way of others.
    fn required(&self, at: usize) -> Vec<usize> {
        let dependencies = self.objects.get(at).into_iter();
        let dependencies = dependencies.flat_map(|object| &object.dependencies);
        let required = dependencies.filter_map(|it| self.by_resource.get(it.as_str()));
        required.flatten().copied().filter(|it| *it != at).collect()
    }

    /// The object that the string `text` at `path` of object `at` refers to, with the reference in
    /// template syntax.
    pub(super) fn of_argument(
        &self,
        at: usize,
        path: &[Step],
        text: &str,
    ) -> Option<(usize, Json)> {
        let object = self.objects.get(at)?;
        // Terraform does not follow the reference of an ignored argument when its target changes.
        let is_ignored =
            |name: &String| name == "all" || path.first() == Some(&Step::Name(name.clone()));
        if object.ignored.iter().any(is_ignored) {
            return None;
        }
        let key = object.key.as_ref();
        let mut targets = self.sources.of_argument(&object.resource, key, path, text);
        // A reference that is missing from the state's dependencies has not been applied yet.
        targets.retain(|it| {
            it.resource != object.resource && object.dependencies.contains(&it.resource)
        });
        self.resolve(&targets, object.module.as_deref(), text)
    }

    /// The reference, in template syntax, for the string `text` at `path` of an output.
    pub(super) fn of_output(&self, name: &str, path: &[Step], text: &str) -> Option<Json> {
        let targets = self.sources.of_output(name, path, text);
        Some(self.resolve(&targets, None, text)?.1)
    }

    /// The only object among `targets` that has the value `text`. Instances of one module have the same
    /// source, so the objects in the referrer's own instance `module` take precedence.
    fn resolve(
        &self,
        targets: &[Target],
        module: Option<&str>,
        text: &str,
    ) -> Option<(usize, Json)> {
        let mut found = Vec::new();
        for target in targets.iter().filter(|_| !text.is_empty()) {
            let instances = self.by_resource.get(target.resource.as_str());
            let instances = instances.into_iter().flatten();
            let instances = instances.filter_map(|at| Some((*at, self.objects.get(*at)?, target)));
            let mut matches: Vec<_> = instances
                .filter(|(_, it, _)| provides(it, target, text))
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

    /// Whom each object has to name as what it depends on, since no value of it says so. `referred`: whom it refers to.
    pub(super) fn unsaid(&self, referred: &[BTreeSet<usize>]) -> Vec<Vec<&'a str>> {
        let mut said = referred.to_vec();
        let mut unsaid = Vec::new();
        // An object comes after all that it requires.
        let mut order: Vec<(usize, Vec<usize>)> = (0..self.objects.len())
            .map(|at| (at, self.required(at)))
            .collect();
        order.sort_by_key(|(at, required)| (required.len(), *at));
        let mut reached: Vec<BTreeSet<usize>> = vec![BTreeSet::new(); self.objects.len()];
        let mut named: Vec<Vec<usize>> = vec![Vec::new(); self.objects.len()];
        for (at, mut required) in order {
            let reach = |from: &BTreeSet<usize>, reached: &[BTreeSet<usize>]| {
                let further = from.iter().filter_map(|it| reached.get(*it)).flatten();
                from.iter().chain(further).copied().collect::<BTreeSet<_>>()
            };
            let Some(own) = said.get_mut(at) else {
                continue;
            };
            let mut all = reach(own, &reached);
            // Of several objects of one block those count that it refers to.
            let block = |it: &usize| self.objects.get(*it).map(|object| object.resource.as_str());
            let blocks: BTreeSet<_> = all.iter().map(block).collect();
            required.retain(|it| !blocks.contains(&block(it)));
            // Those that require most come first: they bring the others with them.
            required.sort_by_key(|it| std::cmp::Reverse(reached.get(*it).map_or(0, BTreeSet::len)));
            for one in required {
                if !all.contains(&one) {
                    own.insert(one);
                    all = reach(own, &reached);
                    if let Some(named) = named.get_mut(at) {
                        named.push(one);
                    }
                }
            }
            if let Some(reached) = reached.get_mut(at) {
                *reached = all;
            }
        }
        for named in named {
            let names = named.into_iter().filter_map(|it| self.objects.get(it));
            let mut names: Vec<&str> = names.map(|object| object.name.as_str()).collect();
            names.sort_unstable();
            unsaid.push(names);
        }
        unsaid
    }
}

/// Whether `object` is the instance that `target` selects, and has the non-sensitive value `text` there.
fn provides(object: &Object, target: &Target, text: &str) -> bool {
    let name = &target.attribute;
    let attribute = object.schema.block.attributes.get(name);
    object.values.get(name).and_then(Json::as_str) == Some(text)
        && (target.key.is_none() || target.key == object.key)
        && attribute.is_some_and(|it| !it.sensitive)
        && !object.sensitive.contains(name)
        && !(target.has_unknown_alternative && is_configured(object, text))
}

/// Whether `text` is the value of an argument of `object`. Unlike a generated id, such a value can
/// equal an unrelated string by coincidence.
fn is_configured(object: &Object, text: &str) -> bool {
    let attributes = object.schema.block.attributes.iter();
    // The legacy SDK declares `id` as optional, although it cannot be configured.
    let mut arguments =
        attributes.filter(|(name, it)| *name != "id" && (it.required || it.optional));
    arguments.any(|(name, _)| object.values.get(name).and_then(Json::as_str) == Some(text))
}
