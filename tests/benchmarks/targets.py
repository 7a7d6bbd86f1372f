"""Times depend on the machine, so a benchmark prints a missed target and does not fail for it."""


def beside_target(measured: float, target: float, unit: str, decimals: int = 1) -> str:
    """Formats a measurement, and adds its target if it exceeds that."""
    text = f"{measured:.{decimals}f} {unit}"
    return text if measured <= target else f"{text} (missed target: {target:g} {unit})"
