"""Tests the commands for Docker users: unprivileged, with only POSIX tools, and with stand-ins for docker and kind."""

import os
import shutil
import subprocess
import tempfile
import unittest
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
FILES = ("Makefile", "dev/docker.sh", "dev/needs.sh", "dev/kubectl", "dev/kubernetes/run.sh")
TOOLS = ("cksum", "cut", "dirname", "grep", "id", "make", "mkdir", "rm", "sed", "tr")
NOBODY = 65534


class DockerTest(unittest.TestCase):
    def setUp(self) -> None:
        self.folder = Path(self.enterContext(tempfile.TemporaryDirectory(suffix=" with spaces")))
        self.folder.chmod(0o777)
        for name in ("bin", "dev/kubernetes"):
            (self.folder / name).mkdir(parents=True)
        for name in FILES:
            shutil.copy(ROOT / name, self.folder / name)
        for name in TOOLS:
            (self.folder / "bin" / name).symlink_to(str(shutil.which(name)))
        self.stand_in("uname", '[ "$1" = -m ] && echo arm64 || echo Darwin arm64')
        self.stand_in("docker", '[ "$1" != info ] || echo 8000000000')
        self.stand_in("kind", "echo other")

    def stand_in(self, name: str, script: str) -> None:
        path = self.folder / "bin" / name
        path.write_text(f'#!/bin/sh\n{{ printf "%s|" {name} "$@"; echo; }} >&2\n{script}\n')
        path.chmod(0o755)

    def call(self, command: str, *, succeeds: bool = True) -> str:
        result = subprocess.run(
            command.split(),
            cwd=self.folder,
            env={"PATH": str(self.folder / "bin")},
            user=NOBODY if os.geteuid() == 0 else None,
            capture_output=True,
            text=True,
            timeout=60,
            check=False,
        )
        self.assertEqual(result.returncode == 0, succeeds, result.stderr)
        return result.stdout + result.stderr

    def test_demo_loads_its_images_into_kind_and_uses_the_official_mysql(self) -> None:
        order = r"(?s)docker\|build.*kind\|create.*--internal.*kind\|load.*=mysql:8\.4.*dev/demo/steps.sh"
        self.assertRegex(self.call("make demo"), order)
        self.assertIn(f"|{self.folder}:/src|", self.call("dev/kubectl get pods"))
        self.assertIn("|127.0.0.1:3001:3000|", self.call("make demo-web PORT=3001"))
        self.assertIn("kind|delete|", self.call("make demo-down"))
        self.assertIn("not running", self.call("make demo-web", succeeds=False))

    def test_everything_that_is_missing_is_named_before_a_build(self) -> None:
        (self.folder / "bin/kind").unlink()
        self.stand_in("docker", '[ "$1" = info ] && echo 2000000000')
        output = self.call("make demo", succeeds=False)
        self.assertRegex(output, r"(?s)8 GB.*buildx.*missing: kind")
        self.assertNotIn("docker|build|", output)
        self.stand_in("docker", "false")
        self.assertRegex(self.call("make test", succeeds=False), r"(?s)root.*cargo.*micromamba.*npm.*Docker")

    def test_gate_runs_in_the_development_container_and_names_what_arm64_leaves_out(self) -> None:
        self.assertRegex(self.call("make test"), r"(?s)make.sh\|test-fast\|.*x86-64 processor, and has not run")
        self.stand_in("uname", "echo x86_64")
        self.assertRegex(self.call("make test"), r"--privileged.*CLUSTER=local.*make.sh\|test\|")

    def test_plugin_is_built_for_this_machine(self) -> None:
        self.assertIn("|PLATFORM=darwin-arm64|", self.call("dev/docker.sh plugin"))
        self.stand_in("uname", "echo MINGW64_NT-10.0-22631 x86_64")
        self.assertIn("dist/windows-amd64/kubectl-baton.exe", self.call("dev/docker.sh plugin"))
