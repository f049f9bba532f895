//! Types whose resources are groups of others. A stack has their members, so no provider is ever called for one: this is only what people
//! are told of them.

use std::sync::LazyLock;

use crate::schema::{
    AttributeSchema, Constraint, Kind, Nested, OnChange, PropertySchema, TypeSchema,
};

static GROUPS: LazyLock<[TypeSchema; 3]> =
    LazyLock::new(|| [scaled_group(), resource_chain(), resource_group()]);

/// Their schemas, by name.
pub(crate) fn groups() -> &'static [TypeSchema] {
    &*GROUPS
}

fn from(least: f64, property: PropertySchema) -> PropertySchema {
    PropertySchema {
        constraints: vec![Constraint::Range {
            min: Some(least),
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
    let description = "The ids of the members, by their names.";
    attribute("refs_map", Kind::Map, description)
}

fn of_each(name: &str) -> AttributeSchema {
    let description = "An attribute of each member, by their names: say which as the next key.";
    attribute(name, Kind::Map, description)
}

/// The resource that each member is.
fn member(name: &str, type_name: PropertySchema) -> PropertySchema {
    let keys = vec![
        type_name.required(),
        PropertySchema::new("properties", &[Kind::Map], "Its properties."),
        PropertySchema::new("metadata", &[Kind::Map], "Its metadata."),
    ];
    PropertySchema {
        nested: Some(Nested::Keys(keys)),
        ..PropertySchema::new(name, &[Kind::Map], "What each member is.").required()
    }
}

fn resource_group() -> TypeSchema {
    let mut schema = TypeSchema::new(
        "OS::Heat::ResourceGroup",
        "So many resources alike, named 0, 1, 2 and so on.",
    );
    let type_name = PropertySchema::new("type", &[Kind::String], "Their type, or a template.");
    let removed = PropertySchema::new(
        "resource_list",
        &[Kind::List],
        "Member names, or references as shown by `refs_map`.",
    );
    let mode = PropertySchema::new(
        "removal_policies_mode",
        &[Kind::String],
        "Whether those that were removed before stay so (append), or only those listed now are (update).",
    );
    schema.properties = vec![
        member("resource_def", type_name),
        from(
            0.0,
            PropertySchema::new("count", &[Kind::Integer], "How many there are.").default(1),
        ),
        PropertySchema::new(
            "index_var",
            &[Kind::String],
            "Stands for a member's name in its properties.",
        )
        .default("%index%")
        .on_change(OnChange::Replace),
        PropertySchema {
            nested: Some(Nested::ListOfKeys(vec![removed])),
            ..PropertySchema::new(
                "removal_policies",
                &[Kind::List],
                "Members that go, and whose names are never used again.",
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
    let removed = "The names that are never used again.";
    schema.attributes = vec![
        refs(),
        refs_map(),
        of_each("attributes"),
        attribute("removed_rsrc_list", Kind::List, removed),
    ];
    schema.any_attribute = true;
    schema
}

fn resource_chain() -> TypeSchema {
    let mut schema = TypeSchema::new(
        "OS::Heat::ResourceChain",
        "One resource of each type in a list, each made after the one before.",
    );
    let types = "The types, in order; a template is one too.";
    schema.properties = vec![
        PropertySchema::new("resources", &[Kind::List], types).required(),
        PropertySchema::new(
            "concurrent",
            &[Kind::Boolean],
            "Whether all are made at the same time.",
        )
        .default(false)
        .on_change(OnChange::Replace),
        PropertySchema::new(
            "resource_properties",
            &[Kind::Map],
            "The properties of each of them.",
        )
        .on_change(OnChange::Replace),
    ];
    schema.attributes = vec![refs(), of_each("attributes")];
    schema.any_attribute = true;
    schema
}

fn scaled_group() -> TypeSchema {
    let mut schema = TypeSchema::new(
        "OS::Heat::AutoScalingGroup",
        "As many resources alike as its scaling policies say.",
    );
    let size = |name: &str, description: &str| {
        from(
            0.0,
            PropertySchema::new(name, &[Kind::Integer], description),
        )
    };
    let batch = vec![
        from(
            1.0,
            PropertySchema::new("max_batch_size", &[Kind::Integer], "Changed at a time."),
        )
        .default(1),
        size("min_in_service", "So many stay as they are meanwhile.").default(0),
        from(
            0.0,
            PropertySchema::new("pause_time", &[Kind::Number], "Seconds between batches."),
        )
        .default(0),
    ];
    let type_name = PropertySchema::new("type", &[Kind::String], "Their type, or a template.");
    schema.properties = vec![
        member("resource", type_name),
        size("min_size", "No fewer than these.").required(),
        size("max_size", "No more than these.").required(),
        size(
            "desired_capacity",
            "How many there are until a policy says otherwise.",
        ),
        size(
            "cooldown",
            "Seconds after scaling ends in which signals are ignored, for policies without a cooldown.",
        ),
        PropertySchema {
            nested: Some(Nested::Keys(batch)),
            ..PropertySchema::new(
                "rolling_updates",
                &[Kind::Map],
                "How many members are changed at a time.",
            )
        },
    ];
    schema.attributes = vec![
        refs(),
        refs_map(),
        of_each("outputs"),
        attribute(
            "outputs_list",
            Kind::List,
            "An attribute of each member: say which as the next key.",
        ),
        attribute("current_size", Kind::Integer, "How many members there are."),
    ];
    schema.any_attribute = true;
    schema
}
