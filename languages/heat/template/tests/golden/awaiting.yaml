heat_template_version: 2021-04-16
resources:
  first: { type: OS::Heat::RandomString }
  some:
    type: OS::Heat::ResourceGroup
    properties: { count: { get_attr: [first, value] }, resource_def: { type: OS::Heat::None } }
  decided:
    type: lib/member.yaml
    properties: { name: a, sizes: [{ get_attr: [first, value] }, 2] }
outputs:
  refs: { value: { get_attr: [some, refs] } }
