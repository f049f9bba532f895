//! Octavia (load balancing) resource types.
//!
//! Each type maps to a single REST object. A load balancer and its child objects accept a single
//! change at a time.

use anneal_provider_core::{Diagnostic, PropertyPath, TypeSchema, Values};

use crate::child::ChildType;
use crate::cloud::find::ReferenceKind;
use crate::cloud::listing::Collection;
use crate::neutron::one_of;
use crate::object::ResourceType;
use crate::object::descriptor::{Field, TypeDescriptor};
use crate::object::status::Status;
use crate::object::tag::TagLocation;

const STATUS: Status = Status {
    field: "provisioning_status",
    ready: &["ACTIVE"],
    failed: &["ERROR"],
    deletes_async: true,
};

const fn row(
    type_name: &'static str,
    collection: Collection,
    tag: TagLocation,
    fields: &'static [Field],
) -> TypeDescriptor {
    TypeDescriptor {
        type_name,
        collection,
        tag,
        status: Some(STATUS),
        fields,
        attributes: &[],
    }
}

/// Removes the status from a descriptor, for objects that are ready as soon as they are created.
const fn without_status(object: TypeDescriptor) -> TypeDescriptor {
    TypeDescriptor {
        status: None,
        ..object
    }
}

const PROJECT: Field = Field::id_of("tenant_id", "project_id", ReferenceKind::Project);

const ROWS: &[TypeDescriptor] = &[
    row(
        "OS::Octavia::LoadBalancer",
        Collection::balancer("lbaas/loadbalancers", "loadbalancer", "loadbalancers"),
        TagLocation::Description,
        &[
            Field::id_of("vip_subnet", "vip_subnet_id", ReferenceKind::Subnet),
            Field::id_of("flavor", "flavor_id", ReferenceKind::BalancerFlavor),
            PROJECT,
        ],
    ),
    row(
        "OS::Octavia::Listener",
        Collection::balancer("lbaas/listeners", "listener", "listeners"),
        TagLocation::Description,
        &[
            Field::id_of(
                "loadbalancer",
                "loadbalancer_id",
                ReferenceKind::LoadBalancer,
            ),
            Field::id_of("default_pool", "default_pool_id", ReferenceKind::Pool),
            Field::or_null("default_tls_container_ref"),
            PROJECT,
        ],
    ),
    row(
        "OS::Octavia::HealthMonitor",
        Collection::balancer("lbaas/healthmonitors", "healthmonitor", "healthmonitors"),
        TagLocation::Name,
        &[
            Field::id_of("pool", "pool_id", ReferenceKind::Pool),
            Field::or_null("expected_codes"),
            Field::or_null("http_method"),
            Field::or_null("url_path"),
            PROJECT,
        ],
    ),
    row(
        "OS::Octavia::L7Policy",
        Collection::balancer("lbaas/l7policies", "l7policy", "l7policies"),
        TagLocation::Description,
        &[
            Field::id_of("listener", "listener_id", ReferenceKind::Listener),
            Field::id_of("redirect_pool", "redirect_pool_id", ReferenceKind::Pool),
            Field::or_null("redirect_url"),
        ],
    ),
    row(
        "OS::Octavia::Pool",
        Collection::balancer("lbaas/pools", "pool", "pools"),
        TagLocation::Description,
        &[
            Field::id_of("listener", "listener_id", ReferenceKind::Listener),
            Field::id_of(
                "loadbalancer",
                "loadbalancer_id",
                ReferenceKind::LoadBalancer,
            ),
            Field::or_null("session_persistence"),
        ],
    ),
    without_status(row(
        "OS::Octavia::Flavor",
        Collection::balancer("lbaas/flavors", "flavor", "flavors"),
        TagLocation::Description,
        &[Field::id_of(
            "flavor_profile",
            "flavor_profile_id",
            ReferenceKind::FlavorProfile,
        )],
    )),
    without_status(row(
        "OS::Octavia::FlavorProfile",
        Collection::balancer("lbaas/flavorprofiles", "flavorprofile", "flavorprofiles"),
        TagLocation::Name,
        &[],
    )),
];

const CHILD_TYPES: &[ChildType] = &[
    ChildType {
        descriptor: row(
            "OS::Octavia::PoolMember",
            Collection::balancer("lbaas/pools/{}/members", "member", "members"),
            TagLocation::Name,
            &[
                Field::custom("pool"),
                Field::id_of("subnet", "subnet_id", ReferenceKind::Subnet),
            ],
        ),
        parent: ("pool", Some(ReferenceKind::Pool)),
        after: &[],
        // Delete a pool member before creating its replacement, because a pool cannot contain the
        // same address and port twice.
        deletes_first: true,
    },
    ChildType {
        descriptor: row(
            "OS::Octavia::L7Rule",
            Collection::balancer("lbaas/l7policies/{}/rules", "rule", "rules"),
            TagLocation::UniqueFields(&["type", "compare_type", "key", "value"]),
            &[Field::custom("l7policy"), Field::or_null("key")],
        ),
        parent: ("l7policy", Some(ReferenceKind::L7Policy)),
        after: &[],
        deletes_first: false,
    },
];

/// Types whose replacement cannot coexist with the old object. Octavia allows one listener per
/// port, one default pool per listener, one monitor per pool and one flavor per name.
const DELETE_FIRST_TYPES: &[&str] = &[
    "OS::Octavia::Listener",
    "OS::Octavia::Pool",
    "OS::Octavia::HealthMonitor",
    "OS::Octavia::Flavor",
];

/// Returns the Octavia resource types, except `OS::Octavia::Quota`.
pub(crate) fn resource_types() -> Vec<Box<dyn ResourceType>> {
    let row =
        |row: &'static TypeDescriptor| -> Box<dyn ResourceType> { Box::new(OctaviaType(row)) };
    let part = |part: &'static ChildType| -> Box<dyn ResourceType> { Box::new(part) };
    let rows = ROWS.iter().map(row);
    rows.chain(CHILD_TYPES.iter().map(part)).collect()
}

/// A resource type backed by a top-level Octavia collection.
struct OctaviaType(&'static TypeDescriptor);

impl ResourceType for OctaviaType {
    fn descriptor(&self) -> &TypeDescriptor {
        self.0
    }

    fn complete_schema(&self, schema: &mut TypeSchema) {
        schema.may_share_name = DELETE_FIRST_TYPES.contains(&self.0.type_name);
    }

    fn check(&self, properties: &Values, unknown: &[PropertyPath]) -> Vec<Diagnostic> {
        match self.0.type_name {
            "OS::Octavia::Pool" => one_of(properties, unknown, ["listener", "loadbalancer"]),
            _ => Vec::new(),
        }
    }
}
