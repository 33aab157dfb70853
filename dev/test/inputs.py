"""Hashes the inputs of the stages, and finds the stages that a diff touches."""

import hashlib
import json
import os
import subprocess
from pathlib import Path

from plan import Error, Plan, Stage


def output(*command: str) -> str:
    """Runs a short command, and returns its standard output."""
    done = subprocess.run(command, capture_output=True, text=True, timeout=600)
    if done.returncode != 0:
        raise Error(f"{' '.join(command[:3])} failed: {done.stderr.strip()}")
    return done.stdout


def git_list(command: str, *arguments: str) -> list[str]:
    """Returns the entries that a Git command lists."""
    return output("git", command, "-z", *arguments).split("\0")[:-1]


def working_tree() -> dict[str, str]:
    """Returns a fingerprint of each file that Git does not ignore. That of a link covers the file it points to."""
    paths = map(Path, git_list("ls-files", "--cached", "--others", "--exclude-standard"))
    return {str(path): fingerprint(path) for path in paths if path.is_file() or path.is_symlink()}


def fingerprint(path: Path) -> str:
    """Describes the content of a file, and whether it is executable."""
    if not path.is_file():
        return os.readlink(path)
    return f"{path.stat().st_mode & 0o100} {hashlib.sha256(path.read_bytes()).hexdigest()}"


def last_commit() -> dict[str, str]:
    """Returns a fingerprint of each file of HEAD."""
    entries = (entry.split("\t", 1) for entry in git_list("ls-tree", "-r", "HEAD"))
    return {path: blob for blob, path in entries}


def hashes(plan: Plan) -> dict[str, str]:
    """Returns the hash of each stage's inputs. They include the compiler, whose version no file pins."""
    compiler = output("rustc", "--version", "--verbose")
    working = working_tree()
    found = {}
    for stage in plan.stages.values():
        trees = [working, last_commit()] if stage.committed else [working]
        files = [sorted(item for item in tree.items() if plan.depends(stage, item[0])) for tree in trees]
        found[stage.name] = hashlib.sha256(json.dumps([compiler, files]).encode()).hexdigest()[:16]
    return found


def touched(plan: Plan, base: str) -> list[Stage]:
    """Returns the stages with an input that has changed since this branch left `base`, committed or not."""
    paths = git_list("diff", "--name-only", "--no-renames", "--merge-base", base, "--")
    paths += git_list("ls-files", "--others", "--exclude-standard")
    return [stage for stage in plan.at("gate", "all") if any(plan.depends(stage, path) for path in paths)]
