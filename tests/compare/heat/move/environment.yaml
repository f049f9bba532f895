resource_registry:
  Shop::Node: lib/node.yaml
  Shop::Secret: lib/secret.yaml
parameters:
  api_token: not-a-real-token
