heat_template_version: 2021-04-16
moved:
  a: b
  c: d
  e: d
  f: [d]
resources:
  a: {type: "OS::Heat::None"}
  b: {type: "OS::Heat::None"}
  d: {type: "OS::Heat::None"}
