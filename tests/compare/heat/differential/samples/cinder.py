"""Sample values for the Cinder types."""

from ..case import param, ref
from .library import IMAGE
from .model import TypeSamples, Values, either

SAMPLES = {
    "OS::Cinder::Volume": TypeSamples(
        {"size": 1},
        {
            "availability_zone": Values("nova"),
            "size": Values(1, 2, removable=False),
            "size/shrunk": Values(2, 1, removable=False),
            "size/from_source": Values(1, given={"source_volid": ref("@volume_a")}),
            "snapshot_id": Values(param("snapshot_a"), param("snapshot_b")),
            "backup_id": Values(param("backup_a"), param("backup_b")),
            "volume_type": either("type"),
            "image": Values(IMAGE, param("image_b")),
            "imageRef": Values(IMAGE, param("image_b")),
            "source_volid": either("@volume"),
            "scheduler_hints": Values({"hint": "first"}, {"hint": "second"}),
            "multiattach": Values(False),
        },
    ),
    "OS::Cinder::VolumeAttachment": TypeSamples(
        {"instance_uuid": ref("@server_a"), "volume_id": ref("@volume_a")},
        {
            "instance_uuid": either("@server"),
            "volume_id": either("@volume"),
            "mountpoint": Values("/dev/vdc", "/dev/vdd"),
        },
    ),
    "OS::Cinder::VolumeType": TypeSamples(
        {"name": "differential-{n}"},
        {
            "projects": Values([ref("project_a")], [ref("project_b")], given={"is_public": False}),
        },
    ),
    "OS::Cinder::EncryptedVolumeType": TypeSamples(
        {"volume_type": ref("@type_a"), "provider": "luks"},
        {
            "volume_type": either("@type"),
            "provider": Values("luks", "plain"),
            "control_location": Values("back-end", "front-end"),
            "key_size": Values(256, 512),
        },
    ),
    "OS::Cinder::QoSSpecs": TypeSamples({"specs": {"a": "1"}}, {}),
    "OS::Cinder::QoSAssociation": TypeSamples(
        {"qos_specs": ref("@specs_a"), "volume_types": [ref("@type_a")]},
        {
            "qos_specs": either("@specs"),
            "volume_types": Values([ref("@type_a")], [ref("@type_b")]),
        },
    ),
    "OS::Cinder::Quota": TypeSamples(
        {"project": ref("@project_a"), "volumes": 7, "snapshots": 7},
        {
            "project": either("@project"),
        },
    ),
}
