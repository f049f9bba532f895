heat_template_version: wallaby
resources:
  z: {type: "OS::Heat::None", properties: {x: {get_resource: a}}}
  a: {type: "OS::Heat::Value", properties: {value: {get_attr: [b, value]}}}
  b: {type: "OS::Heat::Value", properties: {value: {list_join: ["", [{get_resource: c}]]}}}
  c: {type: "OS::Heat::Value", depends_on: a, properties: {value: 1}}
  self: {type: "OS::Heat::Value", properties: {value: {get_resource: self}}}
