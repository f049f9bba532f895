//! What each type takes and gives: `types.json`, in which the properties, constraints, defaults and attributes of Heat's own types
//! stand, as this program's schemas. Knows no service.

use std::collections::BTreeMap;

use anneal_provider::{
    AttributeSchema, Constraint, Kind, Nested, OnChange, PropertySchema, TypeSchema, Values,
};
use serde::Deserialize;
use serde_json::Value;

/// One type as it stands in the file.
#[derive(Deserialize)]
struct Type {
    properties: BTreeMap<String, Property>,
    attributes: BTreeMap<String, String>,
}

/// One property, or a key in one.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Property {
    #[serde(rename = "type")]
    kind: String,
    #[serde(default)]
    required: bool,
    /// A change of it is made in place.
    #[serde(default)]
    update: bool,
    #[serde(default)]
    secret: bool,
    default: Option<Value>,
    /// What a null says that is written out; otherwise that is as if nothing were there.
    null: Option<Value>,
    one_of: Option<Vec<Value>>,
    range: Option<(Option<f64>, Option<f64>)>,
    length: Option<(Option<usize>, Option<usize>)>,
    custom: Option<String>,
    /// The newer name of the same property: what is given here counts as given there.
    stands_for: Option<String>,
    keys: Option<BTreeMap<String, Property>>,
    of: Option<Box<Property>>,
}

/// All types of the file.
pub(crate) struct Types {
    properties: BTreeMap<String, BTreeMap<String, Property>>,
    schemas: BTreeMap<String, TypeSchema>,
}

impl Types {
    /// Reads the file that is built in.
    pub(crate) fn read() -> Self {
        let types: BTreeMap<String, Type> =
            serde_json::from_str(include_str!("types.json")).expect("the file is built in");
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

    /// The schema of a type, for its provider to complete.
    pub(crate) fn schema(&self, name: &str) -> TypeSchema {
        self.schemas
            .get(name)
            .cloned()
            .unwrap_or_else(|| panic!("{name} stands in types.json"))
    }

    /// Properties as Heat hands them to a resource: under their newest names, with defaults, without what is null.
    pub(crate) fn complete(&self, type_name: &str, given: &Values) -> Values {
        match self.properties.get(type_name) {
            Some(known) => complete(known, given),
            None => given.clone(),
        }
    }

    /// The names of properties that are required, under whatever name, and not given.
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

fn schema(name: &str, found: &Type) -> TypeSchema {
    let mut schema = TypeSchema::new(
        name,
        "As Heat has it; docs/openstack.md tells what differs.",
    );
    schema.properties = properties(&found.properties);
    schema.attributes = found
        .attributes
        .iter()
        .map(|(name, word)| AttributeSchema::new(name, kind(word), ""))
        .chain([AttributeSchema::new(
            "show",
            Kind::Map,
            "All that the service tells of it.",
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
            converted.description = format!("An older name of `{newer}`.");
        }
        // One with an older name may be given under that: whether it is there under either, its provider checks.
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
        json.as_object().cloned().expect("a map")
    }

    #[test]
    fn an_older_name_counts_as_the_newer_one_also_further_in() {
        let types = Types::read();
        let given = values(
            json!({"network_id": "n", "fixed_ips": [{"subnet_id": "s", "ip_address": null}]}),
        );
        let complete = types.complete("OS::Neutron::Port", &given);
        assert_eq!(complete["network"], "n");
        assert_eq!(complete["fixed_ips"], json!([{"subnet": "s"}]));
        assert_eq!(complete["admin_state_up"], true, "defaults are put in");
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
    fn the_newer_name_wins() {
        let given = values(json!({"network_id": "old", "network": "new"}));
        let complete = Types::read().complete("OS::Neutron::Subnet", &given);
        assert_eq!(complete["network"], "new");
    }

    #[test]
    fn a_null_is_a_value_where_heat_takes_it_for_one() {
        let types = Types::read();
        let null = |type_name: &str, name: &str| {
            let schema = types.schema(type_name);
            schema.property(name).expect("a property").null.clone()
        };
        assert_eq!(null("OS::Neutron::Subnet", "gateway_ip"), Some(json!("")));
        assert_eq!(
            null("OS::Neutron::Port", "security_groups"),
            Some(json!([]))
        );
        assert_eq!(null("OS::Neutron::Port", "fixed_ips"), None);
    }

    #[test]
    fn what_cannot_be_changed_in_place_says_so() {
        let schema = Types::read().schema("OS::Neutron::Subnet");
        let on_change = |name: &str| schema.property(name).map(|property| property.update);
        assert_eq!(on_change("cidr"), Some(OnChange::Replace));
        assert_eq!(on_change("gateway_ip"), Some(OnChange::InPlace));
    }
}
