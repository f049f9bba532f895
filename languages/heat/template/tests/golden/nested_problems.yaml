heat_template_version: 2021-04-16
resources:
  missing: { type: lib/none.yaml }
  unknown:
    type: lib/member.yaml
    properties: { nam: x }
  waits:
    type: OS::Heat::ResourceGroup
    properties: { count: { get_attr: [other, ip] }, resource_def: { type: OS::Heat::None } }
  other:
    type: OS::Heat::ResourceGroup
    properties: { count: 100, resource_def: { type: Test::Sever } }
  wrong:
    type: OS::Heat::None
    properties: { a: { get_attr: [fine, adress] } }
  fine:
    type: lib/member.yaml
    properties: { name: a, sizes: 5 }
  itself: { type: lib/itself.yaml }
  decided:
    type: OS::Heat::None
    condition: { equals: [{ get_attr: [fine, address] }, x] }
