//! Schemas of the resource group types. The compiler expands a group into its members, so these
//! types have no provider and the schemas are only documentation.

use std::sync::LazyLock;

use crate::schema::{
    AttributeSchema, Constraint, Kind, Nested, OnChange, PropertySchema, TypeSchema,
};

/// The internal resource type that represents a nested template or group, so that other resources
/// can refer to it.
pub const NESTED: &str = "Anneal::Nested";

static GROUPS: LazyLock<[TypeSchema; 5]> = LazyLock::new(|| {
    [
        aws_scaled_group(),
        scaled_group(),
        instance_group(),
        resource_chain(),
        resource_group(),
    ]
});

/// Returns the group schemas, sorted by type name.
pub(crate) fn groups() -> &'static [TypeSchema] {
    &*GROUPS
}

fn with_minimum(min: f64, property: PropertySchema) -> PropertySchema {
    PropertySchema {
        constraints: vec![Constraint::Range {
            min: Some(min),
            max: None,
        }],
        ..property
    }
}

fn attribute(name: &str, kind: Kind, description: &str) -> AttributeSchema {
    AttributeSchema {
        name: name.to_owned(),
        description: description.to_owned(),
        kind,
        secret: false,
        computed_from: None,
    }
}

fn refs() -> AttributeSchema {
    attribute("refs", Kind::List, "The ids of the members.")
}

fn refs_map() -> AttributeSchema {
    let description = "The ids of the members, by member name.";
    attribute("refs_map", Kind::Map, description)
}

fn per_member_attribute(name: &str) -> AttributeSchema {
    let description = "The value of one attribute for every group member, keyed by member name. \
                       Pass the name of that attribute as the third `get_attr` argument.";
    attribute(name, Kind::Map, description)
}

/// Returns the schema of the property that defines the group's members.
fn member(name: &str, type_name: PropertySchema) -> PropertySchema {
    let keys = vec![
        type_name.required(),
        PropertySchema::new("properties", &[Kind::Map], "The properties of each member."),
        PropertySchema::new("metadata", &[Kind::Map], "The metadata of each member."),
    ];
    PropertySchema {
        nested: Some(Nested::Keys(keys)),
        ..PropertySchema::new(
            name,
            &[Kind::Map],
            "The resource definition of each member.",
        )
        .required()
    }
}

fn resource_group() -> TypeSchema {
    let mut schema = TypeSchema::new(
        "OS::Heat::ResourceGroup",
        "A group of identically configured resources, named 0, 1, 2 and so on.",
    );
    schema.stateful = false;
    let type_name = PropertySchema::new(
        "type",
        &[Kind::String],
        "The resource type or template of each member.",
    );
    let removed = PropertySchema::new(
        "resource_list",
        &[Kind::List],
        "The members to remove, by name or by the id shown in `refs_map`.",
    );
    let mode = PropertySchema::new(
        "removal_policies_mode",
        &[Kind::String],
        "How changes to `removal_policies` apply. With `append`, previously removed member names \
         stay excluded. With `update`, only the names listed now are excluded.",
    );
    schema.properties = vec![
        member("resource_def", type_name),
        with_minimum(
            0.0,
            PropertySchema::new("count", &[Kind::Integer], "The number of members.").default(1),
        ),
        PropertySchema::new(
            "index_var",
            &[Kind::String],
            "A placeholder to use in the properties of `resource_def`. It expands to each \
             member's index.",
        )
        .default("%index%")
        .on_change(OnChange::Replace),
        PropertySchema {
            nested: Some(Nested::ListOfKeys(vec![removed])),
            ..PropertySchema::new(
                "removal_policies",
                &[Kind::List],
                "The members to remove. Their names are not reused.",
            )
        },
        PropertySchema {
            constraints: vec![Constraint::AllowedValues(vec![
                "append".into(),
                "update".into(),
            ])],
            ..mode.default("append")
        },
    ];
    let removed = "The names of removed members, which are not reused.";
    schema.attributes = vec![
        refs(),
        refs_map(),
        per_member_attribute("attributes"),
        attribute("removed_rsrc_list", Kind::List, removed),
    ];
    schema.any_attribute = true;
    schema
}

