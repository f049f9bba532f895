# Smoke test that runs inside the container: creates and deletes a stack.
set -eu
[ "$(id -un)" = anneal ]
cat >greeting.yaml <<END
heat_template_version: 2021-04-16
resources:
  greeting: {type: 'Anneal::File', properties: {path: /var/lib/anneal/greeting, content: hello}}
END
anneal apply greeting.yaml --yes
[ "$(cat greeting)" = hello ]
anneal stack delete greeting --wait
