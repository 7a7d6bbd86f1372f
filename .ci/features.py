"""Checks that the tests use the binary's libraries unchanged, and that nothing for tests reaches the binary.

Cargo compiles a library again, and everything above it, when another command selects other features for it.
"""

import re
import subprocess
import sys
from fnmatch import fnmatch
from typing import NamedTuple

TEST_FEATURES = {"paused-clock", "slow", "test-util", "test-utils"}
TEST_CRATES = ("aws-sdk-*", "aws-smithy-*", "criterion", "fuser", "kms-*sim", "meridian-tests", "proptest")
# The arguments of `cargo test` that must share the libraries of `cargo build`.
TEST_BUILDS = (["--workspace"], ["--workspace", "--features", "slow"])

HEADING = re.compile(r"(?P<indent>[ |]*)\[(?P<kind>build|dev)-dependencies\]")
PACKAGE = re.compile(r"(?P<indent>[ |`-]*)(?P<name>\S+) v(?P<version>\S+) (?P<notes>.*)<(?P<features>.*)>( \(\*\))?")
INDENT_WIDTH = 4


class Library(NamedTuple):
    name: str
    version: str
    # Build scripts and macros have their own copy of a library, with its own features.
    is_for_host: bool

    def __str__(self) -> str:
        return f"{self.name} {self.version}{' (for build scripts and macros)' if self.is_for_host else ''}"


Build = dict[Library, set[str]]


def resolve(edges: str, *arguments: str) -> Build:
    """Returns the features of each library in a build."""
    # Without an explicit target, the tree merges the two copies of a library when their own features are equal.
    command = ["cargo", "tree", "--locked", "--quiet", "--target=host-tuple", f"--edges={edges}", *arguments]
    tree = subprocess.check_output([*command, "--charset=ascii", "--color=never", "--format={p} <{f}>"], text=True)

    build: Build = {}
    is_host_at_depth = {0: False}
    for line in filter(None, tree.splitlines()):
        if heading := HEADING.fullmatch(line):
            depth = len(heading["indent"]) // INDENT_WIDTH
            is_host_at_depth[depth + 1] = heading["kind"] == "build"
        elif package := PACKAGE.fullmatch(line):
            depth = len(package["indent"]) // INDENT_WIDTH
            is_for_host = is_host_at_depth[depth] or "(proc-macro)" in package["notes"]
            is_host_at_depth[depth + 1] = is_for_host
            library = Library(package["name"], package["version"], is_for_host)
            build[library] = set(package["features"].split(",")) - {""}
        else:
            raise ValueError(f"cannot read this line of cargo tree: {line}")
    return build


def shipped_test_code(binary: Build) -> list[str]:
    problems = []
    for library, features in binary.items():
        if any(fnmatch(library.name, pattern) for pattern in TEST_CRATES):
            problems.append(f"the binary depends on {library}, which is for tests only")
        for feature in sorted(features & TEST_FEATURES):
            problems.append(f"the binary has the feature {feature} of {library}, which is for tests only")
    return problems


def differences(binary: Build, arguments: list[str]) -> list[str]:
    tests = resolve("normal,build,dev", *arguments)
    return [
        f"`cargo test {' '.join(arguments)}` adds features to {library}: {', '.join(sorted(tests[library] - features))}"
        for library, features in binary.items()
        if tests[library] != features
    ]


def main() -> int:
    binary = resolve("normal,build")
    shipped = shipped_test_code(binary)
    different = [problem for arguments in TEST_BUILDS for problem in differences(binary, arguments)]

    for problem in shipped + different:
        print(f"FAILED  {problem}")
    if different:
        print("`cargo tree --workspace --all-features --edges features --invert NAME` shows what asks for a feature.")
        print("Remove it there. If it is harmless in production, add it to crates/meridian/Cargo.toml instead.")
    if shipped or different:
        return 1

    print(f"ok      the tests share all {len(binary)} crates of the binary, and it has nothing for tests")
    return 0


if __name__ == "__main__":
    sys.exit(main())
