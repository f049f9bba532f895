heat_template_version: 2021-04-16
resources:
  a: {type: "OS::Heat::None"}
  b: {type: "OS::Heat::None", type: "OS::Heat::Value"}
  a: {type: "OS::Heat::Nnone"}
resources: {}
