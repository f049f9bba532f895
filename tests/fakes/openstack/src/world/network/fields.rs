//! Field schemas of Neutron's resource types, with validation and default values.

use serde_json::{Value, json};

use super::errors::{bad_request, error_response, invalid_field};
use crate::{
    api::{ApiResponse, Caller},
    table::text,
};

/// Type of a field's value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum FieldType {
    /// A string of at most 255 characters.
    Text,
    /// A JSON boolean, or a string such as `"true"`.
    Flag,
    /// An integer, or its string form.
    Number,
    /// A UUID.
    Id,
    /// Any JSON value. The generic type check is skipped, although the code for a specific resource
    /// type may validate the value.
    Any,
}

/// Specifies which requests may set a field.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Mutability {
    /// Required on create and immutable afterwards.
    RequiredImmutable,
    /// Required on create and updatable afterwards.
    RequiredMutable,
    /// Optional on create and immutable afterwards. Holds the default value as JSON.
    CreateOnly(&'static str),
    /// Optional on create and updatable afterwards. Holds the default value as JSON.
    Mutable(&'static str),
    /// Settable only by an update. Holds the initial value as JSON.
    UpdateOnly(&'static str),
    /// Set only by the server.
    ReadOnly,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Field {
    name: &'static str,
    field_type: FieldType,
    mutability: Mutability,
    /// Whether only administrators can read the field.
    hidden: bool,
    /// Whether only administrators can set the field.
    reserved: bool,
}

const fn field(name: &'static str, field_type: FieldType, mutability: Mutability) -> Field {
    Field {
        name,
        field_type,
        mutability,
        hidden: false,
        reserved: false,
    }
}

const fn hidden(name: &'static str, field_type: FieldType, mutability: Mutability) -> Field {
    Field {
        hidden: true,
        reserved: true,
        ..field(name, field_type, mutability)
    }
}

const fn reserved(name: &'static str, field_type: FieldType, mutability: Mutability) -> Field {
    Field {
        reserved: true,
        ..field(name, field_type, mutability)
    }
}

/// A sentinel default, the empty JSON string, which marks a field as omitted from the request. Used
/// for fields where omission and an explicit `null` have different meanings.
pub(super) const OMITTED: &str = "\"\"";

/// Schema of a Neutron resource type.
#[derive(Debug)]
pub(super) struct NeutronKind {
    pub(super) singular: &'static str,
    pub(super) plural: &'static str,
    /// Exception name and message prefix of the type's 404 error.
    pub(super) not_found: (&'static str, &'static str),
    fields: &'static [Field],
}

use FieldType::{Any, Flag, Id, Number, Text};
use Mutability::{CreateOnly, Mutable, ReadOnly, RequiredImmutable, RequiredMutable, UpdateOnly};

/// Fields shared by all resource types.
const COMMON: &[Field] = &[
    field("id", Id, ReadOnly),
    field("tenant_id", Text, CreateOnly("null")),
    field("project_id", Text, CreateOnly("null")),
    field("description", Text, Mutable("\"\"")),
    field("created_at", Text, ReadOnly),
    field("updated_at", Text, ReadOnly),
    field("revision_number", Number, ReadOnly),
    field("tags", Any, ReadOnly),
];

pub(super) const KINDS: &[NeutronKind] = &[
    NeutronKind {
        singular: "network",
        plural: "networks",
        not_found: ("NetworkNotFound", "Network"),
        fields: &[
            field("name", Text, Mutable("\"\"")),
            field("admin_state_up", Flag, Mutable("true")),
            field("status", Text, ReadOnly),
            field("subnets", Any, ReadOnly),
            reserved("shared", Flag, Mutable("false")),
            reserved("router:external", Flag, Mutable("false")),
            reserved("is_default", Flag, Mutable("false")),
            hidden("provider:network_type", Text, Mutable("null")),
            hidden("provider:physical_network", Text, Mutable("null")),
            hidden("provider:segmentation_id", Number, Mutable("null")),
            field("mtu", Number, Mutable("0")),
            field("availability_zone_hints", Any, CreateOnly("[]")),
            field("availability_zones", Any, ReadOnly),
            field("ipv4_address_scope", Any, ReadOnly),
            field("ipv6_address_scope", Any, ReadOnly),
            field("port_security_enabled", Flag, Mutable("true")),
            field("qos_policy_id", Any, Mutable("null")),
            field("dns_domain", Text, Mutable("\"\"")),
            field("l2_adjacency", Flag, ReadOnly),
            hidden("segments", Any, CreateOnly("null")),
        ],
    },
    NeutronKind {
        singular: "subnet",
        plural: "subnets",
        not_found: ("SubnetNotFound", "Subnet"),
        fields: &[
            field("network_id", Id, RequiredImmutable),
            field("ip_version", Number, RequiredImmutable),
            field("cidr", Any, CreateOnly("null")),
            field("name", Text, Mutable("\"\"")),
            field("gateway_ip", Any, Mutable("\"\"")),
            field("allocation_pools", Any, Mutable("null")),
            field("dns_nameservers", Any, Mutable("[]")),
            field("host_routes", Any, Mutable("[]")),
            field("enable_dhcp", Flag, Mutable("true")),
            field("ipv6_ra_mode", Any, CreateOnly("null")),
            field("ipv6_address_mode", Any, CreateOnly("null")),
            field("subnetpool_id", Any, CreateOnly("null")),
            field("prefixlen", Number, CreateOnly("null")),
            field("use_default_subnetpool", Flag, CreateOnly("null")),
            field("service_types", Any, Mutable("[]")),
            field("router:external", Flag, ReadOnly),
            Field {
                hidden: true,
                ..field("segment_id", Any, Mutable("null"))
            },
        ],
    },
    NeutronKind {
        singular: "port",
        plural: "ports",
        not_found: ("PortNotFound", "Port"),
        fields: &[
            field("network_id", Id, RequiredImmutable),
            field("name", Text, Mutable("\"\"")),
            field("admin_state_up", Flag, Mutable("true")),
            field("status", Text, ReadOnly),
            field("mac_address", Any, Mutable("null")),
            field("fixed_ips", Any, Mutable(OMITTED)),
            field("device_id", Text, Mutable("\"\"")),
            field("device_owner", Text, Mutable("\"\"")),
            field("security_groups", Any, Mutable(OMITTED)),
            field("allowed_address_pairs", Any, Mutable("[]")),
            field("extra_dhcp_opts", Any, Mutable("[]")),
            field("port_security_enabled", Flag, Mutable("null")),
            field("binding:vnic_type", Text, Mutable("\"normal\"")),
            hidden("binding:host_id", Text, Mutable("\"\"")),
            hidden("binding:profile", Any, Mutable("{}")),
            hidden("binding:vif_type", Text, ReadOnly),
            hidden("binding:vif_details", Any, ReadOnly),
            field("qos_policy_id", Any, Mutable("null")),
            field("qos_network_policy_id", Any, ReadOnly),
            hidden("resource_request", Any, ReadOnly),
            field("dns_name", Text, Mutable("\"\"")),
            field("dns_domain", Text, Mutable("\"\"")),
            field("dns_assignment", Any, ReadOnly),
            field("ip_allocation", Text, ReadOnly),
            field("numa_affinity_policy", Any, CreateOnly("null")),
            field("device_profile", Any, CreateOnly("null")),
        ],
    },
    NeutronKind {
        singular: "router",
        plural: "routers",
        not_found: ("RouterNotFound", "Router"),
        fields: &[
            field("name", Text, Mutable("\"\"")),
            field("admin_state_up", Flag, Mutable("true")),
            field("status", Text, ReadOnly),
            field("external_gateway_info", Any, Mutable("null")),
            field("routes", Any, UpdateOnly("[]")),
            field("availability_zone_hints", Any, CreateOnly("[]")),
            field("availability_zones", Any, ReadOnly),
            field("flavor_id", Any, CreateOnly("null")),
            hidden("distributed", Flag, Mutable("false")),
            hidden("ha", Flag, Mutable("false")),
        ],
    },
    NeutronKind {
        singular: "security_group",
        plural: "security-groups",
        not_found: ("SecurityGroupNotFound", "Security group"),
        fields: &[
            field("name", Text, Mutable("\"\"")),
            field("stateful", Flag, Mutable("true")),
            field("security_group_rules", Any, ReadOnly),
            field("shared", Flag, ReadOnly),
        ],
    },
    NeutronKind {
        singular: "security_group_rule",
        plural: "security-group-rules",
        not_found: ("SecurityGroupRuleNotFound", "Security group rule"),
        fields: &[
            field("security_group_id", Id, RequiredImmutable),
            field("direction", Text, RequiredImmutable),
            field("ethertype", Text, CreateOnly("\"IPv4\"")),
            field("protocol", Any, CreateOnly("null")),
            field("port_range_min", Number, CreateOnly("null")),
            field("port_range_max", Number, CreateOnly("null")),
            field("remote_ip_prefix", Any, CreateOnly("null")),
            field("remote_group_id", Any, CreateOnly("null")),
            field("remote_address_group_id", Any, CreateOnly("null")),
            field("normalized_cidr", Any, ReadOnly),
            field("belongs_to_default_sg", Any, ReadOnly),
        ],
    },
    NeutronKind {
        singular: "default_security_group_rule",
        plural: "default-security-group-rules",
        not_found: (
            "DefaultSecurityGroupRuleNotFound",
            "Default Security Group rule",
        ),
        fields: &[
            field("direction", Text, RequiredImmutable),
            field("ethertype", Text, CreateOnly("\"IPv4\"")),
            field("protocol", Any, CreateOnly("null")),
            field("port_range_min", Number, CreateOnly("null")),
            field("port_range_max", Number, CreateOnly("null")),
            field("remote_ip_prefix", Any, CreateOnly("null")),
            field("remote_group_id", Any, CreateOnly("null")),
            field("remote_address_group_id", Any, CreateOnly("null")),
            field("used_in_default_sg", Flag, RequiredImmutable),
            field("used_in_non_default_sg", Flag, RequiredImmutable),
        ],
    },
    NeutronKind {
        singular: "floatingip",
        plural: "floatingips",
        not_found: ("FloatingIPNotFound", "Floating IP"),
        fields: &[
            field("floating_network_id", Id, RequiredImmutable),
            field("floating_ip_address", Any, CreateOnly("null")),
            field("subnet_id", Any, CreateOnly("null")),
            field("port_id", Any, Mutable("null")),
            field("fixed_ip_address", Any, Mutable("null")),
            field("router_id", Any, ReadOnly),
            field("status", Text, ReadOnly),
            field("port_details", Any, ReadOnly),
            field("port_forwardings", Any, ReadOnly),
            field("qos_policy_id", Any, Mutable("null")),
            field("dns_name", Text, CreateOnly("\"\"")),
            field("dns_domain", Text, CreateOnly("\"\"")),
        ],
    },
    NeutronKind {
        singular: "subnetpool",
        plural: "subnetpools",
        not_found: ("SubnetPoolNotFound", "Subnet pool"),
        fields: &[
            field("name", Text, RequiredMutable),
            field("prefixes", Any, RequiredMutable),
            field("default_prefixlen", Number, Mutable("null")),
            field("min_prefixlen", Number, Mutable("8")),
            field("max_prefixlen", Number, Mutable("32")),
            field("address_scope_id", Any, Mutable("null")),
            reserved("shared", Flag, CreateOnly("false")),
            reserved("is_default", Flag, Mutable("false")),
            field("default_quota", Number, Mutable("null")),
            field("ip_version", Number, ReadOnly),
        ],
    },
    NeutronKind {
        singular: "address_scope",
        plural: "address-scopes",
        not_found: ("AddressScopeNotFound", "Address scope"),
        fields: &[
            field("name", Text, Mutable("\"\"")),
            field("ip_version", Number, RequiredImmutable),
            reserved("shared", Flag, Mutable("false")),
        ],
    },
    NeutronKind {
        singular: "rbac_policy",
        plural: "rbac-policies",
        not_found: ("RbacPolicyNotFound", "RBAC policy of type unknown with ID"),
        fields: &[
            field("object_type", Text, RequiredImmutable),
            field("object_id", Id, RequiredImmutable),
            field("action", Text, RequiredImmutable),
            field("target_tenant", Text, Mutable("null")),
        ],
    },
    NeutronKind {
        singular: "trunk",
        plural: "trunks",
        not_found: ("TrunkNotFound", "Trunk"),
        fields: &[
            field("name", Text, Mutable("\"\"")),
            field("port_id", Id, RequiredImmutable),
            field("admin_state_up", Flag, Mutable("true")),
            field("sub_ports", Any, CreateOnly("[]")),
            field("status", Text, ReadOnly),
        ],
    },
    NeutronKind {
        singular: "policy",
        plural: "policies",
        not_found: ("QosPolicyNotFound", "QoS policy"),
        fields: &[
            field("name", Text, RequiredMutable),
            reserved("shared", Flag, Mutable("false")),
            field("is_default", Flag, Mutable("false")),
            field("rules", Any, ReadOnly),
        ],
    },
];

/// Looks up a resource type by the collection name used in URLs.
pub(super) fn kind(plural: &str) -> Option<&'static NeutronKind> {
    KINDS.iter().find(|kind| kind.plural == plural)
}

impl NeutronKind {
    fn field(&self, name: &str) -> Option<&'static Field> {
        let mut all = self.fields.iter().chain(COMMON);
        all.find(|field| field.name == name)
    }

    pub(super) fn has_field(&self, name: &str) -> bool {
        self.field(name).is_some()
    }

    /// Returns the JSON key that wraps a list of this type.
    pub(super) fn list_key(&self) -> String {
        self.plural.replace('-', "_")
    }

    /// Removes the fields that only administrators can read.
    pub(super) fn remove_admin_fields(&self, object: &mut Value) {
        if let Some(object) = object.as_object_mut() {
            for field in self.fields.iter().filter(|field| field.hidden) {
                object.shift_remove(field.name);
            }
        }
    }

    /// Validates a create request and returns the new object, with defaults for omitted fields.
    pub(super) fn create(&self, caller: &Caller, spec: &Value) -> Result<Value, Box<ApiResponse>> {
        let mut object = json!({});
        for (name, value) in spec.as_object().into_iter().flatten() {
            let Some(field) = self.field(name) else {
                return Err(bad_request(format!("Unrecognized attribute(s) '{name}'")));
            };
            if matches!(field.mutability, ReadOnly | UpdateOnly(_)) {
                return Err(bad_request(format!(
                    "Attribute '{name}' not allowed in POST"
                )));
            }
            if !field.is_default(value) {
                field.check_policy(caller, "create", self.singular)?;
            }
            object[name.as_str()] = field.coerce(value)?;
        }
        for field in self.fields.iter().chain(COMMON) {
            if object.get(field.name).is_some() {
                continue;
            }
            object[field.name] = match field.mutability {
                RequiredImmutable | RequiredMutable => {
                    let name = field.name;
                    let text = format!(
                        "Failed to parse request. Required attribute '{name}' not specified"
                    );
                    return Err(bad_request(text));
                }
                CreateOnly(value) | Mutable(value) | UpdateOnly(value) => {
                    serde_json::from_str(value).unwrap_or_default()
                }
                ReadOnly => Value::Null,
            };
        }
        let requested = [&spec["project_id"], &spec["tenant_id"]];
        let requested = requested.into_iter().map(text).find(|id| !id.is_empty());
        let project = requested.unwrap_or(&caller.project);
        if project != caller.project && !caller.admin {
            let text = "Specifying 'project_id' other than the authenticated project in request is not allowed for the \
                        current user.";
            return Err(bad_request(text));
        }
        object["project_id"] = project.into();
        object["tenant_id"] = project.into();
        Ok(object)
    }

    /// Validates an update request and returns the changed fields.
    pub(super) fn validate_update(
        &self,
        caller: &Caller,
        spec: &Value,
    ) -> Result<Value, Box<ApiResponse>> {
        let mut changes = json!({});
        for (name, value) in spec.as_object().into_iter().flatten() {
            let Some(field) = self.field(name) else {
                return Err(bad_request(format!("Unrecognized attribute(s) '{name}'")));
            };
            if !matches!(
                field.mutability,
                Mutable(_) | UpdateOnly(_) | RequiredMutable
            ) {
                return Err(bad_request(format!(
                    "Cannot update read-only attribute {name}"
                )));
            }
            field.check_policy(caller, "update", self.singular)?;
            changes[name.as_str()] = field.coerce(value)?;
        }
        Ok(changes)
    }
}

impl Field {
    /// Returns whether `value` is this field's default. Any user may send the default, even for a
    /// field that only administrators may set. Always returns `false` for a field that is hidden
    /// from regular users.
    fn is_default(&self, value: &Value) -> bool {
        let (CreateOnly(default) | Mutable(default)) = self.mutability else {
            return false;
        };
        !self.hidden
            && serde_json::from_str::<Value>(default).is_ok_and(|default| default == *value)
    }

    fn check_policy(
        &self,
        caller: &Caller,
        action: &str,
        singular: &str,
    ) -> Result<(), Box<ApiResponse>> {
        if caller.admin || !self.reserved {
            return Ok(());
        }
        let rule = format!("{action}_{singular}");
        let text = format!(
            "(rule:{rule} and rule:{rule}:{}) is disallowed by policy",
            self.name
        );
        Err(error_response(403, "PolicyNotAuthorized", text))
    }

    /// Validates `value` and converts it to the field's type.
    fn coerce(&self, value: &Value) -> Result<Value, Box<ApiResponse>> {
        let is_nullable = matches!(self.mutability, CreateOnly("null") | Mutable("null"));
        let literal = match value {
            Value::String(text) => format!("'{text}'"),
            Value::Null if is_nullable => return Ok(Value::Null),
            Value::Null => "None".to_owned(),
            other => other.to_string(),
        };
        match self.field_type {
            Text => match value {
                Value::String(text) if text.chars().count() > 255 => Err(invalid_field(
                    self.name,
                    format!("{literal} exceeds maximum length of 255"),
                )),
                Value::String(_) => Ok(value.clone()),
                _ => Err(invalid_field(
                    self.name,
                    format!("'{literal}' is not a valid string"),
                )),
            },
            Flag => match (value, literal.trim_matches('\'').to_lowercase().as_str()) {
                (Value::Bool(_), _) => Ok(value.clone()),
                (_, "true" | "1") => Ok(true.into()),
                (_, "false" | "0") => Ok(false.into()),
                _ => {
                    let text = format!(
                        "Invalid input for operation: {literal} cannot be converted to boolean."
                    );
                    Err(error_response(400, "InvalidInput", text))
                }
            },
            Number => match literal.trim_matches('\'').parse::<i64>() {
                Ok(number) => Ok(number.into()),
                Err(_) => {
                    let literal = literal.trim_matches('\'');
                    let text =
                        format!("Invalid input for operation: '{literal}' is not an integer.");
                    Err(error_response(400, "InvalidInput", text))
                }
            },
            Id => match value {
                Value::String(id) if uuid::Uuid::parse_str(id).is_ok() => Ok(value.clone()),
                _ => Err(invalid_field(
                    self.name,
                    format!("{literal} is not a valid UUID"),
                )),
            },
            Any => Ok(value.clone()),
        }
    }
}
