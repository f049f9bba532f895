//! Compiles the members of a group. `group.rs` decides which members the group has.

use std::ops::Range;
use std::sync::Arc;

use anneal_definition::body::write_text;
use anneal_definition::nested::{ADDED_BY_ROLLOUT, GROUP_STATE_PREFIX};
use anneal_definition::value::{Entries, Value};
use anneal_definition::{CompiledResource, Fragment, Meta, budget};
use serde_json::{Value as Json, json};

use super::CompositeKind;
use super::batches::BatchDependency;
use super::cost::{member_bytes, member_count};
use super::expand::{Composite, ExpandedResources};
use super::group::{
    Group, GroupContext, Member, Members, PreviousGroup, REMOVAL_POLICIES, SERVERS, adopted_servers,
};
use super::join::{CompositeContents, references_in};
use super::reuse::{BlockKey, Outputs, member_runs};
use crate::compile::fold::{Scope, Uses};
use crate::compile::resource::{PERMISSIVE_SCHEMA, ResourceCompiler, ResourceKind, ResourceSpec};

/// A dummy key that gives a new software deployment group some stored state while its servers are
/// unknown.
///
/// The compiler normally expands such a group into a resource per server, but leaves an existing
/// group unexpanded if it has no state. This key keeps the next compilation from treating the new
/// group that way.
const PENDING: &str = "pending";

impl ResourceCompiler<'_, '_> {
    /// Handles an imported software deployment group whose `servers` property is not known yet.
    /// Sets `servers` to a provisional map with an entry per imported member. Returns `false` for
    /// any other resource.
    pub(super) fn assume_adopted_servers(
        &self,
        nest: &CompositeKind,
        properties: &mut Entries,
        composite: &Composite<'_>,
    ) -> bool {
        let is_deployment = matches!(nest, CompositeKind::Group(group) if group.is_deployment());
        let state = self.stored_state(GROUP_STATE_PREFIX, &composite.name).1;
        let state = state.filter(|_| is_deployment);
        let Some(servers) = state.and_then(|state| adopted_servers(&composite.name, state)) else {
            return false;
        };
        properties.insert(SERVERS.to_owned(), servers);
        true
    }

    /// Records that a software deployment group must expand to a deployment per server, even though
    /// its servers are not known yet. Later revisions infer this from the presence of stored state.
    ///
    /// Keeps the group's existing state, or stores a `PENDING` marker if none exists. Does nothing
    /// for other kinds of resources.
    pub(super) fn mark_pending(
        &self,
        nest: &CompositeKind,
        composite: &Composite<'_>,
        expanded: &mut ExpandedResources,
    ) {
        if matches!(nest, CompositeKind::Group(group) if group.is_deployment()) {
            let state = self.stored_state(GROUP_STATE_PREFIX, &composite.name).1;
            let state = state.cloned().unwrap_or_else(|| json!({ PENDING: true }));
            expanded.keep(GROUP_STATE_PREFIX, &composite.name, state);
        }
    }

    /// Compiles one sample member of a group whose size is not known yet. This reports errors in
    /// the member definition early, and records the files and parameters that it uses.
    pub(super) fn check_sample_member(
        &mut self,
        nest: &CompositeKind,
        mut properties: Entries,
        composite: &Composite<'_>,
        scope: Scope<'_>,
        uses: &mut Uses,
    ) {
        let CompositeKind::Group(group) = nest else {
            return;
        };
        properties.retain(|name, value| !nest.is_deferred(name, value));
        group.reduce_to_sample(&mut properties);
        let mut discarded = ExpandedResources::default();
        self.group(*group, &properties, composite, scope, &mut discarded, uses);
    }

