heat_template_version: 2021-04-16

resources:
  secret: { type: OS::Heat::RandomString, properties: { length: 12 } }

outputs:
  value: { value: { get_attr: [secret, value] } }
