heat_template_version: 2021-04-16
description: Three networks behind one router, each with a server, and security groups that admit traffic only from the previous tier.

parameters:
  image: { type: string, default: tiny }
  flavor: { type: string, default: m1.nano }
  public_network: { type: string, default: public }

resources:
  router:
    type: OS::Neutron::Router
    properties: { external_gateway_info: { network: { get_param: public_network } } }

  web_net: { type: OS::Neutron::Net }
  web_subnet:
    type: OS::Neutron::Subnet
    properties: { network: { get_resource: web_net }, cidr: 192.168.21.0/24 }
  web_interface:
    type: OS::Neutron::RouterInterface
    properties: { router: { get_resource: router }, subnet: { get_resource: web_subnet } }
  web_group:
    type: OS::Neutron::SecurityGroup
    properties:
      rules:
        - { protocol: tcp, port_range_min: 80, port_range_max: 80 }
        - { protocol: tcp, port_range_min: 443, port_range_max: 443 }
  web:
    type: OS::Nova::Server
    properties:
      image: { get_param: image }
      flavor: { get_param: flavor }
      security_groups: [{ get_resource: web_group }]
      networks: [{ subnet: { get_resource: web_subnet } }]

  app_net: { type: OS::Neutron::Net }
  app_subnet:
    type: OS::Neutron::Subnet
    properties: { network: { get_resource: app_net }, cidr: 192.168.22.0/24 }
  app_interface:
    type: OS::Neutron::RouterInterface
    properties: { router: { get_resource: router }, subnet: { get_resource: app_subnet } }
  app_group:
    type: OS::Neutron::SecurityGroup
    properties:
      rules:
        - { protocol: tcp, port_range_min: 8080, port_range_max: 8080, remote_mode: remote_group_id, remote_group_id: { get_resource: web_group } }
  app:
    type: OS::Nova::Server
    properties:
      image: { get_param: image }
      flavor: { get_param: flavor }
      security_groups: [{ get_resource: app_group }]
      networks: [{ subnet: { get_resource: app_subnet } }]

  data_net: { type: OS::Neutron::Net }
  data_subnet:
    type: OS::Neutron::Subnet
    properties: { network: { get_resource: data_net }, cidr: 192.168.23.0/24 }
  data_interface:
    type: OS::Neutron::RouterInterface
    properties: { router: { get_resource: router }, subnet: { get_resource: data_subnet } }
  data_group:
    type: OS::Neutron::SecurityGroup
    properties:
      rules:
        - { protocol: tcp, port_range_min: 5432, port_range_max: 5432, remote_mode: remote_group_id, remote_group_id: { get_resource: app_group } }
  data_volume:
    type: OS::Cinder::Volume
    properties: { size: 2 }
  data:
    type: OS::Nova::Server
    properties:
      image: { get_param: image }
      flavor: { get_param: flavor }
      security_groups: [{ get_resource: data_group }]
      networks: [{ subnet: { get_resource: data_subnet } }]
  data_disk:
    type: OS::Cinder::VolumeAttachment
    properties: { instance_uuid: { get_resource: data }, volume_id: { get_resource: data_volume } }

outputs:
  addresses:
    value:
      web: { get_attr: [web, first_address] }
      app: { get_attr: [app, first_address] }
      data: { get_attr: [data, first_address] }
