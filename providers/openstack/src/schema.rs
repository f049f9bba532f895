//! Loads `types.json`, which holds the properties, constraints, defaults and attributes of Heat's
//! resource types, and converts it to Anneal schemas. This module knows nothing about services.

use std::collections::BTreeMap;

use anneal_provider_core::{
    AttributeSchema, Constraint, Kind, Nested, OnChange, PropertySchema, TypeSchema, Values,
};
use serde::Deserialize;
use serde_json::Value;

/// The resource types whose objects can be deleted and recreated from the template without losing
/// anything. These objects hold no data, no allocated address, and no child objects that other
/// users may have added.
const STATELESS_TYPES: [&str; 25] = [
    "OS::Cinder::QoSAssociation",
    "OS::Cinder::Quota",
    "OS::Cinder::VolumeAttachment",
    "OS::Keystone::Endpoint",
    "OS::Keystone::GroupRoleAssignment",
    "OS::Keystone::UserRoleAssignment",
    "OS::Neutron::ExtraRoute",
    "OS::Neutron::ExtraRouteSet",
    "OS::Neutron::FloatingIPAssociation",
    "OS::Neutron::FloatingIPPortForward",
    "OS::Neutron::QoSBandwidthLimitRule",
    "OS::Neutron::QoSDscpMarkingRule",
    "OS::Neutron::QoSMinimumBandwidthRule",
    "OS::Neutron::QoSMinimumPacketRateRule",
    "OS::Neutron::Quota",
    "OS::Neutron::RBACPolicy",
    "OS::Neutron::RouterInterface",
    "OS::Neutron::SecurityGroupRule",
    "OS::Nova::FloatingIPAssociation",
    "OS::Nova::Quota",
    "OS::Octavia::HealthMonitor",
    "OS::Octavia::L7Policy",
    "OS::Octavia::L7Rule",
    "OS::Octavia::PoolMember",
    "OS::Octavia::Quota",
];

/// The resource types that are replaced by creating the new object first. Dependent resources then
/// switch to the new object, and the old object is deleted last.
///
/// These objects cannot be deleted while in use, and can always coexist with their replacement.
const CREATE_FIRST_TYPES: [&str; 4] = [
    "OS::Cinder::Volume",
    "OS::Neutron::AddressScope",
    "OS::Neutron::QoSPolicy",
    "OS::Neutron::SecurityGroup",
];

/// A resource type's entry in `types.json`.
#[derive(Clone, Default, Deserialize)]
#[serde(default)]
struct TypeEntry {
    /// Name of the `types.json` entry from which this type inherits properties and attributes. An
    /// entry whose name is in parentheses is not a resource type, and exists only to be inherited
    /// from.
    base: Option<String>,
    properties: BTreeMap<String, Property>,
    attributes: BTreeMap<String, String>,
}

impl TypeEntry {
    fn with_inherited(&self, all: &BTreeMap<String, Self>) -> Self {
        let base = self.base.as_ref().map(|it| all[it].with_inherited(all));
        let mut entry = base.unwrap_or_default();
        entry.properties.extend(self.properties.clone());
        entry.attributes.extend(self.attributes.clone());
        entry
    }
}

/// The definition of a property, or of a key nested in a property.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Property {
    #[serde(rename = "type")]
    kind: String,
    #[serde(default)]
    required: bool,
    /// Whether the property can be updated in place.
    #[serde(default)]
    update: bool,
    #[serde(default)]
    secret: bool,
    default: Option<Value>,
    /// The value that replaces an explicit null. If unset, an explicit null is treated as an
    /// omitted property.
    null: Option<Value>,
    one_of: Option<Vec<Value>>,
    range: Option<(Option<f64>, Option<f64>)>,
    length: Option<(Option<usize>, Option<usize>)>,
    custom: Option<String>,
    /// The current name of the property, if this name is a deprecated alias.
    stands_for: Option<String>,
    keys: Option<BTreeMap<String, Property>>,
    of: Option<Box<Property>>,
}

/// The property definitions and schemas of all types in `types.json`.
pub(crate) struct TypeCatalog {
    properties: BTreeMap<String, BTreeMap<String, Property>>,
    schemas: BTreeMap<String, TypeSchema>,
}

