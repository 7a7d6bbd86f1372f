"""A preprocessor for mdBook. It appends the examples and the change log, and adapts the links to the site."""

import json
import posixpath
import re
import sys
from functools import partial
from pathlib import Path
from typing import Any

LINK = re.compile(r"\[([^\]]+)\]\(([^)#:\s]+)(#[^)]*)?\)")
# Files outside `docs` that become pages, each with its title and its place on the site.
ADDED = {
    "examples/README.md": ("Examples", "examples.md"),
    "examples/compose.md": ("Three Regions with Compose", "examples/compose.md"),
    "examples/s3.md": ("Encrypted S3 buckets", "examples/s3.md"),
    "examples/tools.md": ("Vault, cosign, sops and Cloud Custodian", "examples/tools.md"),
    "examples/standby.md": ("A Region with a standby machine", "examples/standby.md"),
    "CHANGELOG.md": ("Change log", "changelog.md"),
}


def place_on_site(path: str) -> str | None:
    """Returns where the site has a file of the repository."""
    if path in ADDED:
        return ADDED[path][1]
    # The decisions are for contributors, so SUMMARY.md does not list them.
    if not path.startswith("docs/") or path.startswith("docs/adr"):
        return None
    # mdBook renames README.md, but not the links to it.
    return re.sub(r"README[.]md$", "index.md", path.removeprefix("docs/"))


def adapt(link: re.Match[str], source: str, page: str) -> str:
    """Returns a link for the site, or text with the file's path if the site does not have that file."""
    text, target, anchor = link[1], link[2], link[3] or ""
    path = posixpath.normpath(posixpath.join(posixpath.dirname(source), target))
    if place := place_on_site(path):
        return f"[{text}]({posixpath.relpath(place, posixpath.dirname(page) or '.')}{anchor})"
    return f"`{path}`" if path.endswith(text.strip("`")) else f"{text} (`{path}`)"


def adapt_all(items: list[Any]) -> None:
    """Adapts the chapters among mdBook's items, and those below them."""
    for chapter in (item["Chapter"] for item in items if isinstance(item, dict) and "Chapter" in item):
        page = chapter["path"] or ""
        chapter["content"] = LINK.sub(partial(adapt, source=f"docs/{page}", page=page), chapter["content"])
        adapt_all(chapter["sub_items"])


def added_chapter(root: Path, source: str) -> dict[str, Any]:
    """Returns a file of `ADDED` as an item of mdBook."""
    name, page = ADDED[source]
    content = LINK.sub(partial(adapt, source=source, page=page), (root / source).read_text())
    return {"Chapter": {"name": name, "content": content, "path": page, "sub_items": [], "parent_names": []}}


# With arguments, mdBook asks whether the preprocessor supports a renderer. Exit code 0 says yes.
if __name__ == "__main__" and len(sys.argv) == 1:
    context, book = json.load(sys.stdin)
    adapt_all(book["items"])
    book["items"].append({"PartTitle": "Examples and changes"})
    book["items"] += [added_chapter(Path(context["root"]), source) for source in ADDED]
    json.dump(book, sys.stdout)
