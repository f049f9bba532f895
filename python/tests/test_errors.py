"""Exceptions and warnings that need no cluster."""

import pickle

import pytest
from support import Sandbox

import anneal


def test_exceptions_survive_pickling() -> None:
    for error in (anneal.StepFailed("load(a: b)", "ValueError: c"), anneal.Retry("busy", after=3), anneal.Fail("declined")):
        copy = pickle.loads(pickle.dumps(error))
        assert (type(copy), copy.args, vars(copy)) == (type(error), error.args, vars(error))


def test_step_that_hides_a_step_of_another_class_warns(sandbox: Sandbox) -> None:
    program = """
        import anneal
        for _ in range(2):
            class Billing:
                @anneal.step
                def process(order): ...
        class Shipping:
            @anneal.step
            def process(order): ...
        """
    (warning,) = sandbox.run(sandbox.write("app.py", program)).stderr.splitlines()
    assert "calls of Billing.process will run Shipping.process" in warning


class Billing:
    @anneal.step
    @staticmethod
    def process(cents: int) -> int:
        return cents


class Shipping:
    @anneal.step
    @staticmethod
    def process(parcels: int) -> int:
        return parcels


def test_call_of_a_hidden_step_is_rejected() -> None:
    with anneal.flow("order", start=False):
        Shipping.process(1)
        with pytest.raises(TypeError, match=r"Billing\.process would run Shipping\.process"):
            Billing.process(1)


def test_int_parameter_rejects_a_fraction_but_not_a_whole_float() -> None:
    with anneal.flow("order", start=False):
        Shipping.process(2.0)
        with pytest.raises(TypeError, match="found a fraction"):
            Shipping.process(2.5)


def test_misspelt_endpoints_cause_a_warning(sandbox: Sandbox) -> None:
    program = sandbox.run(sandbox.write("app.py", "import anneal; anneal.connect()"), ANNEAL_ENDPOINT="127.0.0.1:1")
    assert "did you mean ANNEAL_ENDPOINTS?" in program.stderr
