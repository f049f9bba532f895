heat_template_version: 2018-08-31
parameters:
  from_parameters: {type: number}
  from_defaults: {type: string}
  from_template: {type: string, default: t}
resources:
  a: {type: "My::Server", properties: {image: {get_param: from_defaults}, count: {get_param: from_parameters}}}
  b: {type: "OS::Nova::Server", properties: {image: x}}
  c: {type: "OS::Nova::Volume", properties: {}}
