heat_template_version: 2021-04-61
parameter_groups:
  - parameters: [sise]
parameters:
  size: {type: string, constraints: [{allowed_values: [small, large]}], default: tiny}
  number: {type: numbre}
  count: {type: number, default: 9, constraints: [{range: {min: 1, max: 5}, description: a few}]}
  needed: {type: string}
  typed: {type: boolean, default: perhaps}
  hiddn: {type: string, hiden: true}
  pattern: {type: string, default: abc, constraints: [{allowed_pattern: "[a-b]+"}]}
  custom: {type: string, default: a, constraints: [{custom_constraint: [nova.flavor]}, {custom_constraint: net_cidr}]}
  wrong: {type: number, default: 1, constraints: [{length: {min: 1}}]}
conditions:
  a: b
  b: {not: a}
  c: {equals: [1]}
  d: {equal: [1, 2]}
  e: {equals: [{get_attr: [web, address]}, 1]}
  f: no_such
resource:
  x: 1
resources:
  web:
    type: Test::Sever
    properties:
      image: {get_parm: size}
      other: {get_param: sizes}
  db:
    type: Test::Server
    dependson: web
    depends_on: [wbe, db]
    deletion_policy: snapshot
    timeout: soon
    placement: {hosts: a}
    properties:
      imagee: a
      count: three
      size: medium
      listeners: [{port: 0}, {prt: 1}, {port: x}]
      environment: {A: 1.5, B: [1]}
      password: [hunter2]
      command: {a: 1}
      client_name: nova
  file:
    type: Test::File
    properties:
      path: {get_file: missing.txt}
      content: {get_file: blob.bin}
      mode: {get_attr: [db, adress]}
  refs:
    type: OS::Heat::Value
    properties:
      value:
        - {get_attr: [dbb, address]}
        - {get_attr: [web, anything]}
        - {get_attr: web}
        - {get_resource: [db]}
        - {"Fn::Join": ["", [a]]}
        - {Ref: db}
        - {yaql: {expression: a}}
        - {str_replace: {template: a}}
        - {list_join: ["-", [1]]}
        - {digest: [crc, {get_attr: [db, address]}]}
        - {if: [nope, 1, 2]}
        - {if: [a, 1, 2]}
        - {get_param: needed}
        - {get_file: {get_param: size}}
        - 99999999999999999999
  typeless: {properties: {}}
  nested: {type: web.yaml}
  "a/b": {type: OS::Heat::None}
  list: []
outputs:
  o: {valeu: 1}
  p: {value: {get_attr: [file, digest, {get_attr: [file, size]}]}}
