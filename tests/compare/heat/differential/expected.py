"""The differences that are intended. `docs/guides/openstack.md` explains each to users."""

from dataclasses import dataclass


@dataclass(frozen=True)
class Expected:
    """A reason, and a pattern for the start of `CASE STEP PATH: Heat VALUE, Anneal VALUE`."""

    reason: str
    pattern: str


def succeeds(cases: str, step: str) -> str:
    """Returns a pattern for a step that fails in Heat and succeeds in Anneal."""
    return rf"({cases}) {step} status: Heat '\w*FAILED', Anneal '\w*COMPLETE"


def any_of(*patterns: str) -> str:
    """Returns a pattern that matches if any of `patterns` matches."""
    return "|".join(f"(?:{pattern})" for pattern in patterns)


EXPECTED = [
    Expected(
        "Heat sends null for a removed property, which the service rejects",
        succeeds(
            r"Neutron(Net|ProviderNet|Port)\.(dns_domain|dns_name|port_security_enabled)"
            r"|NeutronSubnetPool\.(default_quota|\w+_prefixlen)"
            r"|Neutron(Segment|Trunk|SecurityGroup|QoSPolicy)\.description"
            r"|NeutronTrunk\.admin_state_up|NeutronSecurityGroup\.stateful"
            r"|NeutronFloatingIPPortForward\.internal_port_number|NovaServer\.admin_pass"
            r"|CinderVolume\.(size/from_source|volume_type|backup_id)"
            r"|CinderVolumeType\.description",
            "remove",
        ),
    ),
    Expected(
        "Heat keeps a removed value, or grants a private flavor to no project",
        any_of(
            r"\w+Quota\.\w+ remove objects\.project_a\.",
            r"NeutronQuota\.project change objects\.project_a\.",
            r"CinderVolume\.(name|description) remove \S+[._](name|description):",
            r"NovaServer\.name remove objects\.subject\.name:",
            r"NovaHostAggregate\.metadata \w+ objects\.subject\.metadata",
            r"NovaFlavor\.tenants remove objects\.subject\.access",
        ),
    ),
    Expected(
        "Heat passes arguments that its client libraries reject",
        any_of(
            succeeds(r"NovaQuota\.(fixed_ips|floating_ips|injected_\w+|security_\w+)", "create"),
            succeeds(r"NeutronSubnetPool\.address_scope|NovaServer\.user_data/rebuild", "change"),
            succeeds(r"NovaServer\.reservation_id", "create"),
        ),
    ),
    Expected(
        "Heat creates a replacement first, even if the old object is in the way",
        any_of(
            succeeds(r"NovaFlavor\.ram/named|CinderQoSAssociation\.qos_specs", "change"),
            succeeds(r"NeutronRouterInterface\.(port|router)(_id)?", "change"),
            r"NeutronRouterGateway\.network change objects\.router_a\.(external_gateway|ports)",
            r"NovaKeyPair\.(?!name|attributes)\w+ (change|remove|set) (objects|predecessors)\.",
        ),
    ),
    Expected(
        "Heat ignores an update to `desired_capacity: 0`",
        r"Scenario\.scaling_group empty (inventory\.ports|outputs\.size)",
    ),
    Expected(
        "Heat cannot replace a port that has a floating IP",
        succeeds(r"Scenario\.server_updates", "replace_port"),
    ),
    Expected(
        "Heat rejects `uuid` in `networks`, and declared properties in `value_specs`",
        succeeds(r"NovaServer\.networks/uuid|NeutronNet\.value_specs/fixed_key", "create"),
    ),
    Expected(
        "Heat adds its own tools to the user data",
        r"NovaServer\.user_data_format \w+ objects\.subject\.OS-EXT-SRV-ATTR:user_data:",
    ),
    Expected(
        "a volume from a backup has only the declared metadata",
        r"CinderVolume\.backup_id \w+ objects\.subject\.metadata",
    ),
    Expected(
        "a floating IP's description holds its generated name",
        r"\S+ \w+ (objects\.ip\w*|inventory\.floatingips\.\d+)\.description: Heat '',"
        r"|\w+FloatingIP\.\S+ \w+ objects\.subject\.description: Heat '',",
    ),
    Expected("Heat cannot generate a key pair", succeeds(r"NovaKeyPair\.public_key", "remove")),
    Expected(
        "Anneal keeps an object that does not need to be replaced",
        r"NeutronPort\.replacement_policy change (?!status)"
        r"|NeutronAddressScope\.tenant_id set (?!status)"
        r"|NovaServer\.networks/(tag|floating_ip) change (?!status)",
    ),
    Expected(
        "links and quotas have IDs in Anneal's own format",
        r"\w+(Quota|Association|Attachment|Interface|Gateway|Route|RouteSet)\.\S+ \w+ "
        r"outputs\.ref:",
    ),
    Expected(
        "an attribute reflects the object when Anneal last read the object",
        any_of(
            r"\S+ \w+ outputs\.[^:]*network\.(subnets|is_default)",
            r"Scenario\.late_attributes create outputs\.subnets",
            r"Scenario\.server_updates create outputs\.volume:",
            r"NovaServer\.networks/floating_ip create outputs\.networks\.",
        ),
    ),
    Expected(
        "Heat's rollback does not recreate an object whose deletion was running",
        r"Scenario\.rollback remove \S*subnet\S*: Heat ('<absent>'|\[\]),",
    ),
    Expected(
        "Heat reports Python's representation of an attribute",
        any_of(
            r"CinderVolume\.\S+ \w+ outputs\.(multiattach|metadata):",
            r"CinderVolume\.\S+ \w+ outputs\.\w+: Heat 'None', Anneal None",
            r"NovaServer\.\S+ \w+ outputs\.addresses\.[^:]+\.version",
            r"\S+ \w+ outputs\.segments\.\d+\.location\.",
        ),
    ),
    Expected(
        "a server's description and the names of its implicit ports are generated differently",
        any_of(
            r"\S+ \w+ (objects\.(subject|server\w*|host_\w)|inventory\.servers\.\d+)\.description:",
            r"\S+ \w+ \S+\.(ports\.\d+|port_details)\.name: "
            r"Heat '(\w+-port-\d+)?', Anneal '<generated>'",
        ),
    ),
]
