"""Checks that every test belongs to a stage, and that every name in gate.txt is a test.

usage: levels.py NEXTEST BINARIES_METADATA CARGO_METADATA
"""

import json
import sys
from collections.abc import Callable, Iterator
from functools import cache
from pathlib import Path

from inputs import output
from plan import Error, Plan, Stage, Test, load

# Returns the tests that match a filterset and are not ignored.
Lister = Callable[[str], set[Test]]


def tests_of(stages: list[Stage], listed: Lister) -> set[Test]:
    return listed(" | ".join(f"({stage.tests})" for stage in stages if stage.tests))


def problems(plan: Plan, listed: Lister, unbuilt: set[str]) -> Iterator[str]:
    """Reports each violation. `unbuilt` has the test targets that need more features than the stages enable."""
    gate = tests_of(plan.at("gate"), listed)
    for binary, name in sorted(set(plan.gate) - gate):
        yield f"dev/test/gate.txt names {binary} {name}, which does not exist or is ignored"
    for binary, name in sorted(listed("all()") - gate - tests_of(plan.at("all"), listed)):
        yield f"{binary} {name} belongs to no stage; add it to one in dev/test/stages.toml"
    for binary, name in sorted(listed(plan.filters["promises"]) - gate):
        yield f"{binary} {name} tests a compatibility promise; add it to dev/test/gate.txt"
    for target in sorted(unbuilt - {target for stage in plan.stages.values() for target in stage.targets}):
        yield f"no stage builds the tests of {target}; check its required-features"


def unbuilt_targets(binaries: Path, cargo: Path) -> set[str]:
    metadata = json.loads(cargo.read_text())
    members = [package for package in metadata["packages"] if package["id"] in metadata["workspace_members"]]
    targets = ((package["name"], target) for package in members for target in package["targets"])
    declared = {f"{package}::{target['name']}" for package, target in targets if "test" in target["kind"]}
    return declared - set(json.loads(binaries.read_text())["rust-binaries"])


def main(nextest: str, binaries: str, cargo: str) -> None:
    @cache
    def listed(filterset: str) -> set[Test]:
        options = ["--binaries-metadata", binaries, "--cargo-metadata", cargo, "--message-format", "json"]
        suites = json.loads(output(nextest, "nextest", "list", *options, "--filterset", filterset))["rust-suites"]
        cases = ((binary, *case) for binary, suite in suites.items() for case in suite["testcases"].items())
        return {(binary, name) for binary, name, case in cases if case["filter-match"]["status"] == "matches"}

    plan = load()
    if found := list(problems(plan, listed, unbuilt_targets(Path(binaries), Path(cargo)))):
        raise Error("\nerror: ".join(found))
    print(f"- all {len(listed('all()'))} tests have a stage; the gate has {len(tests_of(plan.at('gate'), listed))}")


if __name__ == "__main__":
    try:
        main(*sys.argv[1:])
    except Error as error:
        sys.exit(f"error: {error}")
