"""Runs test stages, and prints a table of all stages. Without arguments it runs the gate, up to its first failure."""

import argparse
import os
import signal
import subprocess
import sys
import tempfile
import time
from pathlib import Path

import inputs
import results
from plan import Error, Plan, Stage, load
from results import Result

# Seconds in which an interrupted stage must remove its Kubernetes.
CLEANUP_DEADLINE = 120


def say(text: str) -> None:
    print(text, file=sys.stderr, flush=True)


def parse() -> argparse.Namespace:
    narrow = "NEXTEST_FILTER='test(/name/)' narrows the tests of a stage. Such a result is not stored."
    parser = argparse.ArgumentParser(prog="dev/test.sh", description=__doc__, epilog=narrow)
    choice = parser.add_mutually_exclusive_group()
    choice.add_argument("stages", nargs="*", default=[], metavar="STAGE", help="run these stages, whatever is stored")
    choice.add_argument("--all", action="store_true", help="run each stage that has not passed with its current inputs")
    choice.add_argument("--changed", metavar="BASE", help="like --all, for the stages that the diff from BASE touches")
    parser.add_argument("--again", action="store_true", help="also run the stages that have passed")
    parser.add_argument("--list", action="store_true", help="print the stages that would run, and run none")
    return parser.parse_args()


def select(plan: Plan, arguments: argparse.Namespace) -> list[Stage]:
    """Returns the stages that the arguments ask for."""
    if arguments.changed is not None:
        return inputs.touched(plan, arguments.changed)
    if arguments.all:
        return plan.at("gate", "all")
    if unknown := [name for name in arguments.stages if name not in plan.stages]:
        raise Error(f"unknown stage {unknown[0]}; expected names from: {' '.join(plan.stages)}")
    return [plan.stages[name] for name in arguments.stages] or plan.at("gate")


def execute(stage: Stage, folder: Path) -> Result:
    """Runs the commands of a stage. An interrupt ends them, and is raised after their cleanup."""
    variables = {
        "BATON_TEST_RUN": str(folder),
        "BATON_TEST_FILTER": stage.tests,
        "NEXTEST_PROFILE": "gate" if stage.level == "gate" else "default",
    }
    began = time.monotonic()
    command = ["dev/test/stage.sh", stage.name]
    process = subprocess.Popen(command, env=variables | os.environ, stdin=subprocess.DEVNULL, start_new_session=True)
    try:
        passed = process.wait() == 0
    except KeyboardInterrupt:
        os.killpg(process.pid, signal.SIGTERM)
        process.wait(CLEANUP_DEADLINE)
        raise
    return Result(passed, round(time.monotonic() - began), time.strftime("%Y-%m-%d %H:%M"))


def describe(result: Result, remark: str) -> str:
    return f"{'passed' if result.passed else 'FAILED':7} {result.seconds:5} s  {remark}".rstrip()


class Run:
    """The state of one call of dev/test.sh."""

    def __init__(self, plan: Plan) -> None:
        self.plan = plan
        self.began = time.monotonic()
        # The tests are compiled once in a run, so every result belongs to the files at its start.
        self.hashes = inputs.hashes(plan)
        self.rows: dict[str, str] = {}

    def stored(self, stage: Stage) -> Result | None:
        return None if results.altering_variables() else results.load(stage.name, self.hashes[stage.name])

    def has_passed(self, stage: Stage) -> bool:
        stored = self.stored(stage)
        return stored is not None and stored.passed

    def store(self, stage: Stage, result: Result) -> str:
        """Stores a result, or returns the reason against it."""
        if variables := results.altering_variables():
            return f"not stored because of {', '.join(variables)}"
        if inputs.hashes(self.plan)[stage.name] != self.hashes[stage.name]:
            return "not stored because its inputs changed during the run"
        results.store(stage.name, self.hashes[stage.name], result)
        return ""

    def run(self, stages: list[Stage], folder: Path) -> bool:
        """Runs the stages. A failure in the gate ends the run; the later stages are independent of each other."""
        passed = True
        for stage in stages:
            say(f"== {stage.name}")
            self.rows[stage.name] = "interrupted"
            result = execute(stage, folder)
            self.rows[stage.name] = describe(result, self.store(stage, result))
            passed &= result.passed
            if not result.passed and stage.level == "gate":
                break
        return passed

    def print_table(self) -> None:
        say("== summary")
        for stage in self.plan.stages.values():
            stored = self.stored(stage)
            earlier = describe(stored, f"stored {stored.finished}") if stored else "not run"
            if stage.level != "manual" or stage.name in self.rows:
                say(f"{stage.name:18} {stage.level:6} {self.rows.get(stage.name, earlier)}")
        say(f"{'this run':33} {time.monotonic() - self.began:5.0f} s")


def print_panics(log: Path) -> None:
    """Repeats the last panic messages, because CI shows only the end of the output."""
    lines = log.read_text(errors="replace").splitlines() if log.exists() else []
    starts = [number for number, line in enumerate(lines) if "panicked at" in line]
    for start in starts[-10:]:
        say("\n".join(line[:500] for line in lines[start : start + 2]))


def main() -> bool:
    arguments = parse()
    run = Run(load())
    stages = select(run.plan, arguments)
    if (arguments.all or arguments.changed) and not arguments.again:
        stages = [stage for stage in stages if not run.has_passed(stage)]
    if arguments.list:
        run.print_table()
        print(*(stage.name for stage in stages))
        return True
    with tempfile.TemporaryDirectory() as folder:
        try:
            return run.run(stages, Path(folder))
        finally:
            print_panics(Path(folder) / "tests.log")
            run.print_table()


if __name__ == "__main__":
    for ending in (signal.SIGTERM, signal.SIGHUP):
        # nohup asks to ignore SIGHUP.
        if signal.getsignal(ending) != signal.SIG_IGN:
            signal.signal(ending, signal.default_int_handler)
    try:
        sys.exit(0 if main() else 1)
    except (Error, FileNotFoundError) as error:
        sys.exit(f"error: {error}")
    except KeyboardInterrupt:
        sys.exit(130)
