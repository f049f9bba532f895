providers:
  elsewhere:
    source: cloud
    config: { region: { get_param: region }, secret: { get_param: password } }
