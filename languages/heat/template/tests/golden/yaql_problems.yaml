heat_template_version: 2021-04-16
parameters:
  secret: {type: string, default: hunter2, hidden: true}
resources:
  a:
    type: OS::Heat::Value
    properties:
      value:
        - {yaql: {expression: $.data.sume(), data: {get_attr: [a2, value]}}}
        - {yaql: {expression: "$.data.where($ > )", data: [1]}}
        - {yaql: {expression: $.data.key, data: {kay: 1}}}
        - {yaql: {expression: "int($.data)", data: {get_param: secret}}}
        - {yaql: {expresion: $.data}}
        - {yaql: {expression: {a: b}}}
  a2: {type: OS::Heat::Value, properties: {value: 1}}
