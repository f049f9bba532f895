"""Place an order across three services: stock, payment and delivery. If one fails, the others are rolled back.

python order.py 4711 --items 2
python order.py 4712 --items 2 --card stolen      # the reservation is released
"""

import argparse
import json
from pathlib import Path

import anneal


class Service:
    """A fake service with idempotency keys: repeating a key does not create a second entry."""

    def __init__(self, name: str) -> None:
        self.directory = Path("services") / name

    def create(self, key: str, record: dict[str, object]) -> dict[str, str]:
        self.directory.mkdir(parents=True, exist_ok=True)
        (self.directory / key).write_text(json.dumps(record))
        return {"id": key}

    def delete(self, entry: dict[str, str]) -> None:
        (self.directory / entry["id"]).unlink(missing_ok=True)


stock, payments, deliveries = Service("stock"), Service("payments"), Service("deliveries")


@anneal.step(undo=lambda reserved: stock.delete(reserved))
def reserve(ctx: anneal.Context, items: int) -> dict[str, str]:
    return stock.create(ctx.key, {"items": items})


@anneal.step(undo=lambda payment: payments.delete(payment), secret=("card",))
def pay(ctx: anneal.Context, card: str, items: int) -> dict[str, str]:
    if card == "stolen":
        raise anneal.Fail("the bank declined the card")
    return payments.create(ctx.key, {"amount": 10 * items})


@anneal.step(undo=lambda parcel: deliveries.delete(parcel))
def deliver(ctx: anneal.Context, reserved: dict[str, str], payment: dict[str, str]) -> dict[str, str]:
    return deliveries.create(ctx.key, {"goods": reserved["id"], "payment": payment["id"]})


def main() -> None:
    parser = argparse.ArgumentParser()
    parser.add_argument("order")
    parser.add_argument("--items", type=int, default=1)
    parser.add_argument("--card", default="good")
    args = parser.parse_args()
    with anneal.flow(f"order-{args.order}", on_failure="undo") as flow:
        reserved = reserve(args.items)
        payment = pay(args.card, args.items)
        deliver(reserved, payment)
    try:
        print(flow.wait())
    except anneal.StepFailed as error:
        raise SystemExit(f"the order failed: {error}") from None


if __name__ == "__main__":
    main()
