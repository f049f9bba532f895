heat_template_version: 2021-04-16

resources:
  network: { type: OS::Heat::Stack, external_id: network }
  # A new subnet replaces the database, and so changes the address.
  database:
    type: OS::Heat::TestResource
    properties:
      update_replace_value: { get_attr: [network, outputs, subnet] }

outputs:
  address: { value: { get_resource: database } }
