heat_template_version: 2021-04-16
providers:
  here: { source: cloud }
  there: { source: cloud }
resources:
  which: { type: Cloud::Server }
  this: { type: Cloud::Server, provider: here }
