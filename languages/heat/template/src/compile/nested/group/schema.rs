//! The schemas against which the properties of groups are validated.

use std::collections::BTreeMap;
use std::sync::LazyLock;

use anneal_definition::{AttributeSchema, Constraint, Kind, PropertySchema, TypeSchema};
use serde_json::json;

use super::{Group, TYPES, deployment, launch};

pub(super) static SCHEMAS: LazyLock<BTreeMap<Group, TypeSchema>> =
    LazyLock::new(|| TYPES.map(|(_, group)| (group, build(group))).into());

type Properties = Vec<(&'static str, PropertySchema)>;

fn build(group: Group) -> TypeSchema {
    let of = PropertySchema::of;
    let mut attributes = Vec::new();
    let properties = match group {
        Group::Resource => resource_group(),
        Group::Chain => vec![
            ("resources", of(Kind::List).required()),
            ("concurrent", of(Kind::Boolean)),
            ("resource_properties", of(Kind::Map)),
        ],
        Group::AutoScaling => vec![
            ("resource", of(Kind::Map).required()),
            ("min_size", size().required()),
            ("max_size", size().required()),
            ("desired_capacity", size()),
            ("cooldown", size()),
            ("rolling_updates", of(Kind::Map)),
        ],
        Group::Deployment | Group::StructuredDeployment => {
            attributes.extend(deployment::ATTRIBUTES);
            deployment_group(group)
        }
        Group::Instance | Group::AwsScaling => {
            attributes.push(launch::INSTANCE_LIST);
            launched_group(group)
        }
    };
    let properties = properties.into_iter();
    let attributes = attributes.into_iter();
    TypeSchema {
        properties: properties.map(|(name, it)| (name.to_owned(), it)).collect(),
        attributes: attributes
            .map(|name| (name.to_owned(), AttributeSchema::default()))
            .collect(),
        any_attribute: !group.has_launch_config(),
        ..TypeSchema::default()
    }
}

fn size() -> PropertySchema {
    PropertySchema {
        constraints: vec![Constraint::Range {
            min: Some(0.0),
            max: None,
        }],
        ..PropertySchema::of(Kind::Integer)
    }
}

fn resource_group() -> Properties {
    let of = PropertySchema::of;
    let modes = Constraint::AllowedValues(vec![json!("append"), json!("update")]);
    let mode = PropertySchema {
        constraints: vec![modes],
        ..of(Kind::String)
    };
    vec![
        ("count", size()),
        ("index_var", of(Kind::String)),
        ("resource_def", of(Kind::Map).required()),
        ("removal_policies", of(Kind::List)),
        ("removal_policies_mode", mode),
    ]
}

/// Returns the property schemas of a software deployment group. Properties other than `servers` are
/// passed on to the member deployments, which perform the full validation.
fn deployment_group(group: Group) -> Properties {
    let of = PropertySchema::of;
    let config = PropertySchema {
        reference_attribute: Some("definition".to_owned()),
        ..of(Kind::Any)
    };
    let mut properties = vec![
        (deployment::SERVERS, of(Kind::Map).required()),
        ("config", config),
        ("name", of(Kind::String)),
        ("input_values", of(Kind::Map)),
        ("actions", of(Kind::List)),
        ("signal_transport", of(Kind::String)),
    ];
    if group == Group::StructuredDeployment {
        properties.push(("input_key", of(Kind::String)));
        properties.push(("input_values_validate", of(Kind::String)));
    }
    properties
}

fn launched_group(group: Group) -> Properties {
    let of = PropertySchema::of;
    let mut properties = vec![
        (launch::LAUNCH_CONFIG, of(Kind::String).required()),
        ("AvailabilityZones", of(Kind::List).required()),
        ("Tags", of(Kind::List)),
    ];
    properties.extend(match group {
        Group::Instance => vec![("Size", size().required())],
        _ => vec![
            ("MinSize", size().required()),
            ("MaxSize", size().required()),
            ("DesiredCapacity", size()),
            ("Cooldown", size()),
            ("VPCZoneIdentifier", of(Kind::List)),
        ],
    });
    properties
}
