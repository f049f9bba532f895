"""`python -m anneal worker MODULE…`: run the steps defined in the given modules until the process is stopped."""

import argparse
import importlib
import logging
import signal
import sys
from pathlib import Path

from . import connect, worker


def main() -> None:
    """Run a worker."""
    parser = argparse.ArgumentParser(prog="python -m anneal")
    commands = parser.add_subparsers(dest="command", required=True)
    worker_parser = commands.add_parser("worker", help="run the steps defined in Python modules")
    worker_parser.add_argument("modules", nargs="+", help="modules that define steps, such as billing.steps")
    worker_parser.add_argument("--endpoints", help="comma-separated member addresses, each HOST:PORT [ANNEAL_ENDPOINTS]")
    worker_parser.add_argument("--capacity", type=int, default=16, help="maximum number of concurrent steps")
    worker_parser.add_argument(
        "--label", action="append", default=[], metavar="KEY=VALUE", help="worker label, matched by `placement` in templates"
    )
    args = parser.parse_args()
    logging.basicConfig(level=logging.INFO, format="%(asctime)s %(name)s %(message)s")
    sys.path.insert(0, str(Path.cwd()))
    for module in args.modules:
        importlib.import_module(module)
    labels = dict(label.split("=", 1) for label in args.label)
    step_worker = worker(cluster=connect(args.endpoints), capacity=args.capacity, labels=labels)
    # Handle SIGTERM like Ctrl-C: running steps finish before the process exits.
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    with step_worker:
        logging.getLogger("anneal").info("worker is ready")
        step_worker.serve_forever()


if __name__ == "__main__":
    main()
