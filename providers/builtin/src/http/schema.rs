//! The schema and capabilities of `Anneal::Http`.

use super::spec::{DEFAULT_ID, DEFAULT_TIMEOUT};
use anneal_provider_core::schema::{
    AttributeSchema, Capabilities, Kind, Nested, OnChange, PropertySchema, ReadOnly, TypeSchema,
    When,
};

fn action(name: &str, description: &str, more: Option<PropertySchema>) -> PropertySchema {
    let mut keys = vec![
        PropertySchema::new("method", &[Kind::String], "The HTTP method."),
        PropertySchema::new(
            "path",
            &[Kind::String],
            "The path appended to `url`. May contain {id}, {key} and {instance}.",
        ),
        PropertySchema::new(
            "body",
            &[Kind::Any],
            "The JSON request body. Defaults to the top-level `body`.",
        ),
        PropertySchema::new(
            "headers",
            &[Kind::Map],
            "Headers to send in addition to the top-level `headers`.",
        )
        .nested(Nested::EachOf(vec![Kind::String]))
        .secret(),
        PropertySchema::new(
            "expected",
            &[Kind::List],
            "The status codes that indicate success. Defaults to any 2xx status.",
        )
        .nested(Nested::EachOf(vec![Kind::Integer])),
    ];
    keys.extend(more);
    PropertySchema::new(name, &[Kind::Map], description).nested(Nested::Keys(keys))
}

pub(super) fn schema() -> TypeSchema {
    let text =
        |name: &str, description: &str| PropertySchema::new(name, &[Kind::String], description);
    let items = text(
        "items",
        "A JSON pointer to the results in the response, which may be a list or a single object.",
    )
    .default("");
    let mut schema = TypeSchema::new(
        "Anneal::Http",
        "An object managed through a REST API. Without `create`, the resource is read-only. \
         Changing `url` replaces the object. Without `update`, changing `body` or `create` also \
         replaces it. Before creating with PUT, Anneal reads the URL and reports a conflict if an \
         object already exists. The placeholders {id}, {key} (the idempotency key), {instance} \
         and {token} can be used in paths and headers, and as an entire string value in a body.",
    );
    schema.properties = vec![
        text("url", "The base URL for all request paths.")
            .required()
            .on_change(OnChange::Replace),
        PropertySchema::new(
            "headers",
            &[Kind::Map],
            "Headers to send with every request.",
        )
        .nested(Nested::EachOf(vec![Kind::String]))
        .secret(),
        PropertySchema::new(
            "body",
            &[Kind::Any],
            "The desired state of the object, sent by `create` and `update`.",
        )
        .on_change(OnChange::Depends),
        action(
            "create",
            "The request that creates the object. The method defaults to POST.",
            None,
        )
        .on_change(OnChange::Depends),
        action(
            "read",
            "The request that reads the object. The method defaults to GET. Status 404 or \
             410 means that the object does not exist.",
            None,
        ),
        action(
            "update",
            "The request that updates the object. The method defaults to PUT.",
            None,
        ),
        action(
            "delete",
            "The request that deletes the object. The method defaults to DELETE. Status 404 \
             or 410 means that the object was already deleted, unless `find` or `read` casts \
             doubt on that.",
            None,
        ),
        action(
            "find",
            "The request that finds the object after an interrupted create. The method defaults \
             to GET. To identify the object, include {instance} or {key} in both `create` and \
             `find`. Without either placeholder, Anneal ignores objects that existed before the \
             create. Without `find` or `idempotency_header`, an operator must resolve an \
             interrupted create.",
            Some(items),
        ),
        text("id", "A JSON pointer to the id in the response.").default(DEFAULT_ID),
        PropertySchema::new(
            "attributes",
            &[Kind::Map],
            "Attributes to extract from the response, as a map from names to JSON pointers.",
        )
        .nested(Nested::EachOf(vec![Kind::String])),
        text(
            "idempotency_header",
            "The header in which to send the idempotency key, if the server supports \
             idempotent requests.",
        ),
        text(
            "fencing_header",
            "The header in which to send the fencing token, an increasing number that lets the \
             server reject delayed requests from earlier attempts.",
        ),
        PropertySchema::new(
            "timeout_seconds",
            &[Kind::Number],
            "The timeout for each request, in seconds.",
        )
        .default(DEFAULT_TIMEOUT.as_secs())
        .at_least(0.0),
        PropertySchema::new(
            "adopt",
            &[Kind::Boolean],
            "Overwrite an existing object if `create` uses PUT.",
        )
        .default(false),
        PropertySchema::new(
            "read_needs_create",
            &[Kind::Boolean],
            "Send `create` even if the preceding read fails, because the URL can be read only \
             afterwards. `create` can then overwrite an existing object.",
        ),
        // No default in the schema: an object that release 0.3.0 stored has the default `true`, and
        // setting the property to `false` must then count as a change.
        PropertySchema::new(
            "clear_removed_fields",
            &[Kind::Boolean],
            "Send null for each field that was removed from the body, if `update` uses PATCH. Off \
             for a new object.",
        ),
        text(
            "ca_file",
            "CA certificates (PEM) to trust in addition to the system's. Either a path on \
             the engine's host or the PEM text, for example from get_file.",
        ),
    ];
    schema.attributes = vec![
        AttributeSchema::new(
            "status",
            Kind::Integer,
            "The status code of the last response.",
        ),
        AttributeSchema::new(
            "body",
            Kind::Any,
            "The last response, as JSON if possible. Omitted fields keep their earlier values.",
        ),
    ];
    schema.any_attribute = true;
    schema.read_only = ReadOnly::WithoutProperty("create".to_owned());
    schema.may_share_name = true;
    // Do not set `schema.cancels_safely`. The server may already have partly processed a request by
    // the time it is cancelled.
    let any =
        |names: &[&str]| When::WithAnyProperty(names.iter().map(ToString::to_string).collect());
    schema.capabilities = Capabilities {
        honours_keys: When::WithProperty("idempotency_header".to_owned()),
        fences: When::WithProperty("fencing_header".to_owned()),
        looks: any(&["find", "read", "idempotency_header"]),
        finds: any(&["find", "idempotency_header"]),
        cancellable: true,
        ..Capabilities::plain()
    };
    // A generous limit that still keeps a large stack from flooding an API. A server that needs a
    // lower rate can respond with 429.
    schema.limits.max_calls_per_second = Some(500);
    schema
}
