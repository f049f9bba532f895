//! Computes the members of Heat's group types and their definitions. Compiling the members is left
//! to `members.rs`.

mod adoption;
mod auto_scaling;
mod deployed;
mod deployment;
mod launch;
mod list;
mod names;
mod removal;
mod schema;
mod surge;

use std::collections::{BTreeMap, BTreeSet};

use anneal_definition::TypeSchema;
use anneal_definition::nested::DeployedGroups;
use anneal_definition::value::{Call, Entries, Value};
use serde_json::{Value as Json, json};

pub use self::adoption::adopt_group;
pub(super) use self::auto_scaling::keep_across_rollback;
pub(crate) use self::deployed::{Deployed, former_names};
pub(super) use self::deployment::{
    ATTRIBUTES as DEPLOYMENT_ATTRIBUTES, SERVERS, adopted_servers, member_attribute,
};
pub(super) use self::launch::{INSTANCE_LIST, LAUNCH_CONFIG};
use self::list::MemberList;
pub(super) use self::removal::REMOVAL_POLICIES;
use super::batches::{Batches, read_policy};
use anneal_definition::ProblemMessage;

/// A resource type that expands to a group of members.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Group {
    /// `OS::Heat::ResourceGroup`: `count` identical members.
    Resource,
    /// `OS::Heat::ResourceChain`: a member per listed type, created sequentially by default.
    Chain,
    /// `OS::Heat::AutoScalingGroup`: identical members whose number is set by scaling policies.
    AutoScaling,
    /// `OS::Heat::SoftwareDeploymentGroup`: a deployment per server.
    Deployment,
    /// `OS::Heat::StructuredDeploymentGroup`: a structured deployment per server.
    StructuredDeployment,
    /// `OS::Heat::InstanceGroup`: a fixed number of instances of a launch configuration.
    Instance,
    /// `AWS::AutoScaling::AutoScalingGroup`: a scaling group with a launch configuration.
    AwsScaling,
}

/// The desired members of a group.
#[derive(Debug, Default, PartialEq)]
pub(super) struct Members {
    pub(super) members: MemberList,
    /// Names of removed members, which are not reused.
    pub(super) removed: Vec<String>,
    /// State to store for the next revision, or null.
    pub(super) state: Json,
    /// The order in which members are created and updated.
    pub(super) batches: Batches,
    /// The entries of `removal_policies`.
    pub(super) listed: BTreeSet<String>,
    /// Warnings about `removal_policies` entries that do not remove any member.
    pub(super) warnings: Vec<String>,
    /// Names of the members that the last rolling update added.
    pub(super) added: BTreeSet<String>,
    /// Maps the `N` in the attribute `resource.N` to a member name, for example `7` to
    /// `7-1f0c9a2e`. Members that are simply named `N` are omitted.
    pub(super) selectors: BTreeMap<String, String>,
    /// Digest of the member definition of a scaling group.
    pub(super) definition_digest: Option<String>,
}

/// The definition of a group member.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct Member {
    pub(super) name: String,
    pub(super) type_name: String,
    pub(super) properties: Entries,
    pub(super) metadata: Value,
}

/// The state of a group before this revision.
pub(super) struct PreviousGroup<'k> {
    /// The state stored by the previous revision, or `None` for a new group.
    pub(super) state: Option<&'k Json>,
    /// The group's path in the deployed stack.
    pub(super) path: &'k str,
    /// Used to query the currently deployed members. `None` unless this compilation updates a
    /// stack.
    pub(super) deployed: Option<&'k dyn DeployedGroups>,
    /// Maximum number of members that fit within the resource limit.
    pub(super) max_members: usize,
    pub(super) group_context: &'k GroupContext,
}

impl PreviousGroup<'_> {
    /// Returns the `batch_create` section of `update_policy` for a new group, and the
    /// `rolling_update` section for an existing group.
    fn batch_policy<'p>(&self, update_policy: &'p Json) -> &'p Json {
        match self.state {
            None => &update_policy["batch_create"],
            Some(_) => &update_policy["rolling_update"],
        }
    }
}

/// Information from the rest of the stack that is needed to expand a group, such as its launch
/// configuration. Fields that this kind of group does not use keep their defaults.
#[derive(Clone, Debug, Default)]
pub(super) struct GroupContext {
    /// Whether the stack contains any group besides the group being expanded.
    pub(super) has_peers: bool,
    /// Digest of the resources that a deployment group references, such as its software config. A
    /// change in the digest starts a rolling update.
    pub(super) inputs: String,
    /// The launch configuration that the group references.
    pub(super) launch_config: Option<Member>,
    /// Whether `restricted_actions` forbids replacing the group.
    pub(super) is_irreplaceable: bool,
    /// The name of the group's nested stack.
    pub(super) stack_name: String,
}

/// Read access to a group's stored state.
struct StoredGroupState<'k>(Option<&'k Json>);

