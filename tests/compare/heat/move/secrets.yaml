heat_template_version: 2021-04-16
description: Every kind of nested stack, with generated values and no cloud objects.

parameters:
  api_token: { type: string, hidden: true }
  release: { type: string, default: "1" }

resources:
  password: { type: OS::Heat::RandomString }
  label:
    type: OS::Heat::Value
    properties: { value: { list_join: [":", [{ get_param: release }, { get_param: api_token }]] } }
  pause: { type: OS::Heat::Delay, properties: { min_wait: 0 } }
  placeholder: { type: OS::Heat::None }
  nested: { type: lib/secret.yaml }
  group:
    type: OS::Heat::ResourceGroup
    properties:
      count: 2
      removal_policies: [{ resource_list: ["0"] }]
      resource_def: { type: Shop::Secret }
  empty:
    type: OS::Heat::ResourceGroup
    properties: { count: 0, resource_def: { type: Shop::Secret } }
  chain:
    type: OS::Heat::ResourceChain
    properties: { resources: [OS::Heat::RandomString, Shop::Secret] }
  scaled:
    type: OS::Heat::AutoScalingGroup
    properties:
      min_size: 2
      max_size: 4
      resource: { type: OS::Heat::RandomString }
  grow:
    type: OS::Heat::ScalingPolicy
    properties:
      auto_scaling_group_id: { get_resource: scaled }
      adjustment_type: change_in_capacity
      scaling_adjustment: 1
  handle: { type: OS::Heat::WaitConditionHandle }
  ready:
    type: OS::Heat::WaitCondition
    properties: { handle: { get_resource: handle }, timeout: 600 }

outputs:
  password: { value: { get_attr: [password, value] } }
  label: { value: { get_attr: [label, value] } }
  nested: { value: { get_attr: [nested, value] } }
  group: { value: { get_attr: [group, attributes, value] } }
  chain: { value: { get_attr: [chain, value] } }
  scaled: { value: { get_attr: [scaled, outputs, value] } }
  ready: { value: { get_attr: [ready, data] } }
