//! Compiles what a resource stands for, into the one stack.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use anneal_definition::body::write_text;
use anneal_definition::nested::{KEPT, KNOWN, KNOWN_AT, KNOWN_ATTRIBUTE, REFUSED, is_sensitive};
use anneal_definition::value::{Entries, Value};
use anneal_definition::{
    CompiledResource, CustomCheck, Fragment, Meta, ParameterValue, Position, budget,
};
use serde_json::Value as Json;

use super::batches::After;
use super::cost::{member_bytes, member_count};
use super::cycle::{depth_error, include_cycle};
use super::group::{Before, Group, Member, REMOVAL_POLICIES};
use super::join::{self, Has, Joint, references_in};
use super::known::{check_deferred_count, keep_group_state};
use super::template::{Loaded, output};
use super::{Around, HIDDEN_WITHIN, LEVELS, Level, Nest};
use crate::compile::fold::{Scope, Uses};
use crate::compile::resource::{ANYTHING, Outline, ResourceCompiler, Said, State};
use crate::compile::{Nobody, Whole, decide};
use crate::literal::Reporter;
use crate::tree::Entry;
use anneal_definition::ProblemMessage;

/// The resources of a stack while they are compiled, those of all levels.
#[derive(Default)]
pub(crate) struct Grown {
    pub(crate) resources: Vec<CompiledResource>,
    /// Where each is written. What stands in a template or group is where that is used.
    pub(crate) positions: Vec<Position>,
    pub(crate) joints: BTreeMap<String, Joint>,
    pub(crate) custom_checks: Vec<CustomCheck>,
    /// What groups keep for the next revision.
    pub(crate) kept: BTreeMap<String, ParameterValue>,
}

impl Grown {
    /// What is in the resource at a path.
    pub(super) fn has(&mut self, path: &str) -> Option<&mut join::Has> {
        self.joints.get_mut(path).map(|joint| &mut joint.has)
    }

    fn push(&mut self, resource: CompiledResource, position: Position) {
        self.resources.push(resource);
        self.positions.push(position);
    }
}

/// A resource that stands for others.
#[derive(Clone)]
pub(super) struct Stem<'t> {
    /// Its name in the stack.
    pub(super) name: String,
    /// Where it is written, or the group that it is in.
    pub(super) entry: Entry<'t>,
    position: Position,
    pub(super) depends_on: BTreeSet<String>,
    pub(super) meta: Arc<Meta>,
    update_policy: Json,
}

