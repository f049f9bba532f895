heat_template_version: 2021-04-16
description: Nested templates, groups of servers, generated secrets and software deployments.

parameters:
  api_token: { type: string, hidden: true }
  workers: { type: number, default: 2 }
  release: { type: string, default: "1" }
  scaling: { type: boolean, default: true }

conditions:
  scaling: { get_param: scaling }

resources:
  network: { type: OS::Neutron::Net }
  subnet:
    type: OS::Neutron::Subnet
    properties: { network: { get_resource: network }, cidr: 192.168.40.0/24 }
  key:
    type: OS::Nova::KeyPair
    properties:
      name: { list_join: ["-", [{ get_param: "OS::stack_name" }, key]] }
      save_private_key: true
  password: { type: OS::Heat::RandomString, properties: { length: 20 } }

  database:
    type: Shop::Node
    properties:
      subnet: { get_resource: subnet }
      key: { get_resource: key }
      release: { get_param: release }
  worker:
    type: OS::Heat::ResourceGroup
    properties:
      count: { get_param: workers }
      resource_def:
        type: OS::Neutron::Port
        properties:
          name: worker-%index%
          network: { get_resource: network }
          fixed_ips: [{ subnet: { get_resource: subnet } }]
  frontend:
    type: OS::Heat::AutoScalingGroup
    condition: scaling
    properties:
      min_size: 1
      max_size: 3
      desired_capacity: 2
      resource:
        type: lib/node.yaml
        properties:
          subnet: { get_resource: subnet }
          key: { get_resource: key }
          release: { get_param: release }

  setup:
    type: OS::Heat::SoftwareConfig
    properties:
      group: script
      inputs: [{ name: token }]
      outputs: [{ name: result }]
      config: { get_file: setup.sh }
  database_setup:
    type: OS::Heat::SoftwareDeployment
    properties:
      config: { get_resource: setup }
      server: { get_attr: [database, server] }
      signal_transport: HEAT_SIGNAL
      input_values: { token: { get_param: api_token } }
  all_setup:
    type: OS::Heat::SoftwareDeploymentGroup
    properties:
      config: { get_resource: setup }
      servers: { database: { get_attr: [database, server] } }
      signal_transport: NO_SIGNAL
      input_values: { token: { get_resource: password } }

outputs:
  password: { value: { get_attr: [password, value] } }
  private_key: { value: { get_attr: [key, private_key] } }
  token_digest: { value: { digest: [sha256, { get_param: api_token }] } }
  database: { value: { get_attr: [database, secret] } }
  setup_result: { value: { get_attr: [database_setup, result] } }
  workers: { value: { get_attr: [worker, refs] } }
  frontend_secrets: { condition: scaling, value: { get_attr: [frontend, outputs, secret] } }
