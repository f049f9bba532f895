heat_template_version: 2021-04-16
parameters:
  name: { type: string }
  address: { type: string, default: none }
  sizes: { type: json, default: [1, 2] }
  secret: { type: string, hidden: true, default: hush }
conditions:
  is_large: { equals: [{ get_param: [sizes, 0] }, 9] }
resources:
  server:
    type: Test::Server
    properties:
      image: { list_join: ["-", [{ get_param: name }, { get_param: address }]] }
      environment: { PAGE: { get_file: ../page.html }, SIZE: { get_param: [sizes, 1] } }
  disk:
    type: OS::Heat::None
    condition: is_large
  note:
    type: OS::Heat::None
    depends_on: server
    properties: { of: { resource_facade: metadata }, stack: { get_param: "OS::stack_name" } }
outputs:
  address: { value: { get_attr: [server, address] } }
  all: { value: [{ get_resource: server }, { get_param: name }, { get_param: secret }] }