impl<'a> ResourceCompiler<'a, '_> {
    /// Compiles a resource, and what it stands for. What is wrong is told.
    pub(crate) fn add(&mut self, outline: &Outline<'_, 'a>, scope: Scope<'_>, grown: &mut Grown) {
        let position = scope.level.position.unwrap_or(outline.position());
        let State::Nesting(nest) = &outline.state else {
            if let Some(resource) = self.compile(outline, scope) {
                grown.push(resource, position);
            }
            return;
        };
        let errors_before = self.collector.errors();
        let said = self.read(outline, nest.schema(), scope);
        if self.collector.errors() > errors_before {
            return;
        }
        let stem = Stem {
            name: scope.level.name_of(outline.name),
            entry: outline.entry,
            position,
            depends_on: said.depends_on,
            meta: said.meta,
            update_policy: said.update_policy,
        };
        let mut uses = said.uses;
        self.expand(nest, said.properties, &stem, scope, grown, &mut uses);
        if self.collector.errors() > errors_before {
            return;
        }
        if let Some(mut resource) = self.finish(outline, None, &stem.meta, uses, scope) {
            resource.fragment.nests = true;
            grown.push(resource, position);
        }
    }

    pub(super) fn expand(
        &mut self,
        nest: &Nest,
        mut properties: Entries,
        stem: &Stem<'_>,
        scope: Scope<'_>,
        grown: &mut Grown,
        uses: &mut Uses,
    ) -> Option<()> {
        if scope.level.depth >= LEVELS {
            self.tell(stem, "", depth_error(nest, scope));
            self.templates.stop_expanding();
            return None;
        }
        if let Nest::Stack = nest {
            return self.stack(&properties, stem, scope, grown, uses);
        }
        let errors_before = self.collector.errors();
        let mut given = BTreeSet::new();
        properties
            .values()
            .for_each(|value| references_in(value, &mut given));
        if let Nest::Template(loaded) = nest {
            self.charged(budget::spend(loaded.included.len()), stem.entry)?;
            // Another value may need those that are not used now.
            let included = loaded.included.iter();
            uses.files
                .extend(included.map(|(path, content)| (path.clone(), content.clone())));
        }
        let begin = grown.resources.len();
        let used = self.awaited(nest, &mut properties, stem, scope, grown);
        if self.collector.errors() > errors_before {
            return None;
        }
        let has = match nest {
            Nest::Stack => return None,
            _ if used == Some(Json::Null) => {
                self.check_one(nest, properties, stem, scope, uses);
                keep_group_state(&mut grown.kept, self.around.previous, &stem.name);
                Has::Unknown
            }
            Nest::Template(loaded) => {
                self.template(loaded, properties, stem, scope, grown, uses)?
            }
            Nest::Group(group) => self.group(*group, &properties, stem, scope, grown, uses)?,
        };
        let before = stem.bind(&mut grown.resources[begin..], &given);
        let refused = format!("{REFUSED}{}", stem.name);
        let refused = self
            .around
            .previous
            .and_then(|values| values.get_key_value(&refused));
        if let (Some((name, value)), true) = (refused, used.is_some()) {
            grown.kept.insert(name.clone(), value.clone());
        }
        let refused = refused.filter(|_| used.is_some());
        let refused = refused.and_then(|(_, value)| value.value.get("why")?.as_str());
        let joint = Joint {
            has,
            before,
            used,
            refused: refused.map(str::to_owned),
        };
        if let (Some(wanted), Nest::Group(_)) = (self.around.wanted, nest) {
            wanted.note_attributes(&stem.name, &joint);
        }
        grown.joints.insert(stem.name.clone(), joint);
        Some(())
    }

    /// Puts in what the stack knows by now of properties that say which resources there are and wait for others. Gives what it put in;
    /// null if not all is known, none if there are no such properties. What they are is an attribute of a resource of its own: once that
    /// is there, or changes, the leader has the stack compiled again.
    fn awaited(
        &mut self,
        nest: &Nest,
        properties: &mut Entries,
        stem: &Stem<'_>,
        scope: Scope<'_>,
        grown: &mut Grown,
    ) -> Option<Json> {
        let says_which =
            |(name, value): &(&String, &Value)| value.is_pending() && nest.decides_by(name);
        let awaited: Entries = properties
            .iter()
            .filter(says_which)
            .map(|(name, value)| (name.clone(), value.clone()))
            .collect();
        if awaited.is_empty() {
            return None;
        }
        let name = format!("{KNOWN}{}", stem.name);
        let (previous, deployed) = (self.around.previous, self.around.deployed);
        let path = deployed.stored_path(KNOWN, &stem.name, previous);
        let known = previous.and_then(|values| values.get(&format!("{KNOWN}{path}")));
        if let Err(message) = check_deferred_count(nest, previous, &path) {
            self.tell(stem, "count", message);
        }
        let given = known.and_then(|known| known.value.as_object());
        let is_all = given.is_some_and(|known| awaited.keys().all(|name| known.contains_key(name)));
        let known = known.filter(|_| is_all);
        if let (Some(known), Some(given)) = (known, given) {
            grown.kept.insert(name, known.clone());
            for name in awaited.keys() {
                let is_secret =
                    matches!(nest, Nest::Template(_)) && is_sensitive(&known.value, name);
                let value = Value::from_json(&given[name]).marked(is_secret);
                properties.insert(name.clone(), value);
            }
            // Until now nobody has looked at them.
            let all = std::mem::take(properties);
            *properties = self.read_values(all, nest.schema(), stem.entry, scope);
        }
        let attributes = Entries::from_iter([(KNOWN_ATTRIBUTE.to_owned(), Value::Map(awaited))]);
        let resource = CompiledResource {
            name: format!("{}{KNOWN_AT}", stem.name),
            fragment: Fragment {
                text: "{}".to_owned(),
                parameters: vec![KNOWN.to_owned()],
                ..Fragment::default()
            },
            definition: Some(join::giving(attributes, Entries::new(), Vec::new())),
        };
        grown.push(resource, stem.position);
        Some(known.map_or(Json::Null, |known| known.value.clone()))
    }

    /// Compiles a single member of a group whose count is not known yet, to tell what is wrong with it, and what it uses.
    fn check_one(
        &mut self,
        nest: &Nest,
        mut properties: Entries,
        stem: &Stem<'_>,
        scope: Scope<'_>,
        uses: &mut Uses,
    ) {
        let Nest::Group(group) = nest else { return };
        properties.retain(|name, value| !(value.is_pending() && nest.decides_by(name)));
        for size in ["min_size", "max_size"] {
            if nest.schema().properties.contains_key(size) {
                properties.insert(size.to_owned(), Value::Number(1.into()));
                properties.shift_remove("desired_capacity");
            }
        }
        let mut forgotten = Grown::default();
        self.group(*group, &properties, stem, scope, &mut forgotten, uses);
    }

    pub(super) fn tell(
        &mut self,
        stem: &Stem<'_>,
        property: &str,
        message: impl Into<ProblemMessage>,
    ) {
        let position = stem.entry.value.position();
        let path = match property {
            "" => format!("resources.{}", stem.entry.name()),
            property => format!("resources.{}.properties.{property}", stem.entry.name()),
        };
        self.collector.error(self.source, position, path, message);
    }

    fn template(
        &mut self,
        loaded: &Loaded,
        properties: Entries,
        stem: &Stem<'_>,
        scope: Scope<'_>,
        grown: &mut Grown,
        uses: &mut Uses,
    ) -> Option<Has> {
        self.charged(budget::spend_bytes(loaded.footprint), stem.entry)?;
        let sections = loaded.sections()?;
        if loaded.hides() {
            let said = ParameterValue {
                value: true.into(),
                hidden: true,
                given: false,
            };
            grown.kept.insert(HIDDEN_WITHIN.to_owned(), said);
        }
        let defaults = &self.around.environment.defaults;
        let given_in = (self.source, stem.entry.value.position());
        let mut parameters = loaded.parameters(properties, defaults, given_in, self.collector);
        grown
            .custom_checks
            .append(&mut parameters.take_custom_checks());
        if self.templates.has_stopped() {
            self.collector.repeat_error();
            return None;
        }
        let _parameters = budget::hold(parameters.weight()).ok()?;
        let errors_before = self.collector.errors();
        let path = format!("{}/", stem.name);
        let stack_name = stem.stack_name(scope);
        let own = stem.own_name(scope);
        let around = Around {
            path: &loaded.path,
            outer: scope.level.around,
        };
        let scope = Scope {
            stack_name: &stack_name,
            parameters: &parameters,
            neighbours: &Nobody,
            level: Level {
                path: &path,
                folder: loaded.folder(),
                facade: Some(&stem.meta),
                around: Some(&around),
                position: Some(stem.position),
                depth: scope.level.depth + 1,
            },
            ..scope
        };
        let source = loaded.source;
        let outer = self.collector.enter(&named_with(own, &loaded.path));
        let collector = &mut *self.collector;
        let conditions = decide(sections.conditions, scope, Reporter { collector, source });
        let mut compiler = ResourceCompiler::new(self.collector, source, self.around, &conditions);
        compiler.templates = self.templates.clone();
        compiler.compiled_bytes = self.compiled_bytes;
        let begin = grown.resources.len();
        let whole = Whole {
            sections: &sections,
            scope,
            conditions: &conditions,
            source,
        };
        let mut used = Uses::default();
        let outputs = whole.compile(&mut compiler, grown, &mut used);
        let (bytes, is_out_of_memory) = (compiler.compiled_bytes, compiler.is_out_of_memory);
        self.collector.leave(outer);
        if self.collector.errors() > errors_before {
            self.templates.record_failure();
            let cycle = || include_cycle(around.outer, around.path, scope.files);
            self.collector.blame_cycle(cycle);
        }
        self.compiled_bytes = bytes;
        self.is_out_of_memory |= is_out_of_memory;
        // All files belong to the resource that is written in the stack's template.
        uses.files.append(&mut used.files);
        for resource in &mut grown.resources[begin..] {
            let files = std::mem::take(&mut resource.fragment.files).into_iter();
            uses.files
                .extend(files.map(|file| (file.path, file.content)));
            let parameters = &mut resource.fragment.parameters;
            parameters.retain(|name| name == KNOWN);
        }
        let outputs = outputs?;
        if let Some(wanted) = self.around.wanted {
            wanted.note(&stem.name, loaded, &parameters, &outputs);
        }
        let outputs = outputs.into_iter().map(|found| {
            let value = output(&found.body);
            budget::retain(value.weight()).ok()?;
            Some((found.name, value))
        });
        Some(Has::Outputs(outputs.collect::<Option<_>>()?))
    }

    fn group(
        &mut self,
        group: Group,
        properties: &Entries,
        stem: &Stem<'_>,
        scope: Scope<'_>,
        grown: &mut Grown,
        uses: &mut Uses,
    ) -> Option<Has> {
        let name = format!("{KEPT}{}", stem.name);
        let (previous, deployed) = (self.around.previous, self.around.deployed);
        let path = deployed.stored_path(KEPT, &stem.name, previous);
        let kept = previous.and_then(|values| values.get(&format!("{KEPT}{path}")));
        let before = Before {
            kept: kept.map(|kept| &kept.value),
            path: &path,
            deployed: deployed.groups,
            most: scope.limits.resources.saturating_sub(grown.resources.len()),
        };
        // `members` rejects a larger count without allocating anything.
        let count = member_count(properties, self.around.previous, &stem.name);
        let count = if count > before.most { 0 } else { count };
        let bytes = count.saturating_mul(member_bytes(properties));
        self.charged(budget::admit(count, true), stem.entry)?;
        let _members = budget::hold(bytes).ok()?;
        self.charged(budget::spend_bytes(bytes), stem.entry)?;
        let found = match group.members(properties, &stem.update_policy, &before) {
            Ok(found) => found,
            Err((property, message)) => {
                self.tell(stem, property, message);
                return None;
            }
        };
        for message in found.warnings {
            let (own, position) = (stem.entry.name(), stem.entry.value.position());
            let path = format!("resources.{own}.properties.{REMOVAL_POLICIES}");
            self.collector.warning(self.source, position, path, message);
        }
        if !found.kept.is_null() {
            let value = ParameterValue {
                value: found.kept,
                hidden: true,
                given: false,
            };
            grown.kept.insert(name, value);
        }
        if let Some(wanted) = self.around.wanted {
            wanted.note_group(&stem.name, &found.members);
            wanted.note_removal_entries(&stem.name, found.listed);
        }
        let names: Vec<String> = found
            .members
            .iter()
            .map(|member| member.name.clone())
            .collect();
        let errors_before = self.collector.errors();
        for (index, member) in found.members.into_iter().enumerate() {
            let after = found.batches.before(index);
            let after = after.map(|after| match after {
                After::Member(earlier) => format!("{}/{}", stem.name, names[earlier]),
                After::Pause(batch) => {
                    let name = format!("{}//pause{batch}", stem.name);
                    if found.batches.begins(index) {
                        let ended = names[found.batches.ended_before(index)]
                            .iter()
                            .map(|name| format!("{}/{name}", stem.name));
                        let pause = found.batches.pause(name.clone(), ended.collect());
                        grown.push(pause, stem.position);
                    }
                    name
                }
            });
            self.member(member, after, stem, scope, grown, uses);
            // The others have the same fault.
            if self.collector.errors() > errors_before {
                return None;
            }
        }
        Some(Has::Members {
            names,
            removed: found.removed,
        })
    }

    /// Compiles a member of a group. What is wrong is told of the group.
    fn member(
        &mut self,
        member: Member,
        after: Option<String>,
        group: &Stem<'_>,
        scope: Scope<'_>,
        grown: &mut Grown,
        uses: &mut Uses,
    ) -> Option<()> {
        let (entry, position) = (group.entry, group.position);
        let name = format!("{}/{}", group.name, member.name);
        let depends_on = after.into_iter().collect();
        let meta = Arc::new(Meta {
            metadata: member.metadata,
            ..Meta::default()
        });
        let definition = match self.resolve_type(&name, &member.type_name, entry.value, scope) {
            State::Nesting(nest) => {
                let errors_before = self.collector.errors();
                let properties = self.read_values(member.properties, nest.schema(), entry, scope);
                if self.collector.errors() > errors_before {
                    return None;
                }
                let stem = Stem {
                    name: name.clone(),
                    entry,
                    position,
                    depends_on,
                    meta,
                    update_policy: Json::Null,
                };
                let mut scope = scope;
                scope.level.depth += 1;
                self.expand(&nest, properties, &stem, scope, grown, uses)?;
                None
            }
            State::Defined { type_name, schema } => {
                let schema = schema.unwrap_or(&ANYTHING);
                let properties = self.read_values(member.properties, schema, entry, scope);
                let mut found = Uses::default();
                let provider = self.provider(&type_name, schema, entry, scope, &mut found);
                uses.parameters.append(&mut found.parameters);
                let values = properties.values();
                values.for_each(|value| references_in(value, &mut found.references));
                let said = Said {
                    properties,
                    depends_on,
                    meta,
                    update_policy: Json::Null,
                    uses: found,
                };
                Some(said.definition(type_name, provider))
            }
            State::Broken | State::LeftOut => return None,
        };
        let mut text = "{\"type\":".to_owned();
        write_text(&member.type_name, &mut text);
        text.push('}');
        let fragment = Fragment {
            text,
            nests: definition.is_none(),
            ..Fragment::default()
        };
        let resource = CompiledResource {
            name,
            fragment,
            definition,
        };
        self.check_total(entry, &resource, scope)?;
        grown.push(resource, position);
        Some(())
    }
}

impl Stem<'_> {
    /// What a template that it stands for knows as the name of its stack.
    pub(super) fn stack_name(&self, scope: Scope<'_>) -> String {
        let name = format!("{}-{}", scope.stack_name, self.own_name(scope));
        name.replace('/', "-")
    }

    /// Its name in the template that it stands in.
    fn own_name(&self, scope: Scope<'_>) -> &str {
        let own = self.name.strip_prefix(scope.level.path);
        own.unwrap_or(&self.name)
    }
}

/// A resource with the template that it stands for, as Heat names them in messages. `own`: its name, with those of the groups that it
/// is a member of.
fn named_with(own: &str, file: &str) -> String {
    let (groups, own) = own.rsplit_once('/').unwrap_or(("", own));
    let groups = groups.split('/').filter(|name| !name.is_empty());
    let mut named: String = groups
        .map(|name| format!("resources.{name}<nested_stack>."))
        .collect();
    named.push_str(&format!("resources.{own}<{file}>"));
    named
}
