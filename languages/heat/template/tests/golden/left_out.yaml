heat_template_version: 2018-08-31
conditions: {never: {equals: [a, b]}}
resources:
  gone: {type: "No::Such", condition: never, properties: {x: {get_file: page.html}}}
  waits: {type: "OS::Heat::None", depends_on: gone}
  fine: {type: "OS::Heat::None", properties: {x: {if: [never, {get_resource: gone}, 1]}}}
  wrong: {type: "OS::Heat::None", properties: {x: {get_resource: gone}}}
