heat_template_version: 2021-04-16
resources:
  net: { type: Test::Server, properties: { image: net } }
  secret:
    type: OS::Heat::Stack
    properties:
      template: "heat_template_version: 2021-04-16"
      context: { region_name: north, credential_secret_id: 3a }
  later:
    type: OS::Heat::Stack
    properties: { template: { get_attr: [net, address] } }
  none: { type: OS::Heat::Stack }
  unknown:
    type: OS::Heat::Stack
    properties:
      template: { heat_template_version: 2021-04-16, parameters: { size: { type: number } } }
      parameters: { sise: 3 }
