set -eu
token=$(cat "$KUBE_TOKEN_FILE")
printf '{"apiVersion": "client.authentication.k8s.io/v1beta1", "kind": "ExecCredential", "status": {"token": "%s"}}' "$token"
