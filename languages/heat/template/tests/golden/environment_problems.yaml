heat_template_version: 2018-08-31
parameters:
  p: {type: json}
resources: {}
