heat_template_version: 2021-04-16
description: A web server with a public address.

parameters:
  image: { type: string, default: tiny, constraints: [{ custom_constraint: glance.image }] }
  flavor: { type: string, default: m1.nano, constraints: [{ custom_constraint: nova.flavor }] }
  public_network: { type: string, default: public, constraints: [{ custom_constraint: neutron.network }] }
  greeting: { type: string, default: Hello }

resources:
  network:
    type: OS::Neutron::Net
  subnet:
    type: OS::Neutron::Subnet
    properties:
      network: { get_resource: network }
      cidr: 192.168.10.0/24
      dns_nameservers: [192.0.2.53]
  router:
    type: OS::Neutron::Router
    properties:
      external_gateway_info: { network: { get_param: public_network } }
  router_interface:
    type: OS::Neutron::RouterInterface
    properties:
      router: { get_resource: router }
      subnet: { get_resource: subnet }

  web_only:
    type: OS::Neutron::SecurityGroup
    properties:
      description: What the world may ask of the web server
      rules:
        - { protocol: tcp, port_range_min: 80, port_range_max: 80 }
        - { protocol: icmp }
  port:
    type: OS::Neutron::Port
    properties:
      network: { get_resource: network }
      security_groups: [{ get_resource: web_only }]

  key:
    type: OS::Nova::KeyPair
    properties:
      name: { list_join: ["-", [{ get_param: "OS::stack_name" }, key]] }
      save_private_key: true
  server:
    type: OS::Nova::Server
    properties:
      image: { get_param: image }
      flavor: { get_param: flavor }
      key_name: { get_resource: key }
      networks: [{ port: { get_resource: port } }]
      user_data_format: RAW
      user_data:
        str_replace:
          params: { GREETING: { get_param: greeting } }
          template: |
            #!/bin/sh
            mkdir -p /srv/www && echo "GREETING" > /srv/www/index.html
            cd /srv/www && exec python3 -m http.server 80
  address:
    type: OS::Neutron::FloatingIP
    depends_on: router_interface
    properties:
      floating_network: { get_param: public_network }
      port_id: { get_resource: port }

outputs:
  url:
    value: { list_join: ["", ["http://", { get_attr: [address, floating_ip_address] }, "/"]] }
  private_key:
    value: { get_attr: [key, private_key] }
