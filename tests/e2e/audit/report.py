"""Formats a journal for a reader."""

from collections.abc import Iterable, Iterator

from journal import Approved, Call, Entry, Note, NotFound, Permit, Reading, Resolved, Submitted, Tampered


def lines(journal: list[Entry], offender: int | None = None) -> Iterator[str]:
    for position, entry in enumerate(journal):
        if not isinstance(entry, Reading | NotFound):
            yield f"{'>>' if position == offender else '  '} {_describe(entry)}"


def _describe(entry: Entry) -> str:
    match entry:
        case Note(text):
            return text
        case Call(verb, target, effect, answered):
            outcome = "" if effect and answered else " (no response)" if effect else " (refused)"
            settings = f"{target.settings.place}/{target.settings.name}={target.settings.value}"
            return f"    cloud: {verb} {target.owner} {target.id} {settings} {list(target.refs)}{outcome}"
        case Tampered(object_id, after):
            return f"    outside Anneal: {object_id} {f'gets {after.settings}' if after else 'is deleted'}"
        case Submitted():
            return f"permits: {_permits(entry.permits)}; protected: {sorted(entry.protected)}"
        case Approved(permits):
            return f"approved: {_permits(permits)}"
        case Resolved(owner, permits):
            return f"resolved {owner}: {_permits(permits)}"
    return repr(entry)


def _permits(permits: Iterable[Permit]) -> str:
    return ", ".join(f"{permit.verb} {permit.owner} {permit.object_id or ''}".strip() for permit in permits) or "none"