impl TypeCatalog {
    /// Parses the embedded `types.json`.
    pub(crate) fn load() -> Self {
        let types: BTreeMap<String, TypeEntry> = serde_json::from_str(include_str!("types.json"))
            .expect("the embedded types.json is valid");
        let types: BTreeMap<String, TypeEntry> = types
            .iter()
            .map(|(name, entry)| (name.clone(), entry.with_inherited(&types)))
            .collect();
        let schemas = types
            .iter()
            .map(|(name, found)| (name.clone(), schema(name, found)))
            .collect();
        let properties = types
            .into_iter()
            .map(|(name, found)| (name, found.properties))
            .collect();
        Self {
            properties,
            schemas,
        }
    }

    /// Returns the base schema of a type, before the type's own adjustments.
    pub(crate) fn schema(&self, name: &str) -> TypeSchema {
        self.schemas
            .get(name)
            .cloned()
            .unwrap_or_else(|| panic!("{name} is missing from types.json"))
    }

    /// Normalizes properties as Heat does: resolves deprecated aliases, applies defaults and
    /// removes nulls.
    pub(crate) fn complete(&self, type_name: &str, given: &Values) -> Values {
        match self.properties.get(type_name) {
            Some(known) => complete(known, given),
            None => given.clone(),
        }
    }

    /// Returns the required properties that are set under neither their current name nor an alias.
    pub(crate) fn missing(
        &self,
        type_name: &str,
        given: &Values,
        is_unknown: impl Fn(&str) -> bool,
    ) -> Vec<String> {
        let known = self.properties.get(type_name).into_iter().flatten();
        let is_given = |name: &String| {
            is_unknown(name) || given.get(name).is_some_and(|value| !value.is_null())
        };
        known
            .clone()
            .filter(|(name, property)| {
                let older = known
                    .clone()
                    .filter(|(_, other)| other.stands_for.as_ref() == Some(name));
                property.required && !is_given(name) && !older.map(|(older, _)| older).any(is_given)
            })
            .map(|(name, _)| name.clone())
            .collect()
    }
}

fn complete(known: &BTreeMap<String, Property>, given: &Values) -> Values {
    let mut complete = Values::new();
    for (name, property) in known {
        let newest = property.stands_for.as_ref().unwrap_or(name);
        let value = given.get(name).filter(|value| !value.is_null());
        let null = given.get(name).and(property.null.clone());
        let value = value.cloned().or(null).or_else(|| property.default.clone());
        if let Some(value) = value
            && (newest == name || !complete.contains_key(newest))
        {
            complete.insert(newest.clone(), completed(property, value));
        }
    }
    complete
}

fn completed(property: &Property, value: Value) -> Value {
    match value {
        Value::Object(map) => match &property.keys {
            Some(keys) => Value::Object(complete(keys, &map)),
            None => Value::Object(map),
        },
        Value::Array(items) => match &property.of {
            Some(of) => items
                .into_iter()
                .map(|item| completed(of, item))
                .collect::<Vec<_>>()
                .into(),
            None => Value::Array(items),
        },
        other => other,
    }
}

fn schema(name: &str, found: &TypeEntry) -> TypeSchema {
    let mut schema = TypeSchema::new(
        name,
        "Compatible with the Heat type of the same name. See docs/guides/openstack.md for differences.",
    );
    schema.stateful = !STATELESS_TYPES.contains(&name);
    schema.creates_first = CREATE_FIRST_TYPES.contains(&name);
    schema.properties = properties(&found.properties);
    schema.attributes = found
        .attributes
        .iter()
        .map(|(name, word)| AttributeSchema::new(name, kind(word), ""))
        .chain([AttributeSchema::new(
            "show",
            Kind::Map,
            "The complete object as the service reports it.",
        )])
        .collect();
    schema
}

fn properties(known: &BTreeMap<String, Property>) -> Vec<PropertySchema> {
    let newer: Vec<&String> = known
        .values()
        .filter_map(|property| property.stands_for.as_ref())
        .collect();
    let convert = |(name, property): (&String, &Property)| {
        let mut converted = PropertySchema::new(name, &[kind(&property.kind)], "");
        if let Some(newer) = &property.stands_for {
            converted.description = format!("Deprecated alias of `{newer}`.");
        }
        // A required property may be set under its deprecated alias instead. Mark such a property
        // as optional in the schema, and let `validate` check both names.
        converted.required = property.required && !newer.contains(&name);
        converted.default = property.default.clone();
        converted.null = property.null.clone();
        converted.secret = property.secret;
        if !property.update {
            converted.update = OnChange::Replace;
        }
        converted.constraints = constraints(property);
        converted.nested = nested(property);
        converted
    };
    known.iter().map(convert).collect()
}

