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
            r"|CinderVolume\.(size/from_source|volume_type|backup_id)"
            r"|CinderVolumeType\.description",
            "remove",
        ),
    ),
    Expected(
        "Heat keeps a removed value, or grants a private flavor to no project",
        any_of(
            r"\w+Quota\.\w+ remove objects\.project_a\.",
            r"CinderVolume\.(name|description) remove \S+[._](name|description):",
            r"NovaHostAggregate\.metadata \w+ objects\.subject\.metadata",
            r"NovaFlavor\.tenants remove objects\.subject\.access",
        ),
    ),
    Expected(
        "Heat passes arguments that its client libraries reject",
        any_of(
            succeeds(r"NovaQuota\.(fixed_ips|floating_ips|injected_\w+|security_\w+)", "create"),
            succeeds(r"NeutronSubnetPool\.address_scope", "change"),
        ),
    ),
    Expected(
        "Heat creates a replacement first, even if the old object is in the way",
        any_of(
            succeeds(r"NovaFlavor\.ram/named", "change"),
            r"NovaKeyPair\.(?!name|attributes)\w+ (change|remove|set) objects\.subject",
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
        "Heat rejects the deprecated `uuid` in `networks`",
        succeeds(r"NovaServer\.networks/uuid", "create"),
    ),
    Expected(
        "a floating IP's description holds its generated name",
        r"\S+ \w+ (objects\.ip\w*|inventory\.floatingips\.\d+)\.description: Heat '',"
        r"|\w+FloatingIP\.\S+ \w+ objects\.subject\.description: Heat '',",
    ),
    Expected("Heat cannot generate a key pair", succeeds(r"NovaKeyPair\.public_key", "remove")),
    Expected(
        "Anneal keeps a port that does not need to be replaced",
        r"NeutronPort\.replacement_policy change (?!status)"
        r"|NovaServer\.networks/tag change (?!status)",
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
        ),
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
            r"\S+ \w+ \S+\.ports\.\d+\.name: Heat '\w+-port-\d+', Anneal '<generated>'",
        ),
    ),
]