fn resource_chain() -> TypeSchema {
    let mut schema = TypeSchema::new(
        "OS::Heat::ResourceChain",
        "Creates one resource of each listed type, in order.",
    );
    schema.stateful = false;
    let types = "The resource types or templates, in creation order.";
    schema.properties = vec![
        PropertySchema::new("resources", &[Kind::List], types).required(),
        PropertySchema::new(
            "concurrent",
            &[Kind::Boolean],
            "Whether to create all resources concurrently.",
        )
        .default(false)
        .on_change(OnChange::Replace),
        PropertySchema::new(
            "resource_properties",
            &[Kind::Map],
            "The properties passed to every resource in the chain.",
        )
        .on_change(OnChange::Replace),
    ];
    schema.attributes = vec![refs(), per_member_attribute("attributes")];
    schema.any_attribute = true;
    schema
}

fn scaled_group() -> TypeSchema {
    let mut schema = TypeSchema::new(
        "OS::Heat::AutoScalingGroup",
        "A group of identically configured resources that is resized by scaling policies.",
    );
    schema.stateful = false;
    let batch = vec![
        with_minimum(
            1.0,
            PropertySchema::new(
                "max_batch_size",
                &[Kind::Integer],
                "The maximum number of members to update at a time.",
            ),
        )
        .default(1),
        size(
            "min_in_service",
            "The minimum number of members that stay in service during an update.",
        )
        .default(0),
        with_minimum(
            0.0,
            PropertySchema::new("pause_time", &[Kind::Number], "Seconds between batches."),
        )
        .default(0),
    ];
    let type_name = PropertySchema::new(
        "type",
        &[Kind::String],
        "The resource type or template of each member.",
    );
    schema.properties = vec![
        member("resource", type_name),
        size("min_size", "The minimum number of members.").required(),
        size("max_size", "The maximum number of members.").required(),
        size(
            "desired_capacity",
            "The desired number of members. Scaling policies can resize the group later.",
        ),
        size(
            "cooldown",
            "How long to ignore scaling signals after the group is resized, in seconds.",
        ),
        PropertySchema {
            nested: Some(Nested::Keys(batch)),
            ..PropertySchema::new(
                "rolling_updates",
                &[Kind::Map],
                "The policy for updating members in batches.",
            )
        },
    ];
    schema.attributes = vec![
        refs(),
        refs_map(),
        per_member_attribute("outputs"),
        attribute(
            "outputs_list",
            Kind::List,
            "A list with one attribute's value for each member. Name the attribute in `get_attr`, \
             as in `[GROUP, outputs_list, ATTRIBUTE]`.",
        ),
        attribute(
            "current_size",
            Kind::Integer,
            "The current number of members.",
        ),
    ];
    schema.any_attribute = true;
    schema
}

/// Returns the schema of a group whose members are defined by a launch configuration.
fn launched_group(name: &str, description: &str, own: Vec<PropertySchema>) -> TypeSchema {
    let mut schema = TypeSchema::new(name, description);
    schema.stateful = false;
    schema.properties = vec![
        PropertySchema::new(
            "LaunchConfigurationName",
            &[Kind::String],
            "A reference to the launch configuration, which must be in the same template.",
        )
        .required(),
        PropertySchema::new(
            "AvailabilityZones",
            &[Kind::List],
            "Accepted for CloudFormation compatibility and not used to place servers. Changing \
             the list recreates the group.",
        )
        .required()
        .on_change(OnChange::Replace),
        PropertySchema::new("Tags", &[Kind::List], "The tags of each member."),
    ];
    schema.properties.extend(own);
    let addresses = "The `PublicIp` attributes of the members, separated by commas.";
    schema.attributes = vec![attribute("InstanceList", Kind::String, addresses)];
    schema
}

fn size(name: &str, description: &str) -> PropertySchema {
    with_minimum(
        0.0,
        PropertySchema::new(name, &[Kind::Integer], description),
    )
}

fn instance_group() -> TypeSchema {
    launched_group(
        "OS::Heat::InstanceGroup",
        "A fixed number of `AWS::EC2::Instance` resources.",
        vec![size("Size", "The number of members.").required()],
    )
}

fn aws_scaled_group() -> TypeSchema {
    launched_group(
        "AWS::AutoScaling::AutoScalingGroup",
        "A group of `AWS::EC2::Instance` resources that is resized by scaling policies.",
        vec![
            size("MinSize", "The minimum number of members.").required(),
            size("MaxSize", "The maximum number of members.").required(),
            size("DesiredCapacity", "The initial number of members."),
            size(
                "Cooldown",
                "The number of seconds after scaling during which further scaling \
                              signals are ignored.",
            ),
            PropertySchema::new("VPCZoneIdentifier", &[Kind::List], "The members' subnet."),
        ],
    )
}
