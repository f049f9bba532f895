heat_template_version: 2021-04-16

description: >
  A single file, which Anneal restores if you edit or delete it.
  To try it, run: anneal apply examples/hello.yaml

parameters:
  path: { type: string, default: /tmp/hello.txt }

resources:
  page:
    type: Anneal::File
    properties: { path: { get_param: path }, content: Hello }
