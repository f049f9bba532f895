heat_template_version: 2021-04-16
parameters:
  where: { type: string, default: north }
resources:
  net:
    type: Test::Server
    properties: { image: net }
  from_file:
    type: OS::Heat::Stack
    properties:
      template: { get_file: lib/member.yaml }
      parameters: { name: x, address: { get_attr: [net, address] } }
  elsewhere:
    type: OS::Heat::Stack
    properties:
      context: { region_name: { get_param: where } }
      timeout: 5
      template: |
        heat_template_version: 2021-04-16
        parameters: { image: { type: string, default: small } }
        resources: { server: { type: OpenStack::Server, properties: { image: { get_param: image } } } }
        outputs: { id: { value: { get_resource: server } } }
outputs:
  one: { value: { get_attr: [elsewhere, outputs, id] } }
  all: { value: { get_attr: [elsewhere, outputs] } }
  name: { value: { get_attr: [from_file, stack_name] } }
  address: { value: { get_attr: [from_file, outputs, address] } }
