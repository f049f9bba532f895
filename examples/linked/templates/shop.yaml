heat_template_version: 2021-04-16

resources:
  network: { type: OS::Heat::Stack, external_id: network }
  # A new range only updates this setting, and leaves the output as it is.
  trusted_range:
    type: OS::Heat::TestResource
    properties:
      value: { get_attr: [network, outputs, cidr] }

outputs:
  address: { value: 192.0.2.10 }
