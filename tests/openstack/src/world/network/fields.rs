//! What the objects of each kind may say of themselves, and what they say if nobody did.

use serde_json::{Value, json};

use super::refusal::{bad, invalid, refused};
use crate::{
    call::{Answer, Who},
    table::text,
};

/// What a field's value must be.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Is {
    /// Text of at most 255 characters.
    Text,
    /// True or false, also as words.
    Flag,
    /// A whole number, also as digits.
    Number,
    /// The id of an object.
    Id,
    /// Checked elsewhere, or not at all.
    Anything,
}

/// When a field may be said.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum When {
    /// It must be said at the creation.
    Needed,
    /// The same, and it may be said later.
    Kept,
    /// At the creation; else it has this value, in JSON.
    Made(&'static str),
    /// At the creation and later.
    Always(&'static str),
    /// Only later; before, it has this value.
    Later(&'static str),
    /// Never: it is the cloud's to say.
    Never,
}

/// One field.
#[derive(Clone, Copy, Debug)]
pub(super) struct Field {
    name: &'static str,
    is: Is,
    when: When,
    /// Only the administrator sees it.
    hidden: bool,
    /// Only the administrator sets it.
    reserved: bool,
}

const fn field(name: &'static str, is: Is, when: When) -> Field {
    Field {
        name,
        is,
        when,
        hidden: false,
        reserved: false,
    }
}

const fn hidden(name: &'static str, is: Is, when: When) -> Field {
    Field {
        hidden: true,
        reserved: true,
        ..field(name, is, when)
    }
}

const fn reserved(name: &'static str, is: Is, when: When) -> Field {
    Field {
        reserved: true,
        ..field(name, is, when)
    }
}

/// Stands for a value that nobody said, where nothing is a value too.
pub(super) const UNSAID: &str = "\"\"";

/// A kind of object.
#[derive(Debug)]
pub(super) struct Kind {
    pub(super) one: &'static str,
    pub(super) many: &'static str,
    /// The exception for one that isn't there, and the words before its id.
    pub(super) missing: (&'static str, &'static str),
    fields: &'static [Field],
}

use Is::{Anything, Flag, Id, Number, Text};
use When::{Always, Kept, Later, Made, Needed, Never};

/// What every object has.
const COMMON: &[Field] = &[
    field("id", Id, Never),
    field("tenant_id", Text, Made("null")),
    field("project_id", Text, Made("null")),
    field("description", Text, Always("\"\"")),
    field("created_at", Text, Never),
    field("updated_at", Text, Never),
    field("revision_number", Number, Never),
    field("tags", Anything, Never),
];

pub(super) const KINDS: &[Kind] = &[
    Kind {
        one: "network",
        many: "networks",
        missing: ("NetworkNotFound", "Network"),
        fields: &[
            field("name", Text, Always("\"\"")),
            field("admin_state_up", Flag, Always("true")),
            field("status", Text, Never),
            field("subnets", Anything, Never),
            reserved("shared", Flag, Always("false")),
            reserved("router:external", Flag, Always("false")),
            reserved("is_default", Flag, Always("false")),
            hidden("provider:network_type", Text, Always("null")),
            hidden("provider:physical_network", Text, Always("null")),
            hidden("provider:segmentation_id", Number, Always("null")),
            field("mtu", Number, Always("0")),
            field("availability_zone_hints", Anything, Made("[]")),
            field("availability_zones", Anything, Never),
            field("ipv4_address_scope", Anything, Never),
            field("ipv6_address_scope", Anything, Never),
            field("port_security_enabled", Flag, Always("true")),
            field("qos_policy_id", Anything, Always("null")),
            field("dns_domain", Text, Always("\"\"")),
            field("l2_adjacency", Flag, Never),
            hidden("segments", Anything, Made("null")),
        ],
    },
    Kind {
        one: "subnet",
        many: "subnets",
        missing: ("SubnetNotFound", "Subnet"),
        fields: &[
            field("network_id", Id, Needed),
            field("ip_version", Number, Needed),
            field("cidr", Anything, Made("null")),
            field("name", Text, Always("\"\"")),
            field("gateway_ip", Anything, Always("\"\"")),
            field("allocation_pools", Anything, Always("null")),
            field("dns_nameservers", Anything, Always("[]")),
            field("host_routes", Anything, Always("[]")),
            field("enable_dhcp", Flag, Always("true")),
            field("ipv6_ra_mode", Anything, Made("null")),
            field("ipv6_address_mode", Anything, Made("null")),
            field("subnetpool_id", Anything, Made("null")),
            field("prefixlen", Number, Made("null")),
            field("use_default_subnetpool", Flag, Made("null")),
            field("service_types", Anything, Always("[]")),
            field("router:external", Flag, Never),
            Field {
                hidden: true,
                ..field("segment_id", Anything, Always("null"))
            },
        ],
    },
    Kind {
        one: "port",
        many: "ports",
        missing: ("PortNotFound", "Port"),
        fields: &[
            field("network_id", Id, Needed),
            field("name", Text, Always("\"\"")),
            field("admin_state_up", Flag, Always("true")),
            field("status", Text, Never),
            field("mac_address", Anything, Always("null")),
            field("fixed_ips", Anything, Always(UNSAID)),
            field("device_id", Text, Always("\"\"")),
            field("device_owner", Text, Always("\"\"")),
            field("security_groups", Anything, Always(UNSAID)),
            field("allowed_address_pairs", Anything, Always("[]")),
            field("extra_dhcp_opts", Anything, Always("[]")),
            field("port_security_enabled", Flag, Always("null")),
            field("binding:vnic_type", Text, Always("\"normal\"")),
            hidden("binding:host_id", Text, Always("\"\"")),
            hidden("binding:profile", Anything, Always("{}")),
            hidden("binding:vif_type", Text, Never),
            hidden("binding:vif_details", Anything, Never),
            field("qos_policy_id", Anything, Always("null")),
            field("qos_network_policy_id", Anything, Never),
            hidden("resource_request", Anything, Never),
            field("dns_name", Text, Always("\"\"")),
            field("dns_domain", Text, Always("\"\"")),
            field("dns_assignment", Anything, Never),
            field("ip_allocation", Text, Never),
            field("numa_affinity_policy", Anything, Made("null")),
            field("device_profile", Anything, Made("null")),
        ],
    },
    Kind {
        one: "router",
        many: "routers",
        missing: ("RouterNotFound", "Router"),
        fields: &[
            field("name", Text, Always("\"\"")),
            field("admin_state_up", Flag, Always("true")),
            field("status", Text, Never),
            field("external_gateway_info", Anything, Always("null")),
            field("routes", Anything, Later("[]")),
            field("availability_zone_hints", Anything, Made("[]")),
            field("availability_zones", Anything, Never),
            field("flavor_id", Anything, Made("null")),
            hidden("distributed", Flag, Always("false")),
            hidden("ha", Flag, Always("false")),
        ],
    },
    Kind {
        one: "security_group",
        many: "security-groups",
        missing: ("SecurityGroupNotFound", "Security group"),
        fields: &[
            field("name", Text, Always("\"\"")),
            field("stateful", Flag, Always("true")),
            field("security_group_rules", Anything, Never),
            field("shared", Flag, Never),
        ],
    },
    Kind {
        one: "security_group_rule",
        many: "security-group-rules",
        missing: ("SecurityGroupRuleNotFound", "Security group rule"),
        fields: &[
            field("security_group_id", Id, Needed),
            field("direction", Text, Needed),
            field("ethertype", Text, Made("\"IPv4\"")),
            field("protocol", Anything, Made("null")),
            field("port_range_min", Number, Made("null")),
            field("port_range_max", Number, Made("null")),
            field("remote_ip_prefix", Anything, Made("null")),
            field("remote_group_id", Anything, Made("null")),
            field("remote_address_group_id", Anything, Made("null")),
            field("normalized_cidr", Anything, Never),
            field("belongs_to_default_sg", Anything, Never),
        ],
    },
    Kind {
        one: "default_security_group_rule",
        many: "default-security-group-rules",
        missing: (
            "DefaultSecurityGroupRuleNotFound",
            "Default Security Group rule",
        ),
        fields: &[
            field("direction", Text, Needed),
            field("ethertype", Text, Made("\"IPv4\"")),
            field("protocol", Anything, Made("null")),
            field("port_range_min", Number, Made("null")),
            field("port_range_max", Number, Made("null")),
            field("remote_ip_prefix", Anything, Made("null")),
            field("remote_group_id", Anything, Made("null")),
            field("remote_address_group_id", Anything, Made("null")),
            field("used_in_default_sg", Flag, Needed),
            field("used_in_non_default_sg", Flag, Needed),
        ],
    },
    Kind {
        one: "floatingip",
        many: "floatingips",
        missing: ("FloatingIPNotFound", "Floating IP"),
        fields: &[
            field("floating_network_id", Id, Needed),
            field("floating_ip_address", Anything, Made("null")),
            field("subnet_id", Anything, Made("null")),
            field("port_id", Anything, Always("null")),
            field("fixed_ip_address", Anything, Always("null")),
            field("router_id", Anything, Never),
            field("status", Text, Never),
            field("port_details", Anything, Never),
            field("port_forwardings", Anything, Never),
            field("qos_policy_id", Anything, Always("null")),
            field("dns_name", Text, Made("\"\"")),
            field("dns_domain", Text, Made("\"\"")),
        ],
    },
    Kind {
        one: "subnetpool",
        many: "subnetpools",
        missing: ("SubnetPoolNotFound", "Subnet pool"),
        fields: &[
            field("name", Text, Kept),
            field("prefixes", Anything, Kept),
            field("default_prefixlen", Number, Always("null")),
            field("min_prefixlen", Number, Always("8")),
            field("max_prefixlen", Number, Always("32")),
            field("address_scope_id", Anything, Always("null")),
            reserved("shared", Flag, Made("false")),
            reserved("is_default", Flag, Always("false")),
            field("default_quota", Number, Always("null")),
            field("ip_version", Number, Never),
        ],
    },
    Kind {
        one: "address_scope",
        many: "address-scopes",
        missing: ("AddressScopeNotFound", "Address scope"),
        fields: &[
            field("name", Text, Always("\"\"")),
            field("ip_version", Number, Needed),
            reserved("shared", Flag, Always("false")),
        ],
    },
    Kind {
        one: "rbac_policy",
        many: "rbac-policies",
        missing: ("RbacPolicyNotFound", "RBAC policy of type unknown with ID"),
        fields: &[
            field("object_type", Text, Needed),
            field("object_id", Id, Needed),
            field("action", Text, Needed),
            field("target_tenant", Text, Always("null")),
        ],
    },
    Kind {
        one: "trunk",
        many: "trunks",
        missing: ("TrunkNotFound", "Trunk"),
        fields: &[
            field("name", Text, Always("\"\"")),
            field("port_id", Id, Needed),
            field("admin_state_up", Flag, Always("true")),
            field("sub_ports", Anything, Made("[]")),
            field("status", Text, Never),
        ],
    },
    Kind {
        one: "policy",
        many: "policies",
        missing: ("QosPolicyNotFound", "QoS policy"),
        fields: &[
            field("name", Text, Kept),
            reserved("shared", Flag, Always("false")),
            field("is_default", Flag, Always("false")),
            field("rules", Anything, Never),
        ],
    },
];

/// The kind whose collection has this name in a path.
pub(super) fn kind(many: &str) -> Option<&'static Kind> {
    KINDS.iter().find(|kind| kind.many == many)
}

impl Kind {
    fn field(&self, name: &str) -> Option<&'static Field> {
        let mut all = self.fields.iter().chain(COMMON);
        all.find(|field| field.name == name)
    }

    /// Whether objects have such a field at all.
    pub(super) fn has(&self, name: &str) -> bool {
        self.field(name).is_some()
    }

    /// The key of a list in bodies.
    pub(super) fn key(&self) -> String {
        self.many.replace('-', "_")
    }

    /// Takes out what only the administrator sees.
    pub(super) fn hide(&self, object: &mut Value) {
        if let Some(object) = object.as_object_mut() {
            for field in self.fields.iter().filter(|field| field.hidden) {
                object.shift_remove(field.name);
            }
        }
    }

    /// The object that `said` asks for, with what it leaves open.
    pub(super) fn create(&self, who: &Who, said: &Value) -> Result<Value, Box<Answer>> {
        let mut object = json!({});
        for (name, value) in said.as_object().into_iter().flatten() {
            let Some(field) = self.field(name) else {
                return Err(bad(format!("Unrecognized attribute(s) '{name}'")));
            };
            if matches!(field.when, Never | Later(_)) {
                return Err(bad(format!("Attribute '{name}' not allowed in POST")));
            }
            if !field.is_default(value) {
                field.allow(who, "create", self.one)?;
            }
            object[name.as_str()] = field.take(value)?;
        }
        for field in self.fields.iter().chain(COMMON) {
            if object.get(field.name).is_some() {
                continue;
            }
            object[field.name] = match field.when {
                Needed | Kept => {
                    let name = field.name;
                    let text = format!(
                        "Failed to parse request. Required attribute '{name}' not specified"
                    );
                    return Err(bad(text));
                }
                Made(value) | Always(value) | Later(value) => {
                    serde_json::from_str(value).unwrap_or_default()
                }
                Never => Value::Null,
            };
        }
        let asked = [&said["project_id"], &said["tenant_id"]];
        let asked = asked.into_iter().map(text).find(|id| !id.is_empty());
        let project = asked.unwrap_or(&who.project);
        if project != who.project && !who.admin {
            let text = "Specifying 'project_id' other than the authenticated project in request is not allowed for the \
                        current user.";
            return Err(bad(text));
        }
        object["project_id"] = project.into();
        object["tenant_id"] = project.into();
        Ok(object)
    }

    /// The fields that `said` changes.
    pub(super) fn change(&self, who: &Who, said: &Value) -> Result<Value, Box<Answer>> {
        let mut changes = json!({});
        for (name, value) in said.as_object().into_iter().flatten() {
            let Some(field) = self.field(name) else {
                return Err(bad(format!("Unrecognized attribute(s) '{name}'")));
            };
            if !matches!(field.when, Always(_) | Later(_) | Kept) {
                return Err(bad(format!("Cannot update read-only attribute {name}")));
            }
            field.allow(who, "update", self.one)?;
            changes[name.as_str()] = field.take(value)?;
        }
        Ok(changes)
    }
}

