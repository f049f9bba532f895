"""Roles, databases, schemas and grants in PostgreSQL."""

from postgres import Postgres
from trial import Trial
from wrappers.lab import expect

APP_LOGIN = ("shop", "shop_app", "dummy-app-password")


def deploy(trial: Trial) -> Postgres:
    server = trial.start_postgres()
    trial.add("database.tf")
    trial.apply()
    expect_complete(server)
    return server


def expect_complete(server: Postgres) -> None:
    shop = server.state()["databases"]["shop"]
    expect(list(shop["schemas"]), ["sales"], "the schemas")
    expect(list(shop["extensions"]), ["citext"], "the extensions")
    expect("shop_app USAGE" in shop["schemas"]["sales"]["grants"], True, "whether the schema's grant exists")


def add_order(server: Postgres) -> None:
    """Adds a row that the configuration does not describe, and that a replacement would lose."""
    server.sql("set role shop_owner; create table sales.orders as select 42 as id", "shop")


def create_and_destroy(trial: Trial) -> None:
    """PostgreSQL refuses to drop a role that still owns a database, so the order of the deletions matters."""
    server = deploy(trial)
    trial.plan(has_changes=False)
    trial.destroy()
    expect(server.state(), {"roles": {}, "databases": {}}, "the server's objects")


def rename_role_and_schema(trial: Trial) -> None:
    server = deploy(trial)
    add_order(server)
    trial.edit("database.tf", '"shop_app"', '"store_app"')
    trial.edit("database.tf", 'name     = "sales"', 'name     = "trade"')
    trial.apply()
    state = server.state()
    expect(sorted(state["roles"]), ["shop_owner", "store_app"], "the roles")
    grants = state["databases"]["shop"]["schemas"]["trade"]["grants"]
    expect("store_app USAGE" in grants, True, "whether the schema's grant exists")
    expect(server.sql("select id from trade.orders", "shop"), "42", "the row")


def change_grants(trial: Trial) -> None:
    server = deploy(trial)
    add_order(server)

    def access() -> list[bool]:
        statements = ("select id from sales.orders", "insert into sales.orders values (43)")
        return [server.permits(statement, *APP_LOGIN) for statement in statements]

    trial.add("grants.tf")
    trial.variables["privileges"] = ["SELECT", "INSERT"]
    trial.apply()
    expect(access(), [True, True], "read and write access")
    trial.variables["privileges"] = ["SELECT"]
    trial.apply()
    expect(access(), [True, False], "read and write access")
    trial.write("grants.tf", 'variable "privileges" {}')
    trial.apply()
    expect(access(), [False, False], "read and write access")


def import_existing_objects(trial: Trial) -> None:
    server = trial.start_postgres()
    server.sql("create role shop_owner")
    server.sql("create database shop owner shop_owner")
    server.sql("create schema sales authorization shop_owner", "shop")
    add_order(server)
    trial.add("database.tf")
    ids = {"role.owner": "shop_owner", "database.shop": "shop", "schema.sales": "shop.sales"}
    blocks = [f'import {{\n  to = postgresql_{address}\n  id = "{id}"\n}}\n' for address, id in ids.items()]
    trial.write("imports.tf", "".join(blocks))
    trial.apply()
    expect_complete(server)
    expect(server.sql("select id from sales.orders", "shop"), "42", "the row")
    trial.plan(has_changes=False)


def move_database(trial: Trial) -> None:
    server = deploy(trial)
    add_order(server)
    trial.edit("database.tf", '"postgresql_database" "shop"', '"postgresql_database" "main"')
    trial.edit("database.tf", "postgresql_database.shop", "postgresql_database.main")
    trial.write("moved.tf", "moved {\n  from = postgresql_database.shop\n  to = postgresql_database.main\n}\n")
    trial.apply()
    expect(server.sql("select id from sales.orders", "shop"), "42", "the row")
    trial.plan(has_changes=False)


def replace_database(trial: Trial) -> None:
    """The schema, the extension and the grant vanish with the database. The next apply restores them."""
    server = deploy(trial)
    add_order(server)
    trial.apply("--replace=postgresql_database.shop")
    expect(server.state()["databases"]["shop"]["tables"], {}, "the tables of the new database")
    trial.apply()
    expect_complete(server)
    trial.destroy()
    expect(server.state(), {"roles": {}, "databases": {}}, "the server's objects")


def correct_failed_apply(trial: Trial) -> None:
    server = trial.start_postgres()
    trial.add("database.tf")
    trial.edit("database.tf", 'name     = "citext"', 'name     = "misspelled"')
    trial.apply(fails=True)
    expect(server.state()["databases"]["shop"]["extensions"], {}, "the extensions")
    trial.edit("database.tf", '"misspelled"', '"citext"')
    trial.apply()
    expect_complete(server)


def revert_manual_changes(trial: Trial) -> None:
    """Between drift checks, Anneal needs `--refresh` to see a manual change. OpenTofu always refreshes."""
    server = deploy(trial)
    server.sql("alter role shop_app superuser")
    server.sql("revoke usage on schema sales from shop_app; drop extension citext", "shop")
    trial.apply("--refresh=true")
    expect_complete(server)
    expect(server.state()["roles"]["shop_app"]["superuser"], False, "whether the role is a superuser")


SCENARIOS = [
    create_and_destroy,
    rename_role_and_schema,
    change_grants,
    import_existing_objects,
    move_database,
    replace_database,
    correct_failed_apply,
    revert_manual_changes,
]
