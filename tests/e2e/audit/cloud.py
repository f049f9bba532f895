"""A fake cloud that records every changing call in the journal, and injects faults.

`Anneal::Http` and the test provider in `tests/fakes/provider` use the same API. Names that start with `unique-`
cannot be used twice in a place. All other creates succeed, so a repeated create leaves a duplicate.
"""

import threading
import time
from dataclasses import dataclass, field, replace
from enum import StrEnum
from typing import Any

from journal import Call, CloudObject, Entry, NotFound, Settings, Tampered, Verb

# How long searches miss the object of a `LATE` create. Must be shorter than the timeout of a request.
LATE_SECONDS = 2.0

Response = tuple[int, Any]


class Symptom(StrEnum):
    REFUSED = "refused"  # Every such call gets 422 and has no effect.
    BUSY = "busy"  # The first call gets 429 and has no effect.
    LOST = "lost"  # The first call takes effect, but gets a timeout status.
    DROPPED = "dropped"  # The first call gets 503 and has no effect. Until a retry, reads omit `value`.
    LATE = "late"  # Like `LOST`, and searches miss the object for a while.
    STALLED = "stalled"  # The first call takes effect, and gets no response until the fault ends.
    HIDDEN = "hidden"  # From the first call on, the object falsely seems to be missing.
    VANISHED = "vanished"  # The object is deleted just before the first call.


REFUSALS = {Symptom.REFUSED: 422, Symptom.BUSY: 429, Symptom.DROPPED: 503}


@dataclass
class Fault:
    symptom: Symptom
    verb: Verb
    owner: str
    timeout_status: int = field(default=504, repr=False)
    struck: bool = field(default=False, repr=False)


class Cloud:
    def __init__(self) -> None:
        self.journal: list[Entry] = []
        self._changed = threading.Condition()
        self._objects: dict[str, CloudObject] = {}
        self._created = 0
        self._tags: dict[str, str] = {}
        self._responses: dict[str, Response] = {}
        self._searchable_at: dict[str, float] = {}
        self._hidden: set[str] = set()
        self._write_only: set[str] = set()
        self._fault: Fault | None = None
        self._stalled_key = ""  # Retries of a stalled call stall too.

    def objects(self) -> list[CloudObject]:
        """Returns the existing objects, oldest first."""
        with self._changed:
            return list(self._objects.values())

    def inject(self, fault: Fault | None) -> None:
        """Ends the current fault, and starts `fault`."""
        with self._changed:
            self._fault = fault
            self._hidden.clear()
            self._write_only.clear()
            self._stalled_key = ""
            self._changed.notify_all()

    def tamper(self, object_id: str, settings: Settings | None) -> None:
        """Changes an object outside Anneal, or deletes the object if `settings` is `None`."""
        with self._changed:
            if settings is None:
                self._objects.pop(object_id, None)
            else:
                self._objects[object_id] = replace(self._objects[object_id], settings=settings)
            self.journal.append(Tampered(object_id, self._objects.get(object_id)))

    def read(self, object_id: str) -> Response:
        with self._changed:
            if object_id in self._objects and object_id not in self._hidden:
                found = _to_json(self._objects[object_id])
                if object_id in self._write_only:
                    del found["value"]
                return 200, found
            self.journal.append(NotFound(object_id))
            return 404, None

    def search(self, tag: str | None, owner: str | None) -> Response:
        with self._changed:
            found = [
                _to_json(candidate)
                for candidate in self._objects.values()
                if tag in (None, self._tags[candidate.id])
                and owner in (None, candidate.owner)
                and candidate.id not in self._hidden
                and self._searchable_at.get(candidate.id, 0) <= time.monotonic()
            ]
            return 200, {"items": found}

    def change(self, verb: Verb, object_id: str, body: Any, key: str | None, tag: str) -> Response:
        """Handles a changing request. A repeated idempotency `key` returns the first response."""
        with self._changed:
            if key == self._stalled_key:
                self._changed.wait_for(lambda: not self._stalled_key)
            if key in self._responses:
                return self._responses[key]
            unknown = CloudObject(object_id, "", Settings(""))
            target = self._objects.get(object_id, unknown) if verb is Verb.DELETE else _from_json(object_id, body)
            fault = self._take_fault(verb, target)
            symptom = fault.symptom if fault else None
            if status := self._refusal(verb, target, symptom):
                self.journal.append(Call(verb, target, effect=False))
                return status, {"error": status}
            target = self._store(verb, target, tag)
            self.journal.append(Call(verb, target, answered=fault is None))
            response: Response = (200, _to_json(target))
            if key and verb is Verb.CREATE:
                self._responses[key] = response
            if symptom is Symptom.LATE:
                self._searchable_at[target.id] = time.monotonic() + LATE_SECONDS
            if symptom is Symptom.STALLED:
                self._stalled_key = key or ""
                self._changed.wait_for(lambda: self._fault is not fault)
                return response
            return (fault.timeout_status, {"error": "timeout"}) if fault else response

    def _take_fault(self, verb: Verb, target: CloudObject) -> Fault | None:
        fault = self._fault
        if fault is None or (fault.verb, fault.owner) != (verb, target.owner):
            return None
        if fault.struck and fault.symptom is not Symptom.REFUSED:
            return None
        fault.struck = True
        if fault.symptom is Symptom.HIDDEN:
            self._hidden.add(target.id)
        if fault.symptom is Symptom.DROPPED:
            self._write_only.add(target.id)
        if fault.symptom is Symptom.VANISHED:
            self.tamper(target.id, None)
        return fault

    def _refusal(self, verb: Verb, target: CloudObject, symptom: Symptom | None) -> int | None:
        if symptom is not None and symptom in REFUSALS:
            return REFUSALS[symptom]
        if verb is not Verb.CREATE:
            return None if target.id in self._objects and target.id not in self._hidden else 404
        name, place = target.settings.name, target.settings.place
        is_taken = any((other.settings.name, other.settings.place) == (name, place) for other in self._objects.values())
        return 409 if is_taken and name.startswith("unique-") else None

    def _store(self, verb: Verb, target: CloudObject, tag: str) -> CloudObject:
        self._write_only.discard(target.id)
        if verb is Verb.CREATE:
            self._created += 1
            target = replace(target, id=f"object-{self._created}")
            self._tags[target.id] = tag
        if verb is Verb.DELETE:
            del self._objects[target.id]
        else:
            self._objects[target.id] = target
        return target


def _from_json(object_id: str, body: Any) -> CloudObject:
    settings = Settings(body["name"], body["place"], int(body["value"]))
    return CloudObject(object_id, body["stack"], settings, tuple(body["refs"]))


def _to_json(source: CloudObject) -> dict[str, Any]:
    return {"id": source.id, "stack": source.owner, "refs": list(source.refs), **vars(source.settings)}
