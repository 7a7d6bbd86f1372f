"""A preprocessor for mdBook. It adapts the links that work in the repository, but would lead nowhere on the site."""

import json
import posixpath
import re
import sys
from functools import partial
from typing import Any

LINK = re.compile(r"\[([^\]]+)\]\(([^)#:\s]+)(#[^)]*)?\)")


def adapt(link: re.Match[str], page: str) -> str:
    """Returns a link for the site, or text with the file's path if the site does not have that file."""
    text, target, anchor = link[1], link[2], link[3] or ""
    path = posixpath.normpath(posixpath.join("docs", posixpath.dirname(page), target))
    if path.startswith("docs/"):
        # mdBook renames README.md, but not the links to it.
        return f"[{text}]({re.sub(r'README[.]md$', 'index.md', target)}{anchor})"
    return f"`{path}`" if path.endswith(text.strip("`")) else f"{text} (`{path}`)"


def adapt_all(items: list[Any]) -> None:
    """Adapts the chapters among mdBook's items, and those below them."""
    for chapter in (item["Chapter"] for item in items if isinstance(item, dict) and "Chapter" in item):
        chapter["content"] = LINK.sub(partial(adapt, page=chapter["path"] or ""), chapter["content"])
        adapt_all(chapter["sub_items"])


# With arguments, mdBook asks whether the preprocessor supports a renderer. Exit code 0 says yes.
if __name__ == "__main__" and len(sys.argv) == 1:
    _, book = json.load(sys.stdin)
    adapt_all(book["items"])
    json.dump(book, sys.stdout)