impl StoredGroupState<'_> {
    fn number(&self, name: &str) -> Option<u64> {
        self.0?.get(name)?.as_u64()
    }

    fn names(&self, name: &str) -> Vec<String> {
        let names = self.0.and_then(|kept| kept.get(name)?.as_array());
        let names = names.into_iter().flatten().filter_map(Json::as_str);
        names.map(str::to_owned).collect()
    }
}

/// The type names of groups.
const TYPES: [(&str, Group); 9] = [
    ("OS::Heat::ResourceGroup", Group::Resource),
    ("OS::Heat::ResourceChain", Group::Chain),
    ("OS::Heat::AutoScalingGroup", Group::AutoScaling),
    ("OS::Heat::SoftwareDeploymentGroup", Group::Deployment),
    ("OS::Heat::SoftwareDeployments", Group::Deployment),
    (
        "OS::Heat::StructuredDeploymentGroup",
        Group::StructuredDeployment,
    ),
    (
        "OS::Heat::StructuredDeployments",
        Group::StructuredDeployment,
    ),
    ("OS::Heat::InstanceGroup", Group::Instance),
    ("AWS::AutoScaling::AutoScalingGroup", Group::AwsScaling),
];

impl Group {
    pub(crate) fn named(type_name: &str) -> Option<Self> {
        let found = TYPES.iter().find(|(name, _)| *name == type_name);
        found.map(|(_, group)| *group)
    }

    pub(crate) fn schema(self) -> &'static TypeSchema {
        &schema::SCHEMAS[&self]
    }

    pub(crate) fn is_deployment(self) -> bool {
        matches!(self, Self::Deployment | Self::StructuredDeployment)
    }

    pub(super) fn has_launch_config(self) -> bool {
        matches!(self, Self::Instance | Self::AwsScaling)
    }

    /// Returns whether expanding this group reads the definitions of other resources, such as a
    /// launch configuration. Such a group is compiled after the rest of its template.
    pub(crate) fn reads_siblings(self) -> bool {
        self.is_deployment() || self.has_launch_config()
    }

    /// Returns whether `property` determines which members the group has, so that the group cannot
    /// be expanded until `value` is known.
    pub(super) fn needs(self, property: &str, value: &Value) -> bool {
        if self.is_deployment() {
            // The member names are the keys of `servers`. A literal map therefore suffices to
            // choose the members, even if its values, the server ids, are still unknown.
            return property == SERVERS && !matches!(value.unmarked().0, Value::Map(_));
        }
        if self.has_launch_config() {
            launch::SIZES.iter().any(|(name, _)| *name == property)
        } else {
            !["resource_def", "resource", "resource_properties"].contains(&property)
        }
    }

    /// Changes `properties` so that the group has exactly one member. Used to validate the member
    /// definition while the real size is unknown.
    pub(super) fn reduce_to_sample(self, properties: &mut Entries) {
        for size in ["min_size", "max_size", "MinSize", "MaxSize", "Size"] {
            if self.schema().properties.contains_key(size) {
                properties.insert(size.to_owned(), Value::Number(1.into()));
            }
        }
        properties.shift_remove("desired_capacity");
        properties.shift_remove("DesiredCapacity");
        if self.is_deployment() {
            let servers = Value::from_json(&json!({ "0": "server" }));
            properties.insert(SERVERS.to_owned(), servers);
        }
    }

    /// Computes the members of a group from its properties and its `update_policy`.
    ///
    /// # Errors
    ///
    /// Returns the name of the invalid property and a message.
    pub(super) fn members(
        self,
        properties: &Entries,
        update_policy: &Json,
        previous: &PreviousGroup<'_>,
    ) -> GroupResult<Members> {
        if self.has_launch_config() {
            return launch::members(self, properties, update_policy, previous);
        }
        let policy = read_policy(update_policy)?;
        let group_properties = GroupProperties(properties);
        match self {
            Self::Resource => group_properties.resource_group(&policy, previous),
            Self::Chain => group_properties.chain(),
            Self::AutoScaling => auto_scaling::members(&group_properties, None, previous),
            _ => deployment::members(self, properties, &policy, previous),
        }
    }
}

/// The properties of a group.
struct GroupProperties<'p>(&'p Entries);

