"""Declares an object for each Kubernetes row of the identity table."""

import json
from dataclasses import dataclass

from support import REPOSITORY

TABLE = REPOSITORY / "providers/terraform/plugins/src/identity_table.json"
SOURCE = "registry.terraform.io/hashicorp/kubernetes"

POD = 'container {\n name = "main"\n image = "example.invalid/main:1"\n}'
SELECTOR = 'selector { match_labels = { app = "main" } }'
TEMPLATE = f'template {{\n metadata {{ labels = {{ app = "main" }} }}\n spec {{\n{POD}\n}}\n}}'
JOB = f'template {{\n metadata {{}}\n spec {{\n restart_policy = "Never"\n{POD}\n}}\n}}'
WORKLOAD = f"wait_for_rollout = false\nspec {{\n{SELECTOR}\n{TEMPLATE}\n}}"
RULE = 'rule {\n api_groups = [""]\n resources = ["pods"]\n verbs = ["get"]\n}'
BINDING = """
    role_ref {
      api_group = "rbac.authorization.k8s.io"
      kind      = "ClusterRole"
      name      = "view"
    }
    subject {
      kind = "User"
      name = "nobody"
    }"""
# Without rules, the API server never calls the webhook.
WEBHOOK = """
    webhook {
      name                      = "hook.example.invalid"
      admission_review_versions = ["v1"]
      side_effects              = "None"
      client_config { url = "https://example.invalid" }
    }"""

# The arguments of each kind, apart from its metadata.
NAMESPACED = {
    "ConfigMap": "",
    "CronJob": f'spec {{\n schedule = "0 0 * * *"\n job_template {{\n metadata {{}}\n spec {{\n{JOB}\n}}\n}}\n}}',
    "DaemonSet": WORKLOAD,
    "Deployment": WORKLOAD,
    "HorizontalPodAutoscaler": 'spec {\n max_replicas = 2\n scale_target_ref {\n api_version = "apps/v1"\n'
    ' kind = "Deployment"\n name = "main"\n}\n}',
    "Ingress": 'spec {\n rule { host = "example.invalid" }\n}',
    "Job": f"wait_for_completion = false\nspec {{\n{JOB}\n}}",
    "NetworkPolicy": 'spec {\n pod_selector {}\n policy_types = ["Ingress"]\n}',
    "Pod": f'target_state = ["Pending"]\nspec {{\n automount_service_account_token = false\n{POD}\n}}',
    "Role": RULE,
    "RoleBinding": BINDING,
    "Secret": 'data = { password = "secret" }',
    "Service": "spec {\n port { port = 80 }\n}",
    "ServiceAccount": "",
    "StatefulSet": f'wait_for_rollout = false\nspec {{\n service_name = "main"\n{SELECTOR}\n{TEMPLATE}\n}}',
}
CLUSTER_SCOPED = {
    "ClusterRole": RULE,
    "ClusterRoleBinding": BINDING,
    "IngressClass": 'spec { controller = "example.invalid/controller" }',
    "MutatingWebhookConfiguration": WEBHOOK,
    "Namespace": "",
    "ValidatingWebhookConfiguration": WEBHOOK,
}
# A policy has no effect without a binding.
POLICY = """
    spec = {
      audit_annotations = [{ key = "checked", value_expression = "'yes'" }]
      failure_policy    = "Ignore"
      validations       = [{ expression = "true", message = "never" }]
      match_constraints = {
        resource_rules = [{ api_groups = [""], api_versions = ["v1"], operations = ["CREATE"], resources = ["pods"] }]
      }
    }"""


@dataclass
class Declared:
    type_name: str
    api_version: str
    kind: str
    # Unique in the cluster. Also the name of the resource.
    name: str
    arguments: str

    def text(self) -> str:
        return f'resource "{self.type_name}" "{self.name}" {{\n{self.arguments}\n}}\n'


def typed(type_name: str, api_version: str, kind: str, name: str, namespace: str | None) -> Declared:
    if kind == "ValidatingAdmissionPolicy":
        arguments = f'metadata = {{ name = "{name}" }}{POLICY}'
    elif kind in CLUSTER_SCOPED:
        arguments = f'metadata {{ name = "{name}" }}\n{CLUSTER_SCOPED[kind]}'
    else:
        arguments = f'metadata {{\n name = "{name}"\n namespace = {json.dumps(namespace)}\n}}\n{NAMESPACED[kind]}'
    return Declared(type_name, api_version, kind, name, arguments)


def manifest(api_version: str, kind: str, metadata: dict[str, str], **fields: object) -> Declared:
    value = json.dumps({"apiVersion": api_version, "kind": kind, "metadata": metadata, **fields})
    return Declared("kubernetes_manifest", api_version, kind, metadata["name"], f"manifest = {value}")


def every_row(namespace: str) -> list[Declared]:
    objects = [
        typed("kubernetes_config_map_v1", "v1", "ConfigMap", f"{namespace}-in-default", None),
        manifest("v1", "ConfigMap", {"name": f"{namespace}-manifest", "namespace": namespace}, data={"a": "b"}),
        manifest("scheduling.k8s.io/v1", "PriorityClass", {"name": f"{namespace}-priority"}, value=1),
    ]
    for type_name, row in json.loads(TABLE.read_text())[SOURCE]["types"].items():
        if type_name != "kubernetes_manifest":
            name = type_name.replace("kubernetes", namespace).replace("_", "-")
            objects.append(typed(type_name, row["identity"]["api_version"], row["identity"]["kind"], name, namespace))
    return objects
