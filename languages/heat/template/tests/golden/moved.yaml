heat_template_version: 2021-04-16
moved:
  site: shop_site
  shop_site: web_site
  gone: long_gone
resources:
  web_site: {type: "OS::Heat::None"}
