"""A PostgreSQL server, whose state is read from its catalogs."""

import contextlib
import json
import os
import subprocess
from pathlib import Path
from typing import Any

from daemon import daemon
from support import CommandError, run
from wrappers.lab import free_address

ADMIN = "postgres"
ADMIN_PASSWORD = "dummy-admin-password"
# PostgreSQL refuses to run as root. In a user namespace, the server has another id, but can still read root's files.
UNPRIVILEGED = ["unshare", "--user", "--map-user=1", "--map-group=1"] if os.geteuid() == 0 else []


def grants(column: str) -> str:
    """Returns an SQL expression for the privileges in an ACL, whose own order depends on timing."""
    return f"array(select grantee::regrole || ' ' || privilege_type from aclexplode({column}) order by 1)"


# Each query returns a name and a description. Objects below this id are built in.
FIRST_OID = 16384
SERVER_QUERIES = {
    "roles": f"""
        select rolname, json_build_object(
            'login', rolcanlogin, 'superuser', rolsuper, 'connections', rolconnlimit,
            'member_of', array(select roleid::regrole::text from pg_auth_members where member = r.oid order by 1))
        from pg_roles r where oid >= {FIRST_OID}""",
    "databases": f"""
        select datname, json_build_object(
            'owner', datdba::regrole, 'connections', datconnlimit, 'grants', {grants("datacl")})
        from pg_database where oid >= {FIRST_OID}""",
}
DATABASE_QUERIES = {
    "schemas": f"""
        select nspname, json_build_object('owner', nspowner::regrole, 'grants', {grants("nspacl")})
        from pg_namespace where oid >= {FIRST_OID}""",
    "extensions": f"select extname, extnamespace::regnamespace from pg_extension where oid >= {FIRST_OID}",
    "tables": f"""
        select oid::regclass, json_build_object('owner', relowner::regrole, 'grants', {grants("relacl")})
        from pg_class where relkind = 'r' and oid >= {FIRST_OID}""",
    "default_grants": f"""
        select concat_ws(' ', defaclrole::regrole, defaclnamespace::regnamespace, defaclobjtype), {grants("defaclacl")}
        from pg_default_acl""",
}


def initialize(data: Path) -> None:
    """Creates a data directory, which each server copies."""
    flags = [f"--username={ADMIN}", "--auth=scram-sha-256", "--locale=C", "--encoding=UTF8", "--no-sync"]
    password = data.with_suffix(".password")
    password.write_text(ADMIN_PASSWORD)
    run(*UNPRIVILEGED, "initdb", *flags, f"--pwfile={password}", data)


class Postgres:
    def __init__(self, data: Path, cleanup: contextlib.ExitStack) -> None:
        self.port = int(free_address().split(":")[1])
        settings = ["--listen_addresses=127.0.0.1", f"--port={self.port}", "--unix_socket_directories=", "--fsync=off"]
        cleanup.enter_context(daemon([*UNPRIVILEGED, "postgres", "-D", data, *settings], data, self.is_ready))

    def is_ready(self) -> bool:
        return subprocess.run(["pg_isready", "--quiet", "--host=127.0.0.1", f"--port={self.port}"]).returncode == 0

    def sql(self, statement: str, database: str = "postgres", user: str = ADMIN, password: str = ADMIN_PASSWORD) -> str:
        url = f"postgresql://{user}:{password}@127.0.0.1:{self.port}/{database}?sslmode=disable"
        return run("psql", "--no-psqlrc", "--tuples-only", "--no-align", f"--command={statement}", url).strip()

    def permits(self, statement: str, database: str, user: str, password: str) -> bool:
        """Returns whether the user can log in and run the statement."""
        try:
            self.sql(statement, database, user, password)
        except CommandError:
            return False
        return True

    def describe(self, queries: dict[str, str], database: str) -> dict[str, Any]:
        parts = [
            f"'{kind}', (select coalesce(json_object_agg(k, v), '{{}}') from ({query}) as found(k, v))"
            for kind, query in queries.items()
        ]
        return dict(json.loads(self.sql(f"select json_build_object({', '.join(parts)})", database)))

    def state(self) -> dict[str, Any]:
        state = self.describe(SERVER_QUERIES, "postgres")
        for name, database in state["databases"].items():
            database.update(self.describe(DATABASE_QUERIES, name))
        return state
