"""What a worker stores beside a step's result for later calls on the same object. These attributes are durable."""

from __future__ import annotations

import enum
import hashlib
import inspect
import json
from pathlib import PurePath
from typing import TYPE_CHECKING, Any

from anneal._values._encode import encode

from ._failures import CREATE, UPDATE

if TYPE_CHECKING:
    from anneal._steps import Step

# The defaults with which the step ran. With a later default, `undo` could remove another object.
_DEFAULTS = "$anneal defaults"
# The idempotency key of an unconfirmed update, by the digest of its arguments. The cluster retries with a new key after a probe.
_UPDATE_KEY = "$anneal update"
_ORIGIN = "$anneal adopted"


class Origin(str, enum.Enum):
    """How a step came by its object."""

    CREATED = ""
    SHARED = "shared"
    """Another step of the flow created the object."""
    REUSED = "reused"
    """The object is, or may be, older than the step, which ran successfully."""
    ADOPTED = "adopted"
    """The object is, or may be, older than the step, and only `read` has reported it."""

    @property
    def is_older(self) -> bool:
        """Whether the flow is not known to have created the object."""
        return self in (Origin.REUSED, Origin.ADOPTED)


def arguments_of(step: Step[Any], call: Any, properties_json: str) -> dict[str, Any]:
    """Return the arguments in `properties_json`, and the defaults with which the call's object was created."""
    defaults = _stored(call, _DEFAULTS)
    usable = {name: value for name, value in defaults.items() if name in step.parameters and name not in step.secret}
    return {**usable, **json.loads(properties_json or "{}")}


def outdated_defaults(step: Step[Any], call: Any) -> list[str]:
    """Return the parameters for which a call receives a stored default that differs from the current default."""
    stored = arguments_of(step, call, "")
    return [name for name, value in current_defaults(step).items() if stored.get(name, value) != value] if stored else []


def update_key(call: Any) -> str:
    """Return the idempotency key of the first attempt at an update."""
    return str(_stored(call, _UPDATE_KEY).get(_digest(call), call.key))


def origin_in(attributes: dict[str, Any]) -> Origin:
    """Return the origin that an object's attributes record."""
    stored = json.loads(attributes.get(_ORIGIN, "{}")).get(_ORIGIN, "")
    return Origin.ADOPTED if stored is True else Origin(stored)


def origin_of(call: Any) -> Origin:
    """Return the origin of a call's object."""
    text = call.known.attributes_json
    return origin_in(json.loads(text) if _ORIGIN in text else {})


def set_origin(made: Any, origin: Origin) -> None:
    """Record the origin of a new object."""
    made.attributes_json = json.dumps(json.loads(made.attributes_json) | {_ORIGIN: json.dumps({_ORIGIN: origin})})


def store(step: Step[Any], call: Any, answer: Any) -> None:
    """Add the state, and the creation key that `read` and `undo` receive, to the object in an answer."""
    if answer.HasField("made"):
        made, key = answer.made, call.known.private or call.key.encode()
    elif answer.failure.HasField("left"):
        made, key = answer.failure.left, call.key.encode()
    else:
        return
    made.private = key
    defaults = current_defaults(step) if CREATE in (call.action, call.lost) else _stored(call, _DEFAULTS)
    if defaults and not made.differences:
        given = json.loads(call.properties_json or "{}")
        defaults = {name: value for name, value in defaults.items() if name not in given}
    state = {_DEFAULTS: defaults, _UPDATE_KEY: {_digest(call): update_key(call)} if call.lost == UPDATE and made.differences else {}}
    origin = origin_in(json.loads(made.attributes_json)) if _ORIGIN in made.attributes_json else origin_of(call)
    state[_ORIGIN] = {_ORIGIN: origin} if origin.value else {}
    if any(value or name in made.attributes_json for name, value in state.items()):
        attributes = {name: value for name, value in json.loads(made.attributes_json).items() if name not in state}
        # A default may be a token. As one string, the state does not mask other occurrences of a harmless default.
        added = {name: json.dumps(value) for name, value in state.items() if value}
        made.attributes_json = json.dumps(attributes | added)
        made.secret.extend(added.keys() - set(made.secret))


def current_defaults(step: Step[Any]) -> dict[str, Any]:
    """Return the defaults by which `undo` could select an object."""
    defaults = {name: parameter.default for name, parameter in step.parameters.items() if name not in step.secret}
    defaults = {name: value for name, value in defaults.items() if type(value) in (str, int) or isinstance(value, PurePath)}
    if not (defaults and step.undo):
        return {}
    # A callback's own default takes precedence over that of the step.
    callbacks = [inspect.signature(callback).parameters for callback in (step.undo, step.read, step.update) if callback]
    shared = [parameter for parameters in callbacks for parameter in parameters.values() if parameter.name in defaults]
    overridden = {parameter.name for parameter in shared if parameter.default not in (parameter.empty, defaults[parameter.name])}
    return {name: encode(value) for name, value in defaults.items() if name in callbacks[0] and name not in overridden}


def _stored(call: Any, name: str) -> dict[str, Any]:
    text = call.known.attributes_json
    return dict(json.loads(json.loads(text).get(name, "{}"))) if name in text else {}


def _digest(call: Any) -> str:
    return hashlib.sha256(call.properties_json.encode()).hexdigest()
