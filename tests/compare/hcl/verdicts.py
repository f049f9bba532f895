"""Compares the results of the same work with OpenTofu and with Anneal."""

from collections.abc import Iterator


def differences(tofu: object, anneal: object, path: str = "") -> Iterator[str]:
    if isinstance(tofu, dict) and isinstance(anneal, dict):
        for key in sorted(tofu | anneal):
            yield from differences(tofu.get(key), anneal.get(key), f"{path} > {key}" if path else key)
    elif tofu != anneal:
        yield f"{path}\n  OpenTofu: {tofu!r:.300}\n  Anneal:   {anneal!r:.300}"


def judge(tofu: dict[str, object] | str, anneal: dict[str, object] | str) -> tuple[str, str]:
    """Returns the verdict and its reason. Work that stops with OpenTofu is a fault of the test."""
    if isinstance(tofu, str):
        return "BROKEN", f"with OpenTofu, {tofu}"
    reason = anneal if isinstance(anneal, str) else "\n".join(differences(tofu, anneal))
    return ("DIFFERS" if reason else "same"), reason
