heat_template_version: 2021-04-16
parameters:
  region: { type: string, default: north }
  password: { type: string, hidden: true, default: swordfish }
conditions:
  by_user: { not: { equals: [{ get_param: region }, south] } }
providers:
  here:
    source: cloud
    config:
      region: { get_param: region }
      url: { list_join: ["", ["http://", { get_param: region }, ".example"]] }
      auth:
        user: { if: [by_user, me, you] }
        password: { get_param: password }
      certificate: { get_file: page.html }
      pins: [{ pin: { get_param: password } }]
  there:
    source: cloud
    config: { region: west, api-key: literal, token_lasts: 5 }
  elsewhere:
    source: cloud
    config: { region: replaced by the environment }
  other: { source: other }
resources:
  first: { type: Cloud::Server, provider: here, properties: { size: 1 } }
  second: { type: Cloud::Server, provider: there }
  third: { type: Cloud::Server, provider: elsewhere }
  only_one: { type: Other::Server }
  built_in: { type: OS::Heat::Value, properties: { value: 1 } }
