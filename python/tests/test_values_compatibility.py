"""Stored values remain valid when the package or the program changes."""

import json
from datetime import date
from typing import Any

from support import Sandbox

import anneal
from anneal._calls import Call
from anneal._values import encode
from anneal._wire import work
from anneal._workers._values_results import encode_result, stored_result


@anneal.step(name="compatibility::Step", secret="hidden")
def example(value: Any, hidden: Any = None) -> Any:
    return value, hidden


def attributes(result: Any, stored: Any = None, resource: str = "example()") -> Any:
    known = work.Known(attributes_json=json.dumps({"result": stored}))
    return json.loads(encode_result(example, work.Call(resource=resource, known=known), result).attributes_json)


def test_stored_format_is_stable() -> None:
    assert encode({"z": (2**64,), 1: date(2030, 1, 2), "json": {"a": [1.0], "b": None}}) == {
        "z": [{"$anneal": "int", "value": "18446744073709551616"}, {"$anneal": "tuple"}],
        "1": {"$anneal": "date", "value": "2030-01-02"},
        "json": {"a": [1.0], "b": None},
        "$anneal": ["z", 1, "json"],
    }


def test_released_arguments_keep_their_form() -> None:
    call = Call(example, "a", {"value": {"z": (1, 2), "a": 3}, "hidden": ("x", "y")})
    call.previous = {"value": {"a": 3, "z": [1, 2]}, "hidden": {"get_param": "secret_0b2799f31f0e"}}
    assert call.properties() == call.previous
    assert list(call.secrets()) == [("secret_0b2799f31f0e", "json", '["x", "y"]')]


def test_read_keeps_the_unchanged_parts_of_a_released_result() -> None:
    result = {"row": {"z": (1,), 2: 2**70 + 1}, "status": "up"}
    released = {"row": {"2": float(2**70), "z": [1]}, "status": "up"}
    assert attributes(result, released)["result"] == released
    assert attributes(result | {"status": "down"}, released)["result"] == released | {"status": "down"}


def test_templates_receive_plain_json() -> None:
    result = {"z": (1,), "day": date(2030, 1, 2)}
    found = attributes(result, resource="invoice")
    assert (found["result"], found["day"]) == ({"z": [1], "day": "2030-01-02"}, "2030-01-02")
    assert stored_result(work.Call(known=work.Known(attributes_json=json.dumps(found)))).data == encode(result)


def test_adopting_or_renaming_a_dataclass_repeats_no_step(sandbox: Sandbox) -> None:
    program = """
        import dataclasses, sys, anneal
        Spec = dict if sys.argv[1] == "dict" else dataclasses.make_dataclass(sys.argv[1], [("size", int), ("name", str)])
        @anneal.step(undo=lambda: print("undo"))
        def create(spec: Spec) -> Spec:
            print("create")
            return spec
        with anneal.flow("specs") as flow:
            results = [create(Spec(size=1, name=name)) for name in sys.argv[2]]
        print(flow.wait()[results[-1]])
        assert "pydantic" not in sys.modules
        """
    sandbox.write("app.py", program)
    assert sandbox.run("app.py", "dict", "a").stdout == "create\n{'size': 1, 'name': 'a'}\n"
    assert sandbox.run("app.py", "Old", "ab").stdout == "create\nOld(size=1, name='b')\n"
    assert sandbox.run("app.py", "New", "ab").stdout == "New(size=1, name='b')\n"


def test_flow_in_the_released_format_repeats_no_step(sandbox: Sandbox) -> None:
    program = """
        import json, sys, anneal
        if sys.argv[1] == "released":
            # Write as the released package did: no markers, plain indexes, and numbers that the member converts.
            from anneal import _calls
            from anneal._values import _format as _values_format
            from anneal._workers import _values_results
            from anneal._values import _template as _values_template
            _calls._encode_argument = lambda call, name, value: _values_format.plain(_calls._ArgumentEncoder(is_secret=True).encode(value))
            _values_results.encode = lambda value: json.loads(json.dumps(value))
            _values_template._reference = lambda name, path: {"get_attr": [name, "result", *path]}
        @anneal.step
        def give(name, version): return (version, "last")
        @anneal.step(secret="hidden")
        def take(value, hidden=None): print("take", value)
        @anneal.step
        def resize(name, size: int, share: float): print("resize")
        resize._has_type_name = sys.argv[1] == "released"
        # A flow with `work=False` passes no hints to the worker, like a flow in another process.
        if is_separate := sys.argv[1] == "separate":
            anneal.worker().ready()
        with anneal.flow("upgrade", work=not is_separate) as flow:
            take(give("pair", sys.argv[2])[-2])
            take({"z": (1,), "a": 2}, ("x", "y"))
            resize("disk", "2", "1")
            resize("disk", 3.0, "1.5")
        flow.wait()
        """
    sandbox.write("app.py", program)
    assert sandbox.run("app.py", "released", "one").stdout.count("\n") == 4
    assert sandbox.run("app.py", "current", "one").stdout == ""
    assert sandbox.run("app.py", "current", "two").stdout == "take two\n"
    assert sandbox.run("app.py", "separate", "three").stdout == "take three\n"
