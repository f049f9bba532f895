"""Reads the object behind a resource directly from its service."""

from typing import Any

from .cloud import Session

NEUTRON_PATHS = {
    "Net": "networks",
    "ProviderNet": "networks",
    "Segment": "segments",
    "Subnet": "subnets",
    "SubnetPool": "subnetpools",
    "AddressScope": "address-scopes",
    "RBACPolicy": "rbac-policies",
    "Port": "ports",
    "Trunk": "trunks",
    "SecurityGroup": "security-groups",
    "SecurityGroupRule": "security-group-rules",
    "QoSPolicy": "qos/policies",
    "Router": "routers",
    "FloatingIP": "floatingips",
}
# The service and collection of each type that has an object of its own. The effect of any other
# type, such as an attachment or a quota, shows in the objects that the resource refers to.
PATHS = {
    **{f"OS::Neutron::{name}": ("network", path) for name, path in NEUTRON_PATHS.items()},
    "OS::Nova::FloatingIP": ("network", "floatingips"),
    "OS::Nova::Server": ("compute", "servers"),
    "OS::Nova::Flavor": ("compute", "flavors"),
    "OS::Nova::HostAggregate": ("compute", "os-aggregates"),
    "OS::Nova::KeyPair": ("compute", "os-keypairs"),
    "OS::Nova::ServerGroup": ("compute", "os-server-groups"),
    "OS::Cinder::Volume": ("block-storage", "volumes"),
    "OS::Cinder::VolumeType": ("block-storage", "types"),
    "OS::Cinder::QoSSpecs": ("block-storage", "qos-specs"),
    "OS::Keystone::Project": ("identity", "projects"),
}
PORTS = {"ports": ("network", "/ports?device_id={id}")}
# Further requests that describe an object, by collection.
DETAILS = {
    "servers": PORTS,
    "routers": PORTS,
    "flavors": {"access": ("compute", "/flavors/{id}/os-flavor-access")},
    "types": {
        "access": ("block-storage", "/types/{id}/os-volume-type-access"),
        "encryption": ("block-storage", "/types/{id}/encryption"),
    },
    "projects": {
        "compute": ("compute", "/os-quota-sets/{id}"),
        "network": ("network", "/quotas/{id}"),
        "volume": ("block-storage", "/os-quota-sets/{id}"),
    },
}


def is_deleted(found: dict[str, Any]) -> bool:
    """Recognizes a deleted server, which Nova continues to report for a moment."""
    return found.get("status") == "DELETED"


def read_object(session: Session, kind: str, object_id: str) -> Any:
    """Returns an object with its details, or `None` if the object does not exist."""
    service, collection = PATHS[kind]
    # Anneal's ID for a key pair with a `user` has the form `USER/NAME`.
    object_id = object_id.rpartition("/")[2]
    found = session.get(service, f"/{collection}/{object_id}")
    if found is None or is_deleted(found):
        return None
    for name, (other, path) in DETAILS.get(collection, {}).items():
        found[name] = session.get(other, path.format(id=object_id))
    return found
