# The first of four linked stacks: `billing` and `shop` read its outputs, and `dns` reads theirs.
# The resources stand in for cloud objects, so no account is needed. Apply the files in that order,
# and then run `anneal plan network.yaml -p cidr=10.2.0.0/16 --downstream`.
heat_template_version: 2021-04-16

parameters:
  cidr: { type: string, default: 10.1.0.0/16 }

resources:
  subnet:
    type: OS::Heat::TestResource
    properties:
      update_replace_value: { get_param: cidr }

outputs:
  subnet: { value: { get_resource: subnet } }
  cidr: { value: { get_param: cidr } }