impl Field {
    /// To say what is so anyway is no privilege, where it is known what is.
    fn is_default(&self, value: &Value) -> bool {
        let (Made(default) | Always(default)) = self.when else {
            return false;
        };
        !self.hidden
            && serde_json::from_str::<Value>(default).is_ok_and(|default| default == *value)
    }

    fn allow(&self, who: &Who, act: &str, one: &str) -> Result<(), Box<Answer>> {
        if who.admin || !self.reserved {
            return Ok(());
        }
        let rule = format!("{act}_{one}");
        let text = format!(
            "(rule:{rule} and rule:{rule}:{}) is disallowed by policy",
            self.name
        );
        Err(refused(403, "PolicyNotAuthorized", text))
    }

    /// The value, as the object will have it.
    fn take(&self, value: &Value) -> Result<Value, Box<Answer>> {
        let nothing = matches!(self.when, Made("null") | Always("null"));
        let said = match value {
            Value::String(text) => format!("'{text}'"),
            Value::Null if nothing => return Ok(Value::Null),
            Value::Null => "None".to_owned(),
            other => other.to_string(),
        };
        match self.is {
            Text => match value {
                Value::String(text) if text.chars().count() > 255 => Err(invalid(
                    self.name,
                    format!("{said} exceeds maximum length of 255"),
                )),
                Value::String(_) => Ok(value.clone()),
                _ => Err(invalid(
                    self.name,
                    format!("'{said}' is not a valid string"),
                )),
            },
            Flag => match (value, said.trim_matches('\'').to_lowercase().as_str()) {
                (Value::Bool(_), _) => Ok(value.clone()),
                (_, "true" | "1") => Ok(true.into()),
                (_, "false" | "0") => Ok(false.into()),
                _ => {
                    let text = format!(
                        "Invalid input for operation: {said} cannot be converted to boolean."
                    );
                    Err(refused(400, "InvalidInput", text))
                }
            },
            Number => match said.trim_matches('\'').parse::<i64>() {
                Ok(number) => Ok(number.into()),
                Err(_) => {
                    let said = said.trim_matches('\'');
                    let text = format!("Invalid input for operation: '{said}' is not an integer.");
                    Err(refused(400, "InvalidInput", text))
                }
            },
            Id => match value {
                Value::String(id) if uuid::Uuid::parse_str(id).is_ok() => Ok(value.clone()),
                _ => Err(invalid(self.name, format!("{said} is not a valid UUID"))),
            },
            Anything => Ok(value.clone()),
        }
    }
}
