"""Reads the stages from stages.toml, and the gate's tests on real servers from gate.txt."""

import tomllib
from dataclasses import dataclass, field
from fnmatch import fnmatchcase
from pathlib import Path

# The ID of a test program in nextest, and the name of a test in it.
Test = tuple[str, str]


class Error(Exception):
    """A mistake in the declarations or the arguments, which is reported without a traceback."""


@dataclass
class Stage:
    """An entry of stages.toml, which describes the fields."""

    name: str
    level: str
    tests: str = ""
    inputs: list[str] | None = None
    committed: bool = False
    targets: list[str] = field(default_factory=list)


@dataclass
class Plan:
    """The content of both files."""

    stages: dict[str, Stage]
    areas: dict[str, list[str]]
    filters: dict[str, str]
    gate: list[Test]
    _areas_by_path: dict[str, set[str]] = field(default_factory=dict)

    def at(self, *levels: str) -> list[Stage]:
        """Returns the stages of these levels, in order."""
        return [stage for stage in self.stages.values() if stage.level in levels]

    def depends(self, stage: Stage, path: str) -> bool:
        """Checks whether a file is an input of the stage. A file in no area is an input of every stage."""
        if path not in self._areas_by_path:
            matching = (name for name, globs in self.areas.items() if any(fnmatchcase(path, glob) for glob in globs))
            self._areas_by_path[path] = set(matching)
        areas = self._areas_by_path[path]
        return stage.inputs is None or not areas or not areas.isdisjoint(stage.inputs)


def read_gate(path: Path) -> list[Test]:
    """Returns the tests that gate.txt names."""
    tests = []
    for number, line in enumerate(path.read_text().splitlines(), 1):
        words = line.partition("#")[0].split()
        if len(words) == 2:
            tests.append((f"baton::{words[0]}", words[1]))
        elif words:
            raise Error(f"{path}:{number}: expected a tier and the name of a test")
    return tests


def load(folder: Path = Path("dev/test")) -> Plan:
    """Reads and validates both files."""
    declared = tomllib.loads((folder / "stages.toml").read_text())
    gate = read_gate(folder / "gate.txt")
    named = " | ".join(f"binary_id(={binary}) & test(={name})" for binary, name in gate)
    filters = {name: f"({text})" for name, text in (declared["filters"] | {"gate": named}).items()}
    stages = {name: Stage(name, **fields) for name, fields in declared["stages"].items()}
    for stage in stages.values():
        stage.tests = stage.tests.format_map(filters)
        if stage.level not in ("gate", "all", "manual"):
            raise Error(f"stage {stage.name} has the level {stage.level}; expected gate, all or manual")
        if unknown := set(stage.inputs or []) - set(declared["areas"]):
            raise Error(f"stage {stage.name} has inputs that are not in [areas]: {', '.join(sorted(unknown))}")
    return Plan(stages, declared["areas"], filters, gate)
