//! Load balancers and what they are made of. Each is one REST object, and all of a load balancer change one after the other.

use anneal_provider::{Diagnostic, PropertyPath, TypeSchema, Values};

use crate::cloud::find::Named;
use crate::cloud::listing::Collection;
use crate::neutron::one_of;
use crate::object::ResourceType;
use crate::object::mark::Mark;
use crate::object::row::{Field, Object};
use crate::object::status::Status;
use crate::part::Part;

const STATUS: Status = Status {
    field: "provisioning_status",
    ready: &["ACTIVE"],
    failed: &["ERROR"],
    lingers: true,
};

const fn row(
    type_name: &'static str,
    collection: Collection,
    mark: Mark,
    fields: &'static [Field],
) -> Object {
    Object {
        type_name,
        collection,
        mark,
        status: Some(STATUS),
        fields,
        attributes: &[],
    }
}

/// The same for what is there at once.
const fn at_once(object: Object) -> Object {
    Object {
        status: None,
        ..object
    }
}

const PROJECT: Field = Field::id_of("tenant_id", "project_id", Named::Project);

const ROWS: &[Object] = &[
    row(
        "OS::Octavia::LoadBalancer",
        Collection::balancer("lbaas/loadbalancers", "loadbalancer", "loadbalancers"),
        Mark::Description,
        &[
            Field::id_of("vip_subnet", "vip_subnet_id", Named::Subnet),
            Field::id_of("flavor", "flavor_id", Named::BalancerFlavor),
            PROJECT,
        ],
    ),
    row(
        "OS::Octavia::Listener",
        Collection::balancer("lbaas/listeners", "listener", "listeners"),
        Mark::Description,
        &[
            Field::id_of("loadbalancer", "loadbalancer_id", Named::LoadBalancer),
            Field::id_of("default_pool", "default_pool_id", Named::Pool),
            Field::or_null("default_tls_container_ref"),
            PROJECT,
        ],
    ),
    row(
        "OS::Octavia::HealthMonitor",
        Collection::balancer("lbaas/healthmonitors", "healthmonitor", "healthmonitors"),
        Mark::Name,
        &[
            Field::id_of("pool", "pool_id", Named::Pool),
            Field::or_null("expected_codes"),
            Field::or_null("http_method"),
            Field::or_null("url_path"),
            PROJECT,
        ],
    ),
    row(
        "OS::Octavia::L7Policy",
        Collection::balancer("lbaas/l7policies", "l7policy", "l7policies"),
        Mark::Description,
        &[
            Field::id_of("listener", "listener_id", Named::Listener),
            Field::id_of("redirect_pool", "redirect_pool_id", Named::Pool),
            Field::or_null("redirect_url"),
        ],
    ),
    row(
        "OS::Octavia::Pool",
        Collection::balancer("lbaas/pools", "pool", "pools"),
        Mark::Description,
        &[
            Field::id_of("listener", "listener_id", Named::Listener),
            Field::id_of("loadbalancer", "loadbalancer_id", Named::LoadBalancer),
            Field::or_null("session_persistence"),
        ],
    ),
    at_once(row(
        "OS::Octavia::Flavor",
        Collection::balancer("lbaas/flavors", "flavor", "flavors"),
        Mark::Description,
        &[Field::id_of(
            "flavor_profile",
            "flavor_profile_id",
            Named::FlavorProfile,
        )],
    )),
    at_once(row(
        "OS::Octavia::FlavorProfile",
        Collection::balancer("lbaas/flavorprofiles", "flavorprofile", "flavorprofiles"),
        Mark::Name,
        &[],
    )),
];

const PARTS: &[Part] = &[
    Part {
        object: row(
            "OS::Octavia::PoolMember",
            Collection::balancer("lbaas/pools/{}/members", "member", "members"),
            Mark::Name,
            &[
                Field::apart("pool"),
                Field::id_of("subnet", "subnet_id", Named::Subnet),
            ],
        ),
        whole: ("pool", Some(Named::Pool)),
        after: &[],
        // A pool has an address and port once.
        is_alone: true,
    },
    Part {
        object: row(
            "OS::Octavia::L7Rule",
            Collection::balancer("lbaas/l7policies/{}/rules", "rule", "rules"),
            Mark::Alike(&["type", "compare_type", "key", "value"]),
            &[Field::apart("l7policy"), Field::or_null("key")],
        ),
        whole: ("l7policy", Some(Named::L7Policy)),
        after: &[],
        is_alone: false,
    },
];

/// Of these one can't be made beside another: a port has one listener, a listener one default pool, a pool one monitor, and a name one
/// flavor.
const ALONE: &[&str] = &[
    "OS::Octavia::Listener",
    "OS::Octavia::Pool",
    "OS::Octavia::HealthMonitor",
    "OS::Octavia::Flavor",
];

/// All types of Octavia but its quotas.
pub(crate) fn kinds() -> Vec<Box<dyn ResourceType>> {
    let row = |row: &'static Object| -> Box<dyn ResourceType> { Box::new(Balanced(row)) };
    let part = |part: &'static Part| -> Box<dyn ResourceType> { Box::new(part) };
    let rows = ROWS.iter().map(row);
    rows.chain(PARTS.iter().map(part)).collect()
}

/// A load balancer, or what belongs to one.
struct Balanced(&'static Object);

impl ResourceType for Balanced {
    fn object(&self) -> &Object {
        self.0
    }

    fn complete_schema(&self, schema: &mut TypeSchema) {
        schema.may_share_name = ALONE.contains(&self.0.type_name);
    }

    fn check(&self, properties: &Values, unknown: &[PropertyPath]) -> Vec<Diagnostic> {
        match self.0.type_name {
            "OS::Octavia::Pool" => one_of(properties, unknown, ["listener", "loadbalancer"]),
            _ => Vec::new(),
        }
    }
}
