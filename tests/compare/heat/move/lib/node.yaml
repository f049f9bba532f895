heat_template_version: 2021-04-16
description: A server with a generated secret.

parameters:
  subnet: { type: string }
  key: { type: string }
  release: { type: string }

resources:
  secret: { type: OS::Heat::RandomString }
  server:
    type: OS::Nova::Server
    properties:
      image: tiny
      flavor: m1.nano
      key_name: { get_param: key }
      networks: [{ subnet: { get_param: subnet } }]
      metadata: { release: { get_param: release } }
      user_data_format: SOFTWARE_CONFIG
      software_config_transport: POLL_SERVER_HEAT
      user_data: { get_attr: [secret, value] }

outputs:
  server: { value: { get_resource: server } }
  secret: { value: { get_attr: [secret, value] } }
