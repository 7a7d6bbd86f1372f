"""Compares the XML answers of a Query API with AWS's model of it. botocore itself ignores what it does not expect."""

import re
from collections.abc import Iterator
from datetime import datetime
from typing import Any
from xml.etree import ElementTree

from botocore.model import ServiceModel, Shape

# Errors that every operation can have, with their statuses ("Common Errors" in the API references).
COMMON = {
    "AccessDenied": 403,
    "InvalidAction": 400,
    "InvalidClientTokenId": 403,
    "ServiceUnavailable": 503,
    "Throttling": 400,
    "ValidationError": 400,
}


class Answers:
    """Collects the answers of clients, and their differences from the model."""

    def __init__(self, model: ServiceModel) -> None:
        self.model = model
        self.namespace = "{" + model.metadata["xmlNamespace"] + "}"
        self.succeeded: set[str] = set()
        self.differences: list[str] = []
        self.count = 0

    def attach(self, client: Any) -> None:
        client.meta.events.register(f"response-received.{self.model.service_id.hyphenize()}", self._received)

    def _received(self, response_dict: dict[str, Any] | None, event_name: str, **_: object) -> None:
        if response_dict is not None:
            operation, status = event_name.rsplit(".", 1)[1], response_dict["status_code"]
            self.count += 1
            self.succeeded |= {operation} if status == 200 else set()
            self.differences += self.compare(operation, status, response_dict["body"])

    def compare(self, name: str, status: int, body: bytes) -> list[str]:
        """Returns the differences of one answer from the model."""
        operation, root = self.model.operation_model(name), ElementTree.fromstring(body)
        if status != 200:
            code = root.findtext(f"{self.namespace}Error/{self.namespace}Code")
            own = {
                it.error_code: it.metadata.get("error", {}).get("httpStatusCode", 400) for it in operation.error_shapes
            }
            return [] if (COMMON | own).get(code) == status else [f"{name}: no error {status} {code}"]
        result = root.find(f"{self.namespace}{name}Result")
        if root.tag != f"{self.namespace}{name}Response" or result is None:
            return [f"{name}: the elements are not named after the operation"]
        if operation.output_shape is None:
            return [f"{name}: has no result"] if len(result) else []
        return list(self._of(result, operation.output_shape, name))

    def _of(self, element: ElementTree.Element, shape: Shape, place: str) -> Iterator[str]:
        children = [(child.tag.removeprefix(self.namespace), child) for child in element]
        names = [name for name, _ in children]
        if shape.type_name == "structure":
            yield from (f"{place}.{name} is missing" for name in shape.required_members if name not in names)
            for name, child in children:
                if name in shape.members and names.count(name) == 1:
                    yield from self._of(child, shape.members[name], f"{place}.{name}")
                # Every list of the API ends in this way, and clients ignore it where the model has no pages.
                elif (name, child.text) != ("IsTruncated", "false"):
                    yield f"{place}.{name} is unknown or repeated"
        elif shape.type_name == "list":
            for name, child in children:
                yield from self._of(child, shape.member, place) if name == "member" else [f"{place} has {name}"]
        elif children or not _is_valid(element.text or "", shape):
            yield f"{place}: {element.text!r} is no {shape.name}"


def _is_valid(text: str, shape: Shape) -> bool:
    if shape.type_name == "boolean":
        return text in ("true", "false")
    if shape.type_name == "timestamp":
        return text.endswith("Z") and datetime.fromisoformat(text) is not None
    size = int(text) if shape.type_name == "integer" else len(text)
    if not shape.metadata.get("min", 0) <= size <= shape.metadata.get("max", size):
        return False
    # Python has no classes of Unicode properties.
    pattern = shape.metadata.get("pattern", "\\p")
    # AWS sends this value too, which its model lacks.
    if (shape.name, text) == ("PermissionsBoundaryAttachmentType", "Policy"):
        return True
    return text in shape.metadata.get("enum", [text]) and ("\\p" in pattern or re.fullmatch(pattern, text) is not None)
