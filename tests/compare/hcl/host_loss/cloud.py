"""A moto account that loses the caller's host at a chosen moment."""

import threading
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass

from services import READ_OPERATION, Handler, Moto, Response, Services, response

# Keeps several creates in flight at once, as the real API does.
LATENCY_SECONDS = 0.3


@dataclass(frozen=True)
class AtWrite:
    """The host is lost during a write, and never receives the response."""

    # The write's position among all writes, starting from 1.
    number: int
    # Whether the cloud performs the write.
    arrives: bool

    def __str__(self) -> str:
        return f"{'response' if self.arrives else 'request'}-{self.number}"


@dataclass(frozen=True)
class AfterDelay:
    """The host is lost some time after the first write."""

    seconds: float

    def __str__(self) -> str:
        return f"after-{self.seconds:.1f}s"


Moment = AtWrite | AfterDelay


class Cloud(Services):
    def __init__(self, moto: Moto) -> None:
        super().__init__(moto, None)
        self.RequestHandlerClass = LossHandler
        self.replays = False
        self.lock = threading.Lock()
        # The arrival times of the apply's writes.
        self.write_times: list[float] = []
        self.is_applying = False
        self.moment: Moment | None = None
        self.lose_host: Callable[[str], None] = lambda _: None

    @contextmanager
    def applying(self) -> Iterator[None]:
        """Counts the writes of the block, and answers as slowly as a real API."""
        self.is_applying = True
        self.moto.latency_seconds = LATENCY_SECONDS
        try:
            yield
        finally:
            self.is_applying = False
            self.moto.latency_seconds = 0

    def handle_error(self, *_: object) -> None:
        """Ignores the connections that the lost host breaks."""


class LossHandler(Handler):
    server: Cloud

    def forward(self, body: bytes) -> Response:
        cloud = self.server
        if not cloud.is_applying or READ_OPERATION.fullmatch(self.operation(body)):
            return super().forward(body)
        with cloud.lock:
            cloud.write_times.append(time.monotonic())
            count = len(cloud.write_times)
        host = self.headers["Authorization"].partition("Credential=")[2].partition("/")[0]
        match cloud.moment:
            case AtWrite(number, arrives) if count == number:
                if arrives:
                    super().forward(body)
                cloud.lose_host(host)
                return response(499)
            case AfterDelay(seconds) if count == 1:
                threading.Timer(seconds, cloud.lose_host, [host]).start()
        return super().forward(body)


@contextmanager
def start(moto_program: str) -> Iterator[Cloud]:
    moto = Moto(moto_program)
    with Cloud(moto) as cloud:
        threading.Thread(target=cloud.serve_forever, daemon=True).start()
        try:
            yield cloud
        finally:
            cloud.shutdown()
            moto.stop()
