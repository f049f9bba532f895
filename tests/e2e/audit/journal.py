"""The journal of a history: the calls that the cloud received, in order with the user's actions."""

from dataclasses import dataclass, field
from enum import StrEnum


class Verb(StrEnum):
    CREATE = "create"
    UPDATE = "update"
    DELETE = "delete"


@dataclass(frozen=True)
class Settings:
    """The properties that the user declares for an object."""

    name: str
    place: str = "east"  # A change requires a replacement.
    value: int = 1  # A change is made in place.


@dataclass(frozen=True)
class CloudObject:
    id: str
    owner: str  # Identifies the resource or group member. Every request carries the owner as a tag.
    settings: Settings
    refs: tuple[str, ...] = ()  # The ids of other objects.


@dataclass(frozen=True)
class Declared:
    """A resource, or a member of a group, as the user wants it."""

    settings: Settings
    needs: tuple[str, ...] = ()  # The owners of the objects whose ids belong in `CloudObject.refs`.
    protected: bool = False
    immutable: bool = False  # Every change requires a replacement.


Desired = dict[str, Declared]  # Keyed by owner.


@dataclass(frozen=True)
class Permit:
    verb: Verb
    owner: str
    settings: Settings | None = None  # `None` allows any settings.
    object_id: str | None = None  # `None` if the plan names only the resource.


@dataclass(frozen=True)
class Call:
    """A request to change an object. `target` is the object as the request would leave it."""

    verb: Verb
    target: CloudObject
    effect: bool = True
    answered: bool = True  # False if the response did not reveal the effect.


@dataclass(frozen=True)
class NotFound:
    """The cloud answered a read of this object with 404."""

    id: str


@dataclass(frozen=True)
class Tampered:
    """An object was changed outside Anneal, or deleted if `after` is `None`."""

    id: str
    after: CloudObject | None = None


@dataclass(frozen=True)
class Submitted:
    """A command that created a revision started."""

    permits: tuple[Permit, ...] = ()
    protected: frozenset[str] = frozenset()
    may_roll_back: bool = False
    may_repair: bool = False
    may_clean_up: bool = False  # Whether a failed create may delete its own object.


@dataclass(frozen=True)
class Superseded:
    """No action of an earlier revision can still be running."""


@dataclass(frozen=True)
class RolledBack:
    """The user asked to undo the latest revision, without naming a target."""


@dataclass(frozen=True)
class Approved:
    """The user ran `stack approve`."""

    permits: tuple[Permit, ...]


@dataclass(frozen=True)
class Resolved:
    """The user told Anneal the outcome of a create of `owner`."""

    owner: str
    permits: tuple[Permit, ...] = ()


@dataclass(frozen=True)
class Crashed:
    """The command or the leader was killed, so the outcome of any call may be unknown."""


@dataclass(frozen=True)
class FaultsEnded:
    """The next request must converge without help."""


@dataclass(frozen=True)
class Blocked:
    """A request failed that needs to destroy or recreate the object of `owner`. The user lifts all protection."""

    owner: str


@dataclass(frozen=True)
class Reading:
    """A command that only reads started or ended, while no other work could be running."""

    active: bool


@dataclass(frozen=True)
class Succeeded:
    """Anneal reported that the stack matches `desired`."""

    desired: Desired = field(repr=False)


@dataclass(frozen=True)
class Replaced:
    """The replacements of these objects must be complete, because no fault concerns them any more."""

    objects: tuple[CloudObject, ...]


@dataclass(frozen=True)
class GaveUp:
    """The stack did not converge, although every fault had ended."""

    reason: str


@dataclass(frozen=True)
class Note:
    """Text for the reader of a report. The judge ignores notes."""

    text: str


Entry = (
    Call
    | NotFound
    | Tampered
    | Submitted
    | Superseded
    | RolledBack
    | Approved
    | Resolved
    | Crashed
    | FaultsEnded
    | Blocked
    | Reading
    | Succeeded
    | Replaced
    | GaveUp
    | Note
)
