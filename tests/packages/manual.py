"""Checks the manual as a site, and the workflow: `python -m packages.manual`. Needs no Docker."""

import re
import sys
import tempfile
from pathlib import Path

from harness.checks import claim, equal, holds, run

from .tools import MDBOOK, ROOT, call, from_conda

# The pages with commands both for a development cluster and for an installation.
RUNBOOKS = ("backups", "compromised-key", "drills", "failover", "lost-disk", "members", "outages")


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
        sources = {path.relative_to(ROOT / "docs") for path in (ROOT / "docs").rglob("*.md")} - {Path("SUMMARY.md")}
        pages = [site / str(source.with_suffix(".html")).replace("README", "index") for source in sorted(sources)]
        equal([page.name for page in pages if not page.exists()], [], "the pages that SUMMARY.md lacks")
        for page in pages + [
            site / f"{name}.html" for name in ("changelog", "examples", "architecture", "contributing")
        ]:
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
