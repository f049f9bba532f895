parameters: {from_parameters: "7"}
parameter_defaults: {from_parameters: 6, from_defaults: d, unused: 1}
resource_registry:
  My::Server: Test::Server
  "OS::Nova::*": OS::Heat::None
  resources:
    b: {"OS::Nova::Server": "My::Server"}
