heat_template_version: 2021-04-16

description: >
  A small website: a directory, a secret, a configuration file containing the secret, pages, a web server with a health
  check, a request to the server's status API, and a slow command that runs whenever a page changes.
  To try it, run: anneal apply examples/web.yaml

parameters:
  root:
    type: string
    description: Directory under which all files are created.
    default: /tmp/anneal-demo
    constraints:
      - allowed_pattern: "/.+"
  port:
    type: number
    description: Port to listen on, on the loopback interface.
    default: 8088
    constraints:
      - range: { min: 1024, max: 65535 }

resources:
  home:
    type: Anneal::Directory
    properties: { path: { get_param: root }, mode: 0755 }

  site:
    type: Anneal::Directory
    properties: { path: { list_join: ["/", [{ get_attr: [home, path] }, site]] } }

  secret:
    type: OS::Heat::RandomString
    properties: { length: 24 }

  config:
    type: Anneal::File
    properties:
      path: { list_join: ["/", [{ get_attr: [home, path] }, server.conf]] }
      mode: 0600
      content:
        str_replace:
          template: "title = Made by Anneal\ntoken = TOKEN\n"
          params: { TOKEN: { get_attr: [secret, value] } }

  program:
    type: Anneal::File
    properties:
      path: { list_join: ["/", [{ get_attr: [home, path] }, webserver.pl]] }
      content: { get_file: webserver.pl }

  index:
    type: Anneal::File
    properties:
      path: { list_join: ["/", [{ get_attr: [site, path] }, index.html]] }
      content: { get_file: pages/index.html }

  about:
    type: Anneal::File
    properties:
      path: { list_join: ["/", [{ get_attr: [site, path] }, about.html]] }
      content: { get_file: pages/about.html }

  server:
    type: Anneal::Process
    properties:
      command:
        - perl
        - { get_attr: [program, path] }
        - --port
        - { get_param: port }
        - --root
        - { get_attr: [site, path] }
        - --config
        - { get_attr: [config, path] }
      environment:
        # Changing the script or its configuration restarts the server. Changing a page does not.
        PROGRAM_DIGEST: { get_attr: [program, digest] }
        CONFIG_DIGEST: { get_attr: [config, digest] }
      health:
        http: { str_replace: { template: "http://127.0.0.1:PORT/health", params: { PORT: { get_param: port } } } }
        timeout_seconds: 20
      stop_timeout_seconds: 3

  status:
    type: Anneal::Http
    depends_on: server
    properties:
      url: { str_replace: { template: "http://127.0.0.1:PORT/status", params: { PORT: { get_param: port } } } }
      headers:
        Authorization: { list_join: [" ", [Bearer, { get_attr: [secret, value] }]] }
      read: {}

  announcement:
    type: Anneal::Command
    properties:
      environment:
        FILE: { list_join: ["/", [{ get_attr: [home, path] }, announced]] }
        INDEX: { get_attr: [index, digest] }
        ABOUT: { get_attr: [about, digest] }
      create: |
        echo "$INDEX $ABOUT" > "$FILE"
        printf '{"file": "%s"}\n' "$FILE"
      # A new root changes FILE, so the update removes the file that the previous run reported.
      update: |
        sleep 3
        previous=$(printf %s "$ANNEAL_ATTRIBUTES" | sed -n 's/.*"file":"\([^"]*\)".*/\1/p')
        [ "$previous" = "$FILE" ] || rm -f "$previous"
        echo "$INDEX $ABOUT" > "$FILE"
        printf '{"file": "%s"}\n' "$FILE"
      read: test -f "$FILE"
      delete: rm -f "$FILE"

outputs:
  url:
    description: URL of the site.
    value: { str_replace: { template: "http://127.0.0.1:PORT/", params: { PORT: { get_param: port } } } }
  served_by:
    description: Process ID of the web server.
    value: { get_attr: [server, pid] }
