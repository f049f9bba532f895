heat_template_version: 2021-04-16
parameters:
  secret: {type: string, hidden: true, default: hunter2}
conditions:
  c: {get_param: secret}
resources:
  a:
    type: OS::Heat::Value
    metadata: {shown: {get_param: secret}}
    properties: {value: {get_resource: {get_param: secret}}}
  b:
    type: OS::Heat::Value
    properties: {value: {digest: [{get_param: secret}, x]}}
  c:
    type: OS::Heat::Value
    properties: {value: {get_attr: [{get_param: secret}, value]}}
  d:
    type: Test::Server
    properties: {image: x, count: {get_param: secret}, size: {get_param: secret}}
