heat_template_version: 2021-04-16

resources:
  billing: { type: OS::Heat::Stack, external_id: billing }
  shop: { type: OS::Heat::Stack, external_id: shop }
  billing_record:
    type: OS::Heat::TestResource
    properties:
      value: { get_attr: [billing, outputs, address] }
  shop_record:
    type: OS::Heat::TestResource
    properties:
      value: { get_attr: [shop, outputs, address] }
