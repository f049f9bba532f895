//! Heat's groups: which members one has, and what each is to be. Knows values, not how members are compiled.

mod adoption;
mod auto_scaling;
mod deployed;
mod removal;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::LazyLock;

use anneal_definition::nested::DeployedGroups;
use anneal_definition::value::{Call, Entries, Value};
use anneal_definition::{Constraint, Kind, PropertySchema, TypeSchema};
use serde_json::{Value as Json, json};

pub use self::adoption::note_group;
pub(super) use self::auto_scaling::keep_across_rollback;
pub(crate) use self::deployed::{Deployed, former_names};
pub(super) use self::removal::REMOVAL_POLICIES;
use super::batches::{Batches, check_policy};
use anneal_definition::ProblemMessage;

/// A type whose resources are groups of others.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Group {
    /// So many alike.
    Resource,
    /// One of each type in a list, after each other.
    Chain,
    /// As many alike as its scaling policies say.
    AutoScaling,
}

/// What a group is to have.
#[derive(Debug, Default, PartialEq)]
pub(super) struct Members {
    pub(super) members: Vec<Member>,
    /// Those that were once there and are never again.
    pub(super) removed: Vec<String>,
    /// What the next revision has to know; null: nothing.
    pub(super) kept: Json,
    /// In what order they are made and changed.
    pub(super) batches: Batches,
    /// The entries of `removal_policies`.
    pub(super) listed: BTreeSet<String>,
    /// Warnings about entries of `removal_policies` that remove nothing.
    pub(super) warnings: Vec<String>,
}

/// What a member is to be.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct Member {
    pub(super) name: String,
    pub(super) type_name: String,
    pub(super) properties: Entries,
    pub(super) metadata: Value,
}

/// What the last revision knows of a group.
pub(super) struct Before<'k> {
    /// What it has left for this one; none: there was no such group.
    pub(super) kept: Option<&'k Json>,
    /// The group's path in the deployed stack.
    pub(super) path: &'k str,
    /// The state of the members. `None` if no stack is being updated.
    pub(super) deployed: Option<&'k dyn DeployedGroups>,
    /// So many members may be made at most.
    pub(super) most: usize,
}

/// What a group keeps from one revision to the next.
struct Kept<'k>(Option<&'k Json>);

impl Kept<'_> {
    fn number(&self, name: &str) -> Option<u64> {
        self.0?.get(name)?.as_u64()
    }

    fn names(&self, name: &str) -> Vec<String> {
        let names = self.0.and_then(|kept| kept.get(name)?.as_array());
        let names = names.into_iter().flatten().filter_map(Json::as_str);
        names.map(str::to_owned).collect()
    }
}

static SCHEMAS: LazyLock<BTreeMap<Group, TypeSchema>> = LazyLock::new(|| {
    [Group::Resource, Group::Chain, Group::AutoScaling]
        .map(|group| (group, group.described()))
        .into()
});

impl Group {
    pub(crate) fn named(type_name: &str) -> Option<Self> {
        match type_name {
            "OS::Heat::ResourceGroup" => Some(Self::Resource),
            "OS::Heat::ResourceChain" => Some(Self::Chain),
            "OS::Heat::AutoScalingGroup" => Some(Self::AutoScaling),
            _ => None,
        }
    }

    pub(crate) fn schema(self) -> &'static TypeSchema {
        &SCHEMAS[&self]
    }

    fn described(self) -> TypeSchema {
        let of = PropertySchema::of;
        let size = || PropertySchema {
            constraints: vec![Constraint::Range {
                min: Some(0.0),
                max: None,
            }],
            ..of(Kind::Integer)
        };
        let properties = match self {
            Self::Resource => vec![
                ("count", size()),
                ("index_var", of(Kind::String)),
                ("resource_def", of(Kind::Map).required()),
                ("removal_policies", of(Kind::List)),
                (
                    "removal_policies_mode",
                    PropertySchema {
                        constraints: vec![Constraint::AllowedValues(vec![
                            json!("append"),
                            json!("update"),
                        ])],
                        ..of(Kind::String)
                    },
                ),
            ],
            Self::Chain => vec![
                ("resources", of(Kind::List).required()),
                ("concurrent", of(Kind::Boolean)),
                ("resource_properties", of(Kind::Map)),
            ],
            Self::AutoScaling => vec![
                ("resource", of(Kind::Map).required()),
                ("min_size", size().required()),
                ("max_size", size().required()),
                ("desired_capacity", size()),
                ("cooldown", size()),
                ("rolling_updates", of(Kind::Map)),
            ],
        };
        let named = properties.into_iter();
        TypeSchema {
            properties: named
                .map(|(name, schema)| (name.to_owned(), schema))
                .collect(),
            any_attribute: true,
            ..TypeSchema::default()
        }
    }

    /// The members of a group with these properties. `update_policy`: what the resource says of it.
    ///
    /// # Errors
    /// The property that is wrong, and why.
    pub(super) fn members(
        self,
        properties: &Entries,
        update_policy: &Json,
        before: &Before<'_>,
    ) -> Found<Members> {
        check_policy(
            update_policy,
            "update_policy",
            &["rolling_update", "batch_create"],
        )?;
        let given = Given(properties);
        match self {
            Self::Resource => given.resource_group(update_policy, before),
            Self::Chain => given.chain(),
            Self::AutoScaling => auto_scaling::members(&given, before),
        }
    }
}

