"""Mounts, secrets, policies and roles in Vault."""

from trial import Trial
from wrappers.lab import expect

FIRST = {"key": "dummy-first-key"}

OLD_TYPE = """
    resource "vault_generic_secret" "shop" {
      path      = "secret/shop"
      data_json = jsonencode({ key = "dummy-first-key" })
      # The provider of the new type would overlook the deletion of a single version.
      delete_all_versions = true
    }
    locals { secret_name = basename(vault_generic_secret.shop.path) }
"""
NEW_TYPE = """
    resource "vault_kv_secret_v2" "shop" {
      mount     = "secret"
      name      = "shop"
      data_json = jsonencode({ key = "dummy-first-key" })
    }
    locals { secret_name = vault_kv_secret_v2.shop.name }
"""
READER = r"""
    resource "vault_policy" "shop" {
      name   = "shop"
      policy = "path \"secret/data/${local.secret_name}\" { capabilities = [\"read\"] }"
    }
"""


def create_update_and_destroy(trial: Trial) -> None:
    server = trial.start_vault()
    empty = server.state()
    trial.add("secrets.tf")
    trial.apply()
    expect(server.secrets(), {"apps/shop": FIRST}, "the secrets")
    expect(server.roles(), {"shop": ["shop"]}, "the policies of the roles")
    trial.edit("secrets.tf", "dummy-first-key", "dummy-second-key")
    trial.apply()
    expect(server.secrets(), {"apps/shop": {"key": "dummy-second-key"}}, "the secrets")
    trial.destroy()
    expect(server.state(), empty, "the server's objects")


def rename_mount(trial: Trial) -> None:
    """The mount moves with its secrets, including a secret that the configuration does not describe."""
    server = trial.start_vault()
    trial.add("secrets.tf")
    trial.apply()
    server.request("POST", "apps/data/manual", {"data": FIRST})
    trial.edit("secrets.tf", 'path    = "apps"', 'path    = "services"')
    trial.apply()
    expect(server.secrets(), {"services/shop": FIRST, "services/manual": FIRST}, "the secrets")
    expect("services/data/shop" in server.policies()["shop"], True, "whether the policy names the new path")


def change_secret_type(trial: Trial) -> None:
    """Both types name the same secret, so deleting the old resource can delete the new resource's secret."""
    server = trial.start_vault()
    trial.write("secret.tf", OLD_TYPE)
    trial.write("reader.tf", READER)
    trial.apply()
    trial.write("secret.tf", NEW_TYPE)
    trial.apply_twice()
    expect(server.secrets(), {"secret/shop": FIRST}, "the secrets")


SCENARIOS = [create_update_and_destroy, rename_mount, change_secret_type]