fn constraints(property: &Property) -> Vec<Constraint> {
    let mut constraints = Vec::new();
    let items = property.of.as_deref();
    if let Some(words) = property.one_of.as_ref().or_else(|| items?.one_of.as_ref()) {
        constraints.push(Constraint::AllowedValues(words.clone()));
    }
    if let Some((min, max)) = property.range {
        constraints.push(Constraint::Range { min, max });
    }
    if let Some((min, max)) = property.length {
        constraints.push(Constraint::Length { min, max });
    }
    if let Some(name) = property.custom.as_ref().or_else(|| items?.custom.as_ref()) {
        constraints.push(Constraint::Custom(name.clone()));
    }
    constraints
}

fn nested(property: &Property) -> Option<Nested> {
    if let Some(keys) = &property.keys {
        return Some(Nested::Keys(properties(keys)));
    }
    let of = property.of.as_deref()?;
    Some(match &of.keys {
        Some(keys) => Nested::ListOfKeys(properties(keys)),
        None => Nested::EachOf(vec![kind(&of.kind)]),
    })
}

fn kind(word: &str) -> Kind {
    match word {
        "String" => Kind::String,
        "Integer" => Kind::Integer,
        "Number" => Kind::Number,
        "Boolean" => Kind::Boolean,
        "List" => Kind::List,
        "Map" => Kind::Map,
        _ => Kind::Any,
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn values(json: Value) -> Values {
        json.as_object()
            .cloned()
            .expect("the literal is a JSON object")
    }

    #[test]
    fn aliases_are_resolved_at_every_nesting_level() {
        let types = TypeCatalog::load();
        let given = values(
            json!({"network_id": "n", "fixed_ips": [{"subnet_id": "s", "ip_address": null}]}),
        );
        let complete = types.complete("OS::Neutron::Port", &given);
        assert_eq!(complete["network"], "n");
        assert_eq!(complete["fixed_ips"], json!([{"subnet": "s"}]));
        assert_eq!(
            complete["admin_state_up"], true,
            "defaults should be applied"
        );
        assert!(
            types
                .missing("OS::Neutron::Port", &given, |_| false)
                .is_empty()
        );
        assert_eq!(
            types.missing("OS::Neutron::Port", &Values::new(), |_| false),
            ["network"]
        );
    }

    #[test]
    fn current_name_takes_precedence_over_alias() {
        let given = values(json!({"network_id": "old", "network": "new"}));
        let complete = TypeCatalog::load().complete("OS::Neutron::Subnet", &given);
        assert_eq!(complete["network"], "new");
    }

    #[test]
    fn explicit_null_has_the_same_meaning_as_in_heat() {
        let types = TypeCatalog::load();
        let null = |type_name: &str, name: &str| {
            let schema = types.schema(type_name);
            schema
                .property(name)
                .expect("the property exists")
                .null
                .clone()
        };
        assert_eq!(null("OS::Neutron::Subnet", "gateway_ip"), Some(json!("")));
        assert_eq!(
            null("OS::Neutron::Port", "security_groups"),
            Some(json!([]))
        );
        assert_eq!(null("OS::Neutron::Port", "fixed_ips"), None);
    }

    #[test]
    fn types_that_hold_data_or_addresses_are_stateful() {
        let types = TypeCatalog::load();
        for name in STATELESS_TYPES {
            assert!(!types.schema(name).is_stateful(), "{name}");
        }
        for name in [
            "OS::Cinder::Volume",
            "OS::Glance::WebImage",
            "OS::Neutron::FloatingIP",
            "OS::Neutron::Port",
            "OS::Neutron::RouterGateway",
            "OS::Nova::KeyPair",
            "OS::Nova::Server",
        ] {
            assert!(types.schema(name).is_stateful(), "{name}");
        }
    }

    #[test]
    fn immutable_properties_force_replacement() {
        let schema = TypeCatalog::load().schema("OS::Neutron::Subnet");
        let on_change = |name: &str| schema.property(name).map(|property| property.update);
        assert_eq!(on_change("cidr"), Some(OnChange::Replace));
        assert_eq!(on_change("gateway_ip"), Some(OnChange::InPlace));
    }
}
