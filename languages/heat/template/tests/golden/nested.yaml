heat_template_version: 2021-04-16
parameters:
  size: { type: number, default: 9 }
resources:
  net:
    type: Test::Server
    properties: { image: net }
  gate:
    type: OS::Heat::None
  web:
    type: lib/member.yaml
    depends_on: gate
    deletion_policy: Retain
    metadata: { owner: us }
    properties:
      name: web
      address: { get_attr: [net, address] }
      sizes: [{ get_param: size }, 4]
  db:
    type: lib/member.yaml
    properties:
      name: { get_resource: web }
      secret: { get_attr: [web, all, 0] }
  unseen:
    type: lib/member.yaml
    properties: { name: x }
  last:
    type: OS::Heat::None
    properties: { a: { get_attr: [db, resource.server, address] } }
outputs:
  address: { value: { get_attr: [web, address] } }
