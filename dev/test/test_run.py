"""Tests run.py as a program, in a small repository whose stages only print their names."""

import os
import shutil
import subprocess
import sys
import tempfile
import unittest
from pathlib import Path

STAGES = """
filters = {}
areas = { documents = ["docs/*"], web = ["web/*", "docs/web.txt"] }
[stages]
lint = { level = "gate" }
unit = { level = "gate", inputs = [] }
web = { level = "all", inputs = ["web"] }
install = { level = "all", inputs = [], committed = true }
bench = { level = "manual" }
"""
ALL = "lint unit web install"


class Runs(unittest.TestCase):
    def setUp(self) -> None:
        self.root = Path(self.enterContext(tempfile.TemporaryDirectory()))
        self.environment = {"HOME": str(self.root), "PATH": f"{self.root}/bin:{os.environ['PATH']}"}
        self.write("dev/test/stages.toml", STAGES)
        # The variable ON_name has further commands for the stage of that name.
        self.write("dev/test/stage.sh", '#!/bin/bash\necho "$1"; more=ON_$1; eval "${!more}"').chmod(0o755)
        self.write("bin/rustc", '#!/bin/sh\necho "$COMPILER"').chmod(0o755)
        self.write(".gitignore", ".cache\ntarget")
        for name in ("dev/test/gate.txt", "web/page", "src/lib.rs"):
            self.write(name, f"# {name}")
        self.git("init", "--initial-branch=main")
        self.commit()

    def write(self, name: str, text: str = "changed") -> Path:
        path = self.root / name
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text(text)
        return path

    def git(self, *words: str) -> None:
        command = ["git", "-c", "user.name=test", "-c", "user.email=test@localhost", *words]
        subprocess.run(command, cwd=self.root, env=self.environment, check=True, capture_output=True, timeout=120)

    def commit(self) -> None:
        self.git("add", "--all")
        self.git("commit", "--message=change")

    def runs(self, arguments: str, stages: str, status: int = 0, /, **variables: str) -> str:
        """Asserts the stages that run and the exit status, and returns the messages."""
        command = [sys.executable, "-B", str(Path(__file__).with_name("run.py")), *arguments.split()]
        environment = self.environment | variables
        done = subprocess.run(command, cwd=self.root, env=environment, capture_output=True, text=True, timeout=120)
        self.assertEqual((done.stdout.split(), done.returncode), (stages.split(), status), done.stderr)
        return done.stderr

    def test_gate_and_named_stages_always_run(self) -> None:
        self.runs("--all", ALL)
        self.runs("", "lint unit")
        self.runs("web bench", "web bench")
        self.runs("--all --again", ALL)

    def test_gate_stops_at_its_first_failure(self) -> None:
        self.assertRegex(self.runs("", "lint", 1, ON_lint="false"), r"lint +gate +FAILED.*\nunit +gate +not run")

    def test_all_continues_after_a_failure_and_repeats_only_that_stage(self) -> None:
        self.runs("--all", ALL, 1, ON_web="false")
        self.assertRegex(self.runs("--all", "web"), r"web +all +passed +\d+ s\ninstall +all +passed +\d+ s  stored")
        self.runs("--all", "")

    def test_failure_replaces_a_stored_pass(self) -> None:
        self.runs("--all", ALL)
        self.runs("web", "web", 1, ON_web="false")
        self.runs("--all", "web")

    def test_interrupted_stage_cleans_up_and_runs_again(self) -> None:
        interrupt = "trap 'echo cleaned' EXIT; for _ in {1..600}; do sleep 0.1; [ $((n++)) != 0 ] || kill $PPID; done"
        self.runs("--all", "lint unit web cleaned", 130, ON_web=interrupt)
        self.runs("--all", "web install")

    def test_new_file_repeats_the_stages_that_the_diff_touches(self) -> None:
        self.runs("--all", ALL)
        for name, stages in {"target/a": "", "docs/a.txt": "lint", "docs/web.txt": "lint web", "unknown": ALL}.items():
            path = self.write(name)
            self.runs("--changed main --again --list", stages)
            self.runs("--all", stages)
            path.unlink()

    def test_content_mode_removal_and_compiler_are_inputs(self) -> None:
        self.runs("--all", ALL)
        page = self.write("web/page")
        self.runs("--all", "lint web")
        page.chmod(0o755)
        self.runs("--all", "lint web")
        page.unlink()
        self.runs("--all", "lint web")
        self.runs("--all", ALL, COMPILER="newer")

    def test_commit_repeats_only_the_stage_that_reads_it(self) -> None:
        self.write("src/lib.rs")
        self.runs("--all", ALL)
        self.commit()
        self.runs("--all", "install")

    def test_diff_has_both_names_of_a_moved_file_and_no_later_commit_of_the_base(self) -> None:
        self.write("src/lib.rs")
        self.commit()
        self.git("switch", "--create", "topic", "HEAD~")
        shutil.move(self.root / "web", self.root / "docs")
        self.commit()
        self.runs("--changed main", "lint web")

    def test_narrowed_run_neither_stores_nor_reuses_results(self) -> None:
        self.assertIn("not stored because of NEXTEST_FILTER", self.runs("--all", ALL, NEXTEST_FILTER="test(a)"))
        self.runs("--all", ALL)
        self.runs("--all", ALL, BATON_BINARY="other")

    def test_result_is_not_stored_if_an_input_changes_during_the_run(self) -> None:
        self.runs("--all", ALL, ON_unit="touch web/new")
        self.runs("--all --list", "lint web")
        (self.root / "web/new").unlink()
        self.runs("--all", "web")

    def test_damaged_result_is_no_pass(self) -> None:
        self.runs("--all", ALL)
        next(self.root.glob(".cache/baton/test-results/web-*/result")).write_text('{"passed": true')
        self.runs("--all", "web")

    def test_unknown_names_run_nothing(self) -> None:
        self.assertIn("unknown stage typo", self.runs("lint typo", "", 1))
        self.assertIn("typo", self.runs("--changed typo", "", 1))
        for correct in ('"web"', '"all"'):
            self.write("dev/test/stages.toml", STAGES.replace(correct, '"typo"'))
            self.assertIn("typo", self.runs("", "", 1))
