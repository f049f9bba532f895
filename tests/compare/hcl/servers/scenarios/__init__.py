"""The scenarios, by name. Each asserts its intended result, so that two equal failures do not pass."""

from collections.abc import Callable

from scenarios import background, charts, databases, logins, lost_creates, secrets
from trial import Trial

Scenario = Callable[[Trial], None]

# The API server runs from its first use until the end, so its scenarios come last.
SCENARIOS: dict[str, Scenario] = {
    f"{module.__name__.rpartition('.')[2]}.{scenario.__name__}": scenario
    for module in (databases, secrets, logins, charts, background, lost_creates)
    for scenario in module.SCENARIOS
}
