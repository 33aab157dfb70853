"""Tests the check of the levels, and compares stages.toml with the files that it describes."""

import re
import unittest
from pathlib import Path

from levels import problems
from plan import Plan, Stage, Test, load


class Levels(unittest.TestCase):
    def setUp(self) -> None:
        stages = [Stage("a", "gate", "a"), Stage("b", "all", "b"), Stage("c", "manual", "c", targets=["special"])]
        self.plan = Plan({stage.name: stage for stage in stages}, {}, {"promises": "(a)"}, [("tier", "a")])
        self.tests = ["a", "b"]

    def listed(self, filterset: str) -> set[Test]:
        return {("tier", name) for name in self.tests if filterset == "all()" or f"({name})" in filterset}

    def found(self, *unbuilt: str) -> str:
        return "\n".join(problems(self.plan, self.listed, set(unbuilt)))

    def test_complete_plan_is_accepted(self) -> None:
        self.assertEqual(self.found("special"), "")

    def test_name_without_a_test_is_refused(self) -> None:
        self.tests.remove("a")
        self.assertIn("names tier a, which does not exist", self.found())

    def test_test_that_test_all_would_not_run_is_refused(self) -> None:
        self.tests += ["c", "d"]
        self.assertRegex(self.found(), "tier c belongs to no stage.*\ntier d belongs to no stage")

    def test_promise_outside_the_gate_is_refused(self) -> None:
        self.plan.filters["promises"] = "(b)"
        self.assertIn("tier b tests a compatibility promise", self.found())

    def test_target_that_is_never_built_is_refused(self) -> None:
        self.assertIn("no stage builds the tests of other", self.found("other"))


class Declarations(unittest.TestCase):
    def test_stages_and_their_functions_agree(self) -> None:
        functions = re.findall(r"(?m)^stage_(\w+)\(\)", Path("dev/test/stages.sh").read_text())
        self.assertCountEqual(functions, load().stages)

    def test_stage_depends_on_its_tests_and_on_the_pages_that_they_read(self) -> None:
        plan = load()
        for stage in plan.at("gate", "all"):
            tiers = set(re.findall(r"binary_id\(=baton::(\w+)\)", stage.tests.partition("& not")[0]))
            self.assertEqual(bool(tiers), bool(stage.tests), stage.name)
            for source in (source for tier in tiers for source in Path("tests", tier).rglob("*.rs")):
                for path in [str(source), *re.findall(r'(docs/[\w/-]+\.md)"', source.read_text())]:
                    self.assertTrue(plan.depends(stage, path), f"{path} must be an input of the stage {stage.name}")
