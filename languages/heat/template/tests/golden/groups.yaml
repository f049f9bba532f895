heat_template_version: 2021-04-16
parameters:
  count: { type: number, default: 3 }
conditions:
  never: false
resources:
  net: { type: OS::Heat::None }
  plain:
    type: OS::Heat::ResourceGroup
    depends_on: net
    update_policy: { batch_create: { max_batch_size: 2, pause_time: 5 } }
    properties:
      count: { get_param: count }
      resource_def:
        type: Test::Server
        properties: { image: "img-%index%" }
  nested:
    type: OS::Heat::ResourceGroup
    properties:
      count: 2
      resource_def:
        type: lib/member.yaml
        properties: { name: { list_join: ["-", ["n%index%", { get_attr: [plain, resource.0.address] }]] } }
  chain:
    type: OS::Heat::ResourceChain
    properties: { resources: [OS::Heat::None, lib/member.yaml], resource_properties: { name: c } }
  scaled:
    type: OS::Heat::AutoScalingGroup
    properties: { min_size: 1, max_size: 3, desired_capacity: 2, resource: { type: OS::Heat::RandomString } }
  alone:
    type: OS::Heat::ResourceGroup
    properties: { count: 2, resource_def: { type: OS::Heat::None } }
  none:
    type: OS::Heat::ResourceGroup
    properties: { count: 0, resource_def: { type: Test::Server, properties: { image: x } } }
  absent:
    type: OS::Heat::ResourceGroup
    condition: never
    properties: { count: 2, resource_def: { type: OS::Heat::None } }
outputs:
  gone: { value: { get_attr: [none, resource.0, address] } }
  within: { value: { get_attr: [nested, resource.1.resource.server, address] } }
  ips: { value: { get_attr: [plain, address] } }
  by_name: { value: { get_attr: [nested, attributes, address] } }
  one: { value: { get_attr: [nested, resource.1, address] } }
  refs: { value: { get_attr: [scaled, refs] } }
  size: { value: { get_attr: [scaled, current_size] } }
