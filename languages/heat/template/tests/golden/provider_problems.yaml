heat_template_version: 2021-04-16
parameters:
  password: { type: string, hidden: true, default: here }
providers:
  here: { source: cloud }
  there: { source: cloud }
  other: { source: other }
  unheard_of: { source: clouds }
  nothing: {}
  listed: { source: cloud, config: [a] }
  circular: { source: cloud, config: { a: { get_attr: [one, value] }, b: { get_param: OS::stack_id } } }
  misspelt: { source: cloud, konfig: {} }
  text: cloud
resources:
  one: { type: OS::Heat::Value, provider: here, properties: { value: 1 } }
  wrong_source: { type: Cloud::Server, provider: other }
  unknown: { type: Cloud::Server, provider: hera }
  told_already: { type: Cloud::Server, provider: listed }
  hidden: { type: Cloud::Server, provider: { get_param: password } }