pub(super) type GroupResult<T> = Result<T, (&'static str, ProblemMessage)>;

impl GroupProperties<'_> {
    /// Returns a property that must be known at compile time, or `None` if the property is unset.
    fn known(&self, name: &'static str) -> GroupResult<Option<Json>> {
        match self.0.get(name) {
            None => Ok(None),
            Some(value) if value.is_pending() => Err((
                name,
                "must not depend on a resource that does not exist yet".into(),
            )),
            Some(value) => Ok(Some(value.to_json())),
        }
    }

    fn size(&self, name: &'static str) -> GroupResult<Option<usize>> {
        match self.known(name)? {
            None | Some(Json::Null) => Ok(None),
            Some(value) => match value.as_u64().and_then(|size| usize::try_from(size).ok()) {
                Some(size) => Ok(Some(size)),
                None => Err((
                    name,
                    format!("must be a non-negative integer, not {value}").into(),
                )),
            },
        }
    }

    /// Parses the member definition in `property`.
    fn resource(&self, property: &'static str) -> GroupResult<Member> {
        let Some(Value::Map(definition)) = self.0.get(property).map(|value| value.unmarked().0)
        else {
            return Err((
                property,
                "must be a map with a `type` that is known at compile time".into(),
            ));
        };
        let mut member = Member {
            name: String::new(),
            type_name: String::new(),
            properties: Entries::new(),
            metadata: Value::Null,
        };
        for (key, value) in definition {
            match (key.as_str(), value.unmarked().0) {
                ("type", Value::Text(type_name)) => member.type_name.clone_from(type_name),
                ("properties", Value::Map(properties)) => member.properties.clone_from(properties),
                ("properties" | "metadata", Value::Null) => {}
                ("properties", other) => {
                    let other = other.describe_type();
                    let message = format!(
                        "`properties` must be a map whose keys are known at compile time, \
                         not {other}"
                    );
                    return Err((property, message.into()));
                }
                ("metadata", _) => member.metadata = value.clone(),
                ("type", _) => {}
                (other, _) => {
                    let message = format!(
                        "unknown key {other:?}; expected one of type, properties, metadata"
                    );
                    return Err((property, message.into()));
                }
            }
        }
        if member.type_name.is_empty() {
            Err((
                property,
                "the group's resource definition must specify the `type` of the members".into(),
            ))
        } else {
            Ok(member)
        }
    }

    fn resource_group(
        &self,
        update_policy: &Json,
        previous: &PreviousGroup<'_>,
    ) -> GroupResult<Members> {
        let count = self.size("count")?.unwrap_or(1);
        check_count("count", count, previous)?;
        let member = self.resource("resource_def")?;
        let variable = self.known("index_var")?;
        let variable = variable.as_ref().and_then(Json::as_str);
        let variable = variable.unwrap_or("%index%");
        let removals = removal::apply(self, count, previous)?;
        let mut now = json!({ "count": count, "removed": removals.removed });
        let policy = previous.batch_policy(update_policy);
        let batches = Batches::of(&member, count, policy, previous.state, &mut now);
        if !removals.resolved.is_empty() {
            now[removal::RESOLVED] = json!(removals.resolved);
        }
        Ok(Members {
            members: MemberList::uniform(removals.members, member, variable),
            state: now,
            removed: removals.removed.into_iter().collect(),
            batches,
            listed: removals.listed,
            warnings: removals.warnings,
            ..Members::default()
        })
    }

    fn chain(&self) -> GroupResult<Members> {
        let types = self.known("resources")?;
        let types = types.iter().filter_map(Json::as_array).flatten();
        let shared = self.0.get("resource_properties");
        let properties = match shared.map(|value| value.unmarked().0) {
            None | Some(Value::Null) => Entries::new(),
            Some(Value::Map(properties)) => properties.clone(),
            Some(other) => {
                let message = format!(
                    "must be a map whose keys are known at compile time, not {}",
                    other.describe_type()
                );
                return Err(("resource_properties", message.into()));
            }
        };
        let mut members = Vec::new();
        for (index, type_name) in types.enumerate() {
            let Some(type_name) = type_name.as_str() else {
                return Err(("resources", "must be a list of types".into()));
            };
            members.push(Member {
                name: index.to_string(),
                type_name: type_name.to_owned(),
                properties: properties.clone(),
                metadata: Value::Null,
            });
        }
        let concurrent = self.known("concurrent")? == Some(Json::Bool(true));
        Ok(Members {
            members: members.into_iter().collect(),
            batches: if concurrent {
                Batches::default()
            } else {
                Batches::sequential()
            },
            ..Members::default()
        })
    }
}

/// Checks `count` against the resource limit before any member is allocated.
fn check_count(
    property: &'static str,
    count: usize,
    previous: &PreviousGroup<'_>,
) -> GroupResult<()> {
    if count > previous.max_members {
        Err((
            property,
            format!(
                "the resource limit allows {} more resources, but the group has {count} members",
                previous.max_members
            )
            .into(),
        ))
    } else {
        Ok(())
    }
}

/// Replaces the index variable with the member's name in all strings of `properties`.
fn indexed(properties: &Entries, variable: &str, name: &str) -> Entries {
    let entries = properties.iter();
    entries
        .map(|(key, value)| (key.clone(), substitute_index(value, variable, name)))
        .collect()
}

fn substitute_index(value: &Value, variable: &str, name: &str) -> Value {
    match value {
        Value::Text(text) if !variable.is_empty() => Value::Text(text.replace(variable, name)),
        Value::List(items) => Value::List(
            items
                .iter()
                .map(|item| substitute_index(item, variable, name))
                .collect(),
        ),
        Value::Map(entries) => Value::Map(indexed(entries, variable, name)),
        Value::Sensitive(inner) => {
            Value::Sensitive(Box::new(substitute_index(inner, variable, name)))
        }
        Value::Call(call) => Value::Call(Box::new(Call {
            function: call.function,
            arguments: substitute_index(&call.arguments, variable, name),
        })),
        other => other.clone(),
    }
}

#[cfg(test)]
mod tests;