/// The properties of a group.
struct Given<'p>(&'p Entries);

pub(super) type Found<T> = Result<T, (&'static str, ProblemMessage)>;

impl Given<'_> {
    /// A value that has to be known before anything is made; none if it is not given.
    fn known(&self, name: &'static str) -> Found<Option<Json>> {
        match self.0.get(name) {
            None => Ok(None),
            Some(value) if value.is_pending() => Err((
                name,
                "it hangs on a value that a resource has only once it is there".into(),
            )),
            Some(value) => Ok(Some(value.to_json())),
        }
    }

    fn size(&self, name: &'static str) -> Found<Option<usize>> {
        match self.known(name)? {
            None | Some(Json::Null) => Ok(None),
            Some(value) => match value.as_u64().and_then(|size| usize::try_from(size).ok()) {
                Some(size) => Ok(Some(size)),
                None => Err((
                    name,
                    format!("must be a whole number from 0 on, not {value}").into(),
                )),
            },
        }
    }

    /// A resource as it stands in a property.
    fn resource(&self, property: &'static str) -> Found<Member> {
        let Some(Value::Map(said)) = self.0.get(property).map(|value| value.unmarked().0) else {
            return Err((property, "must be a map with a type, known here".into()));
        };
        let mut member = Member {
            name: String::new(),
            type_name: String::new(),
            properties: Entries::new(),
            metadata: Value::Null,
        };
        for (key, value) in said {
            match (key.as_str(), value.unmarked().0) {
                ("type", Value::Text(type_name)) => member.type_name.clone_from(type_name),
                ("properties", Value::Map(properties)) => member.properties.clone_from(properties),
                ("properties" | "metadata", Value::Null) => {}
                ("properties", other) => {
                    let other = other.in_words();
                    let message = format!(
                        "its properties must be a map whose keys are known here, not {other}"
                    );
                    return Err((property, message.into()));
                }
                ("metadata", _) => member.metadata = value.clone(),
                ("type", _) => {}
                (other, _) => {
                    let message = format!("has a type, properties and metadata, and no {other:?}");
                    return Err((property, message.into()));
                }
            }
        }
        match member.type_name.is_empty() {
            true => Err((property, "needs the `type` of its members".into())),
            false => Ok(member),
        }
    }

    fn resource_group(&self, update_policy: &Json, before: &Before<'_>) -> Found<Members> {
        let count = self.size("count")?.unwrap_or(1);
        check_count("count", count, before)?;
        let member = self.resource("resource_def")?;
        let variable = self.known("index_var")?;
        let variable = variable.as_ref().and_then(Json::as_str);
        let variable = variable.unwrap_or("%index%");
        let removals = removal::apply(self, count, before)?;
        let members = removals.members.into_iter().map(|name| Member {
            properties: indexed(&member.properties, variable, &name),
            metadata: put(&member.metadata, variable, &name),
            type_name: member.type_name.clone(),
            name,
        });
        let members = members.collect();
        let mut now = json!({ "count": count, "removed": removals.removed });
        let policy = match before.kept {
            None => &update_policy["batch_create"],
            Some(_) => &update_policy["rolling_update"],
        };
        let batches = Batches::of(&member, count, policy, before.kept, &mut now);
        if !removals.resolved.is_empty() {
            now[removal::RESOLVED] = json!(removals.resolved);
        }
        Ok(Members {
            members,
            kept: now,
            removed: removals.removed.into_iter().collect(),
            batches,
            listed: removals.listed,
            warnings: removals.warnings,
        })
    }

    fn chain(&self) -> Found<Members> {
        let types = self.known("resources")?;
        let types = types.iter().filter_map(Json::as_array).flatten();
        let said = self.0.get("resource_properties");
        let properties = match said.map(|value| value.unmarked().0) {
            None | Some(Value::Null) => Entries::new(),
            Some(Value::Map(properties)) => properties.clone(),
            Some(other) => {
                let message = format!(
                    "must be a map whose keys are known here, not {}",
                    other.in_words()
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
            members,
            batches: match concurrent {
                true => Batches::default(),
                false => Batches::one_by_one(),
            },
            ..Members::default()
        })
    }
}

/// Whether there is room for so many, before any is made.
fn check_count(property: &'static str, count: usize, before: &Before<'_>) -> Found<()> {
    match count > before.most {
        true => Err((
            property,
            format!(
                "there is room for {} resources more, not for {count}",
                before.most
            )
            .into(),
        )),
        false => Ok(()),
    }
}

/// The properties of one member: its name in place of the variable, wherever that stands in a text.
fn indexed(properties: &Entries, variable: &str, name: &str) -> Entries {
    let entries = properties.iter();
    entries
        .map(|(key, value)| (key.clone(), put(value, variable, name)))
        .collect()
}

fn put(value: &Value, variable: &str, name: &str) -> Value {
    match value {
        Value::Text(text) if !variable.is_empty() => Value::Text(text.replace(variable, name)),
        Value::List(items) => {
            Value::List(items.iter().map(|item| put(item, variable, name)).collect())
        }
        Value::Map(entries) => Value::Map(indexed(entries, variable, name)),
        Value::Sensitive(inner) => Value::Sensitive(Box::new(put(inner, variable, name))),
        Value::Call(call) => Value::Call(Box::new(Call {
            function: call.function,
            arguments: put(&call.arguments, variable, name),
        })),
        other => other.clone(),
    }
}

#[cfg(test)]
mod tests;
