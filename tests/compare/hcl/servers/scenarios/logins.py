"""Rotations of the passwords and tokens that applications and providers use."""

import hashlib
import time
from pathlib import Path

from member import STACK
from trial import Trial
from vault import Vault
from wrappers.lab import expect, wait_until

TEAMS = ["billing", "search", "shop"]
CHECK_SECONDS = 3
# A plugin that has only just started is not restarted after a refusal, and so would never log in again.
CHECKS_BEFORE_ROTATION = 4
# Without a backoff, the second check already reaches Vault's limit of five refusals.
WATCHED_CHECKS = 8

USERPASS = """
  auth_login_userpass {
    username = "deployer"
    password = var.vault_token
  }"""
LOGIN_FROM_VAULT = """
    data "vault_kv_secret_v2" "login" {
      mount = "secret"
      name  = "postgres"
    }
    variable "role" {}
    resource "postgresql_role" "app" { name = var.role }
"""


def add_admin_policy(server: Vault) -> None:
    rule = 'path "*" { capabilities = ["create", "read", "update", "delete", "list", "sudo"] }'
    server.request("PUT", "sys/policies/acl/admin", {"policy": rule})


def files_containing(directory: Path, text: str) -> list[str]:
    found = []
    for path in directory.rglob("*"):
        try:
            # Links lead to the providers' executables.
            if path.is_file() and not path.is_symlink() and text.encode() in path.read_bytes():
                found.append(str(path.relative_to(directory)))
        except FileNotFoundError:
            continue  # The member is running, and has removed the file.
    return found


def rotate_database_passwords(trial: Trial) -> None:
    """The provider's own password has changed since the last apply, and this apply changes a role's password."""
    server = trial.start_postgres()
    server.sql("create role deployer superuser login password 'dummy-first'")
    trial.variables.update(username="deployer", password="dummy-first", app_password="dummy-old")
    trial.add("database.tf")
    trial.apply()
    server.sql("alter role deployer password 'dummy-second'")
    trial.variables.update(password="dummy-second", app_password="dummy-new")
    trial.apply()
    logins = [server.permits("select 1", "shop", "shop_app", password) for password in ("dummy-old", "dummy-new")]
    expect(logins, [False, True], "logins with the old and the new password")


def rotate_vault_token(trial: Trial) -> None:
    """The deletion of a removed policy must also use the new token."""
    server = trial.start_vault()
    add_admin_policy(server)

    def issue_token() -> str:
        return str(server.request("POST", "auth/token/create", {"policies": ["admin"]})["auth"]["client_token"])

    first = issue_token()
    trial.variables["vault_token"] = first
    trial.add("policies.tf")
    trial.apply()
    server.request("POST", "auth/token/revoke", {"token": first})
    trial.variables.update(vault_token=issue_token(), teams=["billing", "mail", "shop"])
    trial.apply()
    expect(sorted(server.policies()), ["admin", "billing", "mail", "shop"], "the policies")


def password_from_data_source(trial: Trial) -> None:
    """OpenTofu stores the password in its state. Anneal must not store the password at all."""
    database = trial.start_postgres()
    store = trial.start_vault()
    database.sql("create role deployer superuser login")
    trial.variables.update(username="deployer", password="unused")
    trial.edit("postgresql.tf", "var.password", 'data.vault_kv_secret_v2.login.data["password"]')
    trial.write("main.tf", LOGIN_FROM_VAULT)
    for role in ("first_role", "second_role"):
        # Compression could hide a password that repeats other stored text.
        password = hashlib.sha256(role.encode()).hexdigest()[:32]
        database.sql(f"alter role deployer password '{password}'")
        store.request("POST", "secret/data/postgres", {"data": {"password": password}})
        trial.variables["role"] = role
        trial.apply()
        expect(sorted(database.state()["roles"]), ["deployer", role], "the roles")
        if trial.member:
            stored = trial.member.directory
            expect(bool(files_containing(stored / "data", role)), True, "whether a search finds stored values")
            found = files_containing(stored, password) + files_containing(trial.checkout, password)
            expect(found, [], "the files that contain the password")
    trial.destroy()
    expect(list(database.state()["roles"]), ["deployer"], "the roles")


def rotate_password_between_checks(trial: Trial) -> None:
    """Background checks still have the old password, and must not make Vault lock the account."""
    server = trial.start_vault()
    add_admin_policy(server)
    server.request("POST", "sys/auth/userpass", {"type": "userpass"})
    server.request("POST", "auth/userpass/users/deployer", {"password": "dummy-first", "token_policies": ["admin"]})
    trial.edit("vault.tf", "  token   = var.vault_token", USERPASS)
    trial.variables["vault_token"] = "dummy-first"
    trial.add("policies.tf")
    trial.apply(options=(f"--observe-interval={CHECK_SECONDS}s",))
    if trial.member:
        path = "sys/policies/acl/shop"
        expected = len(server.responses(path)) + CHECKS_BEFORE_ROTATION
        wait_until(lambda: len(server.responses(path)) >= expected, "background checks with the first password")

    server.request("POST", "auth/userpass/users/deployer/password", {"password": "dummy-second"})
    # A running plugin would otherwise keep its token, and not log in again.
    server.request("POST", "sys/leases/revoke-prefix/auth/userpass")
    if trial.member:
        wait_until(lambda: server.refused_logins("deployer"), "a background check to send the old password")
        # No event marks the absence of further logins, so the scenario watches for a fixed time.
        deadline = time.monotonic() + WATCHED_CHECKS * CHECK_SECONDS
        wait_until(lambda: server.locked_users() or time.monotonic() > deadline, "further checks")
        refusals = server.refused_logins("deployer")
        expect(server.locked_users(), 0, f"the locked accounts after {refusals} refused logins")

    trial.variables.update(vault_token="dummy-second", teams=[*TEAMS, "mail"])
    trial.apply()
    expect(sorted(server.policies()), sorted(["admin", "mail", *TEAMS]), "the policies")
    if trial.member:
        trial.run("stack", "check", STACK, "--detailed-exitcode")


SCENARIOS = [rotate_database_passwords, rotate_vault_token, password_from_data_source, rotate_password_between_checks]
