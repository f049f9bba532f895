heat_template_version: 2013-05-23
resources: {}
