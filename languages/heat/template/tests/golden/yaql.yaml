heat_template_version: 2021-04-16
parameters:
  ports: {type: comma_delimited_list, default: "443,80"}
  secret: {type: string, default: hunter2, hidden: true}
conditions:
  many: {yaql: {expression: $.data.len() > 1, data: {get_param: ports}}}
resources:
  a:
    type: OS::Heat::Value
    condition: many
    properties:
      value: {yaql: {expression: "$.data.ports.select(int($)).orderBy($)", data: {ports: {get_param: ports}}}}
  b:
    type: OS::Heat::Value
    properties:
      value:
        - yaql:
            expression: dict($.data.select([$, 1]))
            data: [{get_attr: [a, value, 0]}]
        - {yaql: {expression: $.data.toUpper(), data: {get_param: secret}}}
