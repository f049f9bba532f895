"""Resources that samples refer to. Each case gets its own copy of a name that starts with `@`."""

from typing import Any

from ..case import ref, resource

# These names exist in the test cloud and in the fake OpenStack.
IMAGE = "tiny"
FLAVORS = ("m1.nano", "m1.tiny")
EXTERNAL_NETWORK = "public"

PUBLIC_KEYS = [f"ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAI{letter * 43} test" for letter in "AB"]
SERVER: dict[str, Any] = {
    "image": IMAGE,
    "flavor": FLAVORS[0],
    "networks": [{"allocate_network": "none"}],
    "user_data_format": "RAW",
}


def subnet(network: str, prefix: str) -> dict[str, Any]:
    """Returns a /16 subnet whose automatic addresses `normalize` can tell from declared ones."""
    pool = {"start": f"{prefix}.100.0", "end": f"{prefix}.199.255"}
    cidr = f"{prefix}.0.0/16"
    return resource("Neutron::Subnet", network=ref(network), cidr=cidr, allocation_pools=[pool])


def interface(router: str, subnet_name: str) -> dict[str, Any]:
    """Returns a router interface."""
    return resource("Neutron::RouterInterface", router=ref(router), subnet=ref(subnet_name))


def pair(side: str, number: int) -> dict[str, Any]:
    """Returns the resources that exist twice, so that a property can switch between them."""
    addresses = [{"ip_address": f"10.201.{number}{index}.{{n}}"} for index in (1, 2)]
    return {
        f"net_{side}": resource("Neutron::Net"),
        f"subnet_{side}": subnet(f"net_{side}", f"10.20{number}"),
        f"group_{side}": resource("Neutron::SecurityGroup"),
        f"qos_{side}": resource("Neutron::QoSPolicy"),
        f"scope_{side}": resource("Neutron::AddressScope"),
        f"pool_{side}": resource(
            "Neutron::SubnetPool", prefixes=[f"10.21{number}.0.0/16"], default_prefixlen=24
        ),
        f"project_{side}": resource("Keystone::Project"),
        f"type_{side}": resource("Cinder::VolumeType", name=f"differential-shared-{side}"),
        f"key_{side}": resource("Nova::KeyPair", name=f"key-{side}", public_key=PUBLIC_KEYS[0]),
        f"affinity_{side}": resource("Nova::ServerGroup", policies=["soft-affinity"]),
        f"external_{side}": resource("Neutron::Net", value_specs={"router:external": True}),
        f"external_subnet_{side}": subnet(f"external_{side}", f"10.22{number}"),
        f"@net_{side}": resource("Neutron::Net"),
        f"@subnet_{side}": subnet(f"@net_{side}", f"10.23{number}"),
        f"@router_{side}": resource("Neutron::Router"),
        f"@interface_{side}": resource(
            "Neutron::RouterInterface",
            router=ref(f"@router_{side}"),
            port=ref(f"@single_port_{side}"),
        ),
        f"@single_port_{side}": resource("Neutron::Port", "subnet_a", network=ref("net_a")),
        f"@port_{side}": resource(
            "Neutron::Port", "subnet_a", network=ref("net_a"), fixed_ips=addresses
        ),
        f"@ip_{side}": resource("Neutron::FloatingIP", "uplink", floating_network=EXTERNAL_NETWORK),
        f"@qos_{side}": resource("Neutron::QoSPolicy"),
        f"@group_{side}": resource("Neutron::SecurityGroup"),
        f"@project_{side}": resource("Keystone::Project"),
        f"@volume_{side}": resource("Cinder::Volume", size=1),
        f"@boot_{side}": resource("Cinder::Volume", size=1, image=IMAGE),
        f"@type_{side}": resource("Cinder::VolumeType", name=f"{{batch}}-{{n}}-{side}"),
        f"@specs_{side}": resource("Cinder::QoSSpecs", specs={"read_iops_sec": "100"}),
        f"@server_{side}": resource("Nova::Server", **SERVER),
        f"@host_{side}": resource(
            "Nova::Server", **{**SERVER, "networks": [{"subnet": ref("subnet_a")}]}
        ),
    }


LIBRARY: dict[str, Any] = {
    **pair("a", 1),
    **pair("b", 2),
    "router": resource("Neutron::Router", external_gateway_info={"network": EXTERNAL_NETWORK}),
    "uplink": interface("router", "subnet_a"),
    "@service": resource("Keystone::Service", name="edge-{n}", type="edge"),
    "@team": resource("Keystone::Group", name="team-{n}"),
    "@segment": resource("Neutron::Segment", network=ref("@net_a"), network_type="vxlan"),
}
