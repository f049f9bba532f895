"""Programs that fork while they use Anneal."""

import textwrap
from collections.abc import Iterator

import pytest
from support import Sandbox, wait_until

from anneal._embedded import private_member

PRELUDE = """
import faulthandler, grpc, multiprocessing, os, sys, threading, time
import anneal

@anneal.step
def record(name):
    with open("journal", "a") as journal:
        journal.write(name + "\\n")
    return name

def run(name):
    with anneal.flow(name) as flow:
        result = record(name)
    try:
        assert flow.wait(60)[result] == name
    except TimeoutError:
        faulthandler.dump_traceback()
        print(*flow._stack.recent_events(), file=sys.stderr, flush=True)
        os._exit(1)
    return flow

def fork(function, *arguments):
    if pid := os.fork():
        return pid
    function(*arguments)
    sys.exit(0)

def join(*pids):
    statuses = [os.waitpid(pid, 0)[1] for pid in pids]
    assert not any(statuses), statuses
"""


@pytest.fixture(params=["local", "cluster"])
def anywhere(request: pytest.FixtureRequest, sandbox: Sandbox) -> Iterator[Sandbox]:
    """Cover both local state and a configured cluster."""
    if request.param == "local":
        yield sandbox
        return
    with private_member(sandbox.path / "cluster") as address:
        sandbox.env["ANNEAL_ENDPOINTS"] = address
        yield sandbox


def run(sandbox: Sandbox, body: str, **environment: str) -> str:
    program = sandbox.run(sandbox.write("program.py", PRELUDE + textwrap.dedent(body)), **environment)
    assert "Traceback" not in program.stderr
    return program.stdout


def test_children_and_grandchildren_work_while_the_parent_is_busy(anywhere: Sandbox) -> None:
    body = """
        first = run("first")
        def load(number, is_busy):
            for index in range(3):
                run(f"parent-{number}-{index}")
                is_busy.set()
        def child(name):
            assert list(first.results().values()) == ["first"]
            run(name)
            join(fork(run, "grand" + name))
        for number in range(2):
            is_busy = threading.Event()
            thread = threading.Thread(target=load, args=(number, is_busy), daemon=True)
            thread.start()
            is_busy.wait()
            join(fork(child, f"child-{number}"), fork(int))
            thread.join()
        """
    run(anywhere, body)
    parents = [f"parent-{number}-{index}" for number in range(2) for index in range(3)]
    children = [f"{kind}-{number}" for kind in ("child", "grandchild") for number in range(2)]
    assert sorted(anywhere.lines("journal")) == sorted(["first", *parents, *children])


def test_step_uses_a_process_pool(anywhere: Sandbox) -> None:
    body = """
        @anneal.step
        def total(count):
            with multiprocessing.get_context("fork").Pool(2) as pool:
                return sum(pool.map(abs, range(count)))
        @anneal.step
        def nested(name):
            child = multiprocessing.get_context("fork").Process(target=run, args=(name,))
            child.start()
            child.join()
            return child.exitcode
        with anneal.flow("pool") as flow:
            first = total(5)
            second = total(first)
        print(flow.wait(80)[second])
        with anneal.flow("outer") as flow:
            status = nested("inner")
        print(flow.wait(80)[status])
        """
    assert run(anywhere, body).split() == ["45", "0"]
    assert anywhere.lines("journal") == ["inner"]


def test_fork_support_of_grpcio_does_not_block_a_fork(anywhere: Sandbox) -> None:
    run(anywhere, 'run("parent"); join(fork(run, "child"))', GRPC_ENABLE_FORK_SUPPORT="1")
    assert anywhere.lines("journal") == ["parent", "child"]


def test_child_has_no_thread_and_no_socket_of_grpcio(sandbox: Sandbox) -> None:
    body = """
        import pathlib
        def describe():
            sockets = [path for path in pathlib.Path("/proc/self/fd").iterdir() if int(path.name) > 2 and path.is_socket()]
            print(len(os.listdir("/proc/self/task")), len(sockets), os.environ.get("GRPC_ENABLE_FORK_SUPPORT"))
        run("parent")
        join(fork(describe))
        """
    assert run(sandbox, body) == "1 0 None\n"


def test_child_does_not_wait_for_the_open_flow_of_its_parent(sandbox: Sandbox) -> None:
    body = """
        started, released = threading.Event(), threading.Event()
        @anneal.step
        def gate():
            started.set()
            released.wait()
            return record.function("gate")
        with anneal.flow("open") as flow:
            gate()
        started.wait()
        join(fork(int))
        released.set()
        flow.wait(80)
        """
    run(sandbox, body)
    assert sandbox.lines("journal") == ["gate"]


def test_child_keeps_the_member_after_its_parent_has_exited(sandbox: Sandbox) -> None:
    body = """
        def daemon(parent):
            while os.getppid() == parent:
                time.sleep(0.02)
            run("daemon")
        run("parent")
        fork(daemon, os.getpid())
        os._exit(0)
        """
    run(sandbox, body)
    wait_until(lambda: sandbox.lines("journal") == ["parent", "daemon"], "the child's flow")


def test_child_of_a_step_exits_with_its_own_status(sandbox: Sandbox) -> None:
    body = """
        @anneal.step
        def status_of_child():
            return os.waitstatus_to_exitcode(os.waitpid(fork(sys.exit, 3), 0)[1])
        with anneal.flow("raw") as flow:
            status = status_of_child()
        print(flow.wait(80)[status])
        """
    assert run(sandbox, body) == "3\n"