    pub(super) fn group(
        &mut self,
        group: Group,
        properties: &Entries,
        composite: &Composite<'_>,
        scope: Scope<'_>,
        expanded: &mut ExpandedResources,
        uses: &mut Uses,
    ) -> Option<CompositeContents> {
        let (path, state) = self.stored_state(GROUP_STATE_PREFIX, &composite.name);
        let state = state.filter(|state| state.get(PENDING).is_none());
        let before = PreviousGroup {
            state,
            group_context: &composite.group_context,
            path: &path,
            deployed: self.context.deployed.groups,
            max_members: scope
                .limits
                .resources
                .saturating_sub(expanded.resources.len() + expanded.blocks.skipped_resources()),
        };
        // Charge the budget for the members before allocating them. A count above `max_members`
        // costs nothing, because `group.members` rejects that count without allocating.
        let count = member_count(properties, self.context.previous, &composite.name);
        let count = if count > before.max_members { 0 } else { count };
        let config = composite.group_context.launch_config.iter();
        let config = config.flat_map(|it| it.properties.values().chain([&it.metadata]));
        let each = member_bytes(properties) + config.map(Value::weight).sum::<usize>();
        let bytes = count.saturating_mul(each);
        self.charged(budget::admit(count, true), composite.entry)?;
        let _members = budget::hold(bytes).ok()?;
        self.charged(budget::spend_bytes(bytes), composite.entry)?;
        let mut found = match group.members(properties, &composite.update_policy, &before) {
            Ok(found) => found,
            Err((property, message)) => {
                self.report_error(composite, property, message);
                return None;
            }
        };
        self.charged(
            budget::check_resources(found.members.names.len()),
            composite.entry,
        )?;
        self.override_members(&mut found, composite, expanded)?;
        self.report_warnings(&found, composite);
        if !found.state.is_null() {
            expanded.keep(GROUP_STATE_PREFIX, &composite.name, found.state.take());
        }
        if let Some(target) = self.context.inspection {
            target.capture_group(&composite.name, found.members.individually());
            target.capture_removal_entries(&composite.name, found.listed.clone());
        }
        // Members are rolled out in list order. Extra members that a rolling update adds must be
        // running before the others are updated, so move them to the front. Save the original order
        // in `oldest_first`.
        let mut oldest_first = None;
        if !found.added.is_empty() {
            oldest_first = Some(found.members.names.clone());
            found.members.move_to_front(&found.added);
        }
        self.compile_members(&found, composite, scope, expanded, uses)?;
        if let Some(marker) = found.batches.marker(&composite.name, &found.members.names) {
            expanded.push(marker, composite.position);
        }
        Some(CompositeContents::Members {
            names: oldest_first.unwrap_or(found.members.names),
            removed: found.removed,
            selectors: found.selectors,
            group,
        })
    }

    /// Compiles the members of a group. Members are processed in fixed ranges (blocks). An
    /// incremental compilation skips each range that is unchanged since the previous compilation.
    fn compile_members(
        &mut self,
        found: &Members,
        group: &Composite<'_>,
        scope: Scope<'_>,
        expanded: &mut ExpandedResources,
        uses: &mut Uses,
    ) -> Option<()> {
        // Always recompile the members if `provider` is a function call instead of a literal name.
        // The call may read the enclosing template's parameters, and `key` would not detect a
        // change in those.
        let provider = group.entry.value.get("provider").map(|node| node.text());
        let shared = (found.members.shared.as_ref()).filter(|_| provider != Some(None));
        let key = shared.and_then(|it| self.block_key(&(it, provider), group, scope, expanded));
        let errors_before = self.collector.errors();
        for (run, indices) in member_runs(&found.members.names) {
            for pause in indices
                .clone()
                .filter_map(|at| found.pause(&group.name, at))
            {
                expanded.push(pause, group.position);
            }
            let key = key.clone().zip(run);
            let key = key.map(|(key, run)| found.key_of_run(key, run, indices.clone()));
            self.expand_block(key, scope, expanded, uses, |compiler, expanded, uses| {
                for index in indices {
                    let member = found.members.get(index);
                    let after = found.dependency(&group.name, index);
                    let is_added = found.added.contains(&member.name);
                    compiler.member(member, (after, is_added), group, scope, expanded, uses);
                    // The remaining members would repeat the same error.
                    if compiler.collector.errors() > errors_before {
                        return None;
                    }
                }
                Some(Outputs::new())
            })?;
        }
        Some(())
    }

    fn report_warnings(&mut self, found: &Members, composite: &Composite<'_>) {
        let (own, position) = (composite.entry.name(), composite.entry.value.position());
        let mut warn = |path: &str, message: &str| {
            let path = format!("resources.{own}{path}");
            self.collector
                .warning(self.source, position, path, message.to_owned());
        };
        for message in &found.warnings {
            warn(&format!(".properties.{REMOVAL_POLICIES}"), message);
        }
        if found.batches.falls_short {
            let message = "the group is too small to keep `min_in_service` members running, \
                 because this update takes one member at a time out of service; add a member first \
                 to avoid this";
            warn("", message);
        }
    }

