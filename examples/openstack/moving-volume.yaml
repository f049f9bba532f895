heat_template_version: 2021-04-16
description: >
  A volume that moves between two servers: change `at` and run `anneal apply` again. The volume is detached from one server before
  it is attached to the other. Neither server is modified.

parameters:
  at: { type: string, default: blue, constraints: [{ allowed_values: [blue, green] }] }
  image: { type: string, default: tiny }
  flavor: { type: string, default: m1.nano }
  network: { type: string, default: private }

conditions:
  at_blue: { equals: [{ get_param: at }, blue] }

resources:
  blue:
    type: OS::Nova::Server
    properties: { image: { get_param: image }, flavor: { get_param: flavor }, networks: [{ network: { get_param: network } }] }
  green:
    type: OS::Nova::Server
    properties: { image: { get_param: image }, flavor: { get_param: flavor }, networks: [{ network: { get_param: network } }] }
  data:
    type: OS::Cinder::Volume
    properties: { size: 1, name: { get_param: "OS::stack_name" } }
  disk:
    type: OS::Cinder::VolumeAttachment
    properties:
      volume_id: { get_resource: data }
      instance_uuid: { if: [at_blue, { get_resource: blue }, { get_resource: green }] }

outputs:
  volume: { value: { get_resource: data } }
