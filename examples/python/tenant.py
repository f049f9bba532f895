"""Provision a tenant: a directory, a database, a database user and a quota. Run again with another plan to update it.

python tenant.py acme --plan small
python tenant.py acme --plan large
python tenant.py acme --gone
"""

import argparse
import secrets
import shutil
import sqlite3
from pathlib import Path

import anneal

ROOT = Path("tenants")
GIB = {"small": 1, "large": 10}


def remove(path: str) -> None:
    shutil.rmtree(path, ignore_errors=True)


@anneal.step(undo=lambda directory: remove(directory["path"]))
def make_place(tenant: str) -> dict[str, str]:
    path = ROOT / tenant
    path.mkdir(parents=True, exist_ok=True)
    return {"path": str(path)}


def database_exists(database: dict[str, str]) -> bool:
    return Path(database["file"]).exists()


@anneal.step(read=database_exists, undo=lambda database: Path(database["file"]).unlink(missing_ok=True))
def make_database(path: str) -> dict[str, str]:
    file = Path(path) / "data.sqlite"
    with sqlite3.connect(file) as connection:
        connection.execute("create table if not exists users (name text primary key, secret text)")
    return {"file": str(file)}


def remove_user(file: str, name: str) -> None:
    if Path(file).exists():
        with sqlite3.connect(file) as connection:
            connection.execute("delete from users where name = ?", [name])


@anneal.step(undo=remove_user)
def make_user(file: str, name: str) -> dict[str, str]:
    with sqlite3.connect(file) as connection:
        connection.execute("insert or ignore into users values (?, ?)", [name, secrets.token_urlsafe()])
    return {"name": name}


def set_quota(path: str, gib: int) -> dict[str, int]:
    (Path(path) / "quota").write_text(f"{gib} GiB\n")
    return {"gib": gib}


@anneal.step(update=set_quota, undo=lambda path: (Path(path) / "quota").unlink(missing_ok=True))
def limit(path: str, gib: int) -> dict[str, int]:
    return set_quota(path, gib)


def main() -> None:
    parser = argparse.ArgumentParser()
    parser.add_argument("tenant")
    parser.add_argument("--plan", choices=GIB, default="small")
    parser.add_argument("--gone", action="store_true")
    args = parser.parse_args()
    flow = anneal.flow(f"tenant-{args.tenant}", start=False)
    if args.gone:
        flow.undo()
        return
    with flow:
        directory = make_place(args.tenant)
        database = make_database(directory["path"])
        make_user(database["file"], "admin")
        limit.named("quota")(directory["path"], GIB[args.plan])
    print(flow.preview() or "No changes.")
    print(flow.start().wait())


if __name__ == "__main__":
    main()