    /// Compiles a group member. `after` names a resource that the member must wait for. `is_added`
    /// is set if a rolling update has added the member. Problems are reported at the group's source
    /// position.
    fn member(
        &mut self,
        member: Member,
        (after, is_added): (Option<String>, bool),
        group: &Composite<'_>,
        scope: Scope<'_>,
        expanded: &mut ExpandedResources,
        uses: &mut Uses,
    ) -> Option<()> {
        let (entry, position) = (group.entry, group.position);
        let name = format!("{}/{}", group.name, member.name);
        let depends_on = after.into_iter().collect();
        let mut meta = Meta {
            metadata: member.metadata,
            ..Meta::default()
        };
        let guards = &self.context.environment.registry.guards;
        guards.apply_to(&name, &mut meta);
        let meta = Arc::new(meta);
        let definition = match self.resolve_type(&name, &member.type_name, entry.value, scope) {
            ResourceKind::Composite(nest) => {
                let errors_before = self.collector.errors();
                let properties = self.read_values(member.properties, nest.schema(), entry, scope);
                if self.collector.errors() > errors_before {
                    return None;
                }
                let composite = Composite {
                    name: name.clone(),
                    entry,
                    position,
                    depends_on,
                    meta,
                    update_policy: Json::Null,
                    group_context: GroupContext {
                        has_peers: true,
                        ..GroupContext::default()
                    },
                };
                let mut scope = scope;
                scope.level.depth += 1;
                self.expand(&nest, properties, &composite, scope, expanded, uses)?;
                None
            }
            ResourceKind::Defined { type_name, schema } => {
                let schema = schema.unwrap_or(&PERMISSIVE_SCHEMA);
                let properties = self.read_values(member.properties, schema, entry, scope);
                let mut found = Uses::default();
                let provider = self.provider(&type_name, schema, entry, scope, &mut found);
                uses.parameters.append(&mut found.parameters);
                let values = properties.values();
                values.for_each(|value| references_in(value, &mut found.references));
                let spec = ResourceSpec {
                    properties,
                    depends_on,
                    meta,
                    update_policy: Json::Null,
                    uses: found,
                };
                Some(spec.definition(type_name, provider))
            }
            ResourceKind::Invalid | ResourceKind::Disabled => return None,
        };
        let mut text = "{\"type\":".to_owned();
        write_text(&member.type_name, &mut text);
        if is_added {
            text.push_str(&format!(",\"{ADDED_BY_ROLLOUT}\":true"));
        }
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
        expanded.push(resource, position);
        Some(())
    }
}

impl Members {
    /// Returns the name of the resource that the member at `index` must wait for before its batch
    /// starts. This is either a generated pause resource or a member of the previous batch.
    fn dependency(&self, group: &str, index: usize) -> Option<String> {
        Some(match self.batches.dependency_of(index)? {
            BatchDependency::Member(earlier) => format!("{group}/{}", self.members.names[earlier]),
            BatchDependency::Pause(batch) => format!("{group}//pause{batch}"),
        })
    }

    /// Builds the resource that pauses the rolling update before the batch that starts at `index`.
    /// Returns `None` if no batch starts at `index`, or if no pause precedes the batch.
    fn pause(&self, group: &str, index: usize) -> Option<CompiledResource> {
        let after = self.batches.dependency_of(index)?;
        if !matches!(after, BatchDependency::Pause(_)) || !self.batches.starts_batch(index) {
            return None;
        }
        let ended = self.members.names[self.batches.previous_batch(index)].iter();
        let ended = ended.map(|name| format!("{group}/{name}")).collect();
        Some(self.batches.pause(self.dependency(group, index)?, ended))
    }

    /// Computes the key with which incremental compilation detects changes to the members at
    /// `indices`. Starts from the group's `key`, and hashes three facts per member: its name, the
    /// resource that it waits for, and whether a rolling update added it.
    fn key_of_run(&self, mut key: BlockKey, run: u64, indices: Range<usize>) -> BlockKey {
        /// Separates the fields. This byte never occurs in UTF-8.
        const END: u8 = 0xff;
        let mut fields = Vec::new();
        for index in indices {
            let name = &self.members.names[index];
            fields.extend_from_slice(name.as_bytes());
            fields.extend([END, u8::from(self.added.contains(name))]);
            if let Some(after) = self.dependency("", index) {
                fields.extend_from_slice(after.as_bytes());
            }
            fields.push(END);
        }
        key.inputs.add_bytes(&fields);
        key.id.run = Some(run);
        key
    }
}
