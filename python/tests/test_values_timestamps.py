"""Timestamps that other languages write."""

from datetime import datetime

import pytest

from anneal._values._decode import decode


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("2025-07-01T10:00:00Z[Europe/Paris]", "2025-07-01T12:00:00+02:00"),
        ("2025-10-26T02:30:00+01:00[Europe/Paris]", "2025-10-26T02:30:00+01:00"),
        ("2025-07-01T10:00:00.123456789Z", "2025-07-01T10:00:00.123456+00:00"),
        ("2025-07-01T10:00:00.5Z", "2025-07-01T10:00:00.500000+00:00"),
    ],
)
def test_timestamp_keeps_its_instant(text: str, expected: str) -> None:
    assert decode(text, datetime).isoformat() == expected
