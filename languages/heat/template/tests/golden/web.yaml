heat_template_version: 2021-04-16
description: >
  A shop
  with everything.
parameter_groups:
  - label: sizes
    parameters: [size, ports]
parameters:
  size: {type: string, default: small, constraints: [{allowed_values: [small, large]}]}
  ports: {type: comma_delimited_list, default: "80, 443"}
  secret: {type: string, hidden: true, default: hunter2}
  settings: {type: json, default: {a: {b: [x, y]}}}
  production: {type: boolean, default: off}
  odd: {type: string, default: 0644}
conditions:
  prod: {get_param: production}
  large: {equals: [{get_param: size}, large]}
  any: {or: [prod, large, {not: {equals: [1, 1.0]}}]}
resources:
  web:
    type: Test::Server
    depends_on: [store, backup]
    deletion_policy: Retain
    replacement_policy: delete_first
    placement: {labels: {zone: a}}
    drift: report
    protect: true
    timeout: 5m
    description: the front
    metadata: {owner: {get_param: size}}
    properties:
      image: {str_replace: {template: img-$size, params: {$size: {get_param: size}}}}
      count: "3"
      size: {get_param: size}
      listeners:
        repeat:
          for_each: {"%p%": {get_param: ports}}
          template: {port: "%p%"}
      environment:
        A: yes
        B: 5
        C: {get_param: [settings, a, b, 1]}
        D: {get_param: [settings, nothing]}
        STACK: {get_param: "OS::stack_name"}
        ID: {get_param: "OS::stack_id"}
        NS: {get_param: "OS::project_id"}
        DB: {list_join: ["", ["db://", {get_attr: [store, addresses, 0, ip]}]]}
        if_gone: {if: [prod, there]}
      command: ls -l
      password: {get_param: secret}
  store:
    type: Test::Server
    properties:
      image: {digest: [md5, foo]}
      command: [run, {get_file: page.html}, {get_resource: token}]
      password: {list_join: ["-", [{get_param: secret}, x]]}
  token: {type: "OS::Heat::RandomString"}
  conf:
    type: Test::File
    properties: {path: /a, mode: 0644, content: {get_attr: [token, value]}}
  backup:
    type: Test::Server
    condition: any
    properties: {image: {get_file: page.html}}
  all:
    type: OS::Heat::Value
    properties:
      value: {map_merge: [{get_attr: [conf]}, {"$key": [1, null, 1.5]}]}
  nothing:
    type: OS::Heat::None
    properties: {anything: {goes: [{if: [prod, 1, {get_resource: all}]}, {if: [prod, 2]}]}}
outputs:
  address: {description: where, value: {get_attr: [web, address]}}
  backup: {condition: any, value: {get_attr: [backup, address]}}
  pass: {value: {get_param: secret}}
