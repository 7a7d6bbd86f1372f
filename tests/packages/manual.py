"""Checks the manual as a site, and the workflow: `python -m packages.manual`. Needs no Docker."""

import re
import sys
import tempfile
from pathlib import Path

from harness.checks import claim, equal, holds, run

from .tools import MDBOOK, ROOT, call, from_conda

# The pages with commands both for a development cluster and for an installation.
RUNBOOKS = ("backups", "drills", "failover", "lost-data", "majority", "members", "theft")


def expected_pages() -> list[str]:
    """Returns the site's files for the manual, the examples and the change log. docs/adr is not on the site."""
    docs = ROOT / "docs"
    sources = [path.relative_to(docs) for path in docs.rglob("*.md") if path.parent != docs / "adr"]
    sources.remove(Path("SUMMARY.md"))
    sources += [path.relative_to(ROOT) for path in ROOT.glob("examples/*.md") if path.name != "README.md"]
    sources += [Path("examples.md"), Path("changelog.md")]
    return sorted(str(source.with_suffix(".html")).replace("README", "index") for source in sources)


def is_broken(page: Path, link: str) -> bool:
    name, _, anchor = link.partition("#")
    target = page.parent / name if name else page
    return not target.is_file() or (bool(anchor) and f'id="{anchor}"' not in target.read_text())


@claim
def the_site_has_every_page_and_every_link_leads_somewhere() -> None:
    with tempfile.TemporaryDirectory() as directory:
        site = Path(directory)
        call(from_conda(MDBOOK) / "mdbook", "build", "--dest-dir", site, cwd=ROOT)
        holds(list(site.glob("searchindex*")), "the site has a search index")
        missing = [name for name in expected_pages() if not (site / name).exists()]
        equal(missing, [], "the pages that docs/SUMMARY.md or deploy/manual_links.py lacks")

        for page in (site / name for name in expected_pages()):
            content = page.read_text().partition("<main>")[2].partition("</main>")[0]
            links = re.findall(r'(?:href|src)="([^":]+)"', content)
            equal([link for link in links if is_broken(page, link)], [], f"the broken links of {page.name}")
            if page.stem in RUNBOOKS:
                blocks = re.findall(r'(.*)\n<pre><code class="language-(?:sh|bash|console)">(.*)', content)
                unlabelled = [first for before, first in blocks if not re.search("<strong>Pr(actice|oduction)", before)]
                equal(unlabelled, [], f"the commands of {page.name} without a label")


@claim
def the_workflow_is_valid() -> None:
    call(from_conda("actionlint=1.7.12") / "actionlint", *ROOT.glob(".github/workflows/*.yml"), cwd=ROOT)


@claim
def every_nightly_step_has_a_job() -> None:
    (steps,) = re.findall(r"readonly NIGHTLY=\((.*)\)", (ROOT / ".ci/run").read_text())
    (jobs,) = re.findall(r"step: \[(.*)\]", (ROOT / ".github/workflows/ci.yml").read_text())
    equal(set(steps.split()) - set(jobs.split(", ")), set())


if __name__ == "__main__":
    sys.exit(run("the manual"))
