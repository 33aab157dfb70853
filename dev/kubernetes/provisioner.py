"""Provisions, expands and removes the PersistentVolumes of the local nodes.

Each volume is a sparse XFS image on a loop device, so it fills up like a disk. XFS is used because expanding a mounted
ext4 file system needs CAP_SYS_RESOURCE, which many CI containers lack. The kernel detaches a loop device when its last
mount ends. All state is in the API server and in FOLDER, so the process can be restarted at any time.

usage: provisioner.py API_URL PKI_FOLDER FOLDER     started by node.sh, in the cluster's namespaces
"""

import json
import logging
import math
import os
import re
import ssl
import subprocess
import sys
import threading
import time
import urllib.request
from collections.abc import Callable
from decimal import Decimal
from functools import partial
from http.client import HTTPException, HTTPResponse
from pathlib import Path
from typing import Any

Object = dict[str, Any]

PROVISIONER = "dev.baton.dev/loop"
PROVISIONED_BY = "pv.kubernetes.io/provisioned-by"
# The controller manager sets this on a claim that waits for the provisioner of its StorageClass.
REQUESTED_FROM = "volume.kubernetes.io/storage-provisioner"
# The scheduler sets this on a claim of a class with WaitForFirstConsumer.
SELECTED_NODE = "volume.kubernetes.io/selected-node"
# By class, the label in which a node must agree with the selected one to use a volume. Other classes use the host name.
REACH = {"zone": "topology.kubernetes.io/zone", "network": "kubernetes.io/os"}
CLAIMS = "/api/v1/persistentvolumeclaims"
VOLUMES = "/api/v1/persistentvolumes"
# mkfs.xfs refuses anything smaller.
MIN_BYTES = 300 << 20
TIMEOUT_SECONDS = 60
WATCH_SECONDS = 600
RETRY_SECONDS = 1
UNITS = (
    {"": Decimal(1), "m": Decimal("0.001")}
    | {unit: Decimal(1000**power) for power, unit in enumerate("kMGTPE", 1)}
    | {f"{unit}i": Decimal(1024**power) for power, unit in enumerate("KMGTPE", 1)}
)
FAILURES = (OSError, HTTPException, ValueError, OverflowError, subprocess.SubprocessError)

log = logging.getLogger("provisioner")


def parse_bytes(quantity: str) -> int:
    """Converts a Kubernetes quantity, such as 20Gi or 1e9, to bytes."""
    match = re.fullmatch(r"([0-9.]+(?:[eE][-+]?[0-9]+)?)([a-zA-Z]*)", quantity)
    if not match or match[2] not in UNITS:
        raise ValueError(f"invalid quantity {quantity}")
    return math.ceil(Decimal(match[1]) * UNITS[match[2]])


def run(*command: str | Path) -> str:
    """Runs a command and returns its output. Its error output goes to the log."""
    return subprocess.run(command, check=True, stdout=subprocess.PIPE, text=True, timeout=TIMEOUT_SECONDS).stdout


class Api:
    """A client of the API server, with the administrator's certificate."""

    def __init__(self, url: str, pki: Path) -> None:
        context = ssl.create_default_context(cafile=pki / "ca.crt")
        context.load_cert_chain(pki / "admin.crt", pki / "admin.key")
        self.url = url
        self.opener = urllib.request.build_opener(urllib.request.HTTPSHandler(context=context))

    def open(self, method: str, path: str, body: Object | None = None, timeout: int = TIMEOUT_SECONDS) -> HTTPResponse:
        content_type = "application/merge-patch+json" if method == "PATCH" else "application/json"
        data = None if body is None else json.dumps(body).encode()
        request = urllib.request.Request(self.url + path, data, {"Content-Type": content_type}, method=method)
        response: HTTPResponse = self.opener.open(request, timeout=timeout)
        return response

    def send(self, method: str, path: str, body: Object | None = None) -> Object:
        with self.open(method, path, body) as response:
            result: Object = json.load(response)
            return result

    def watch(self, path: str, changed: threading.Event) -> None:
        """Sets `changed` on every event. A new watch begins with an event for each existing object."""
        path += f"?watch=true&timeoutSeconds={WATCH_SECONDS}"
        while True:
            try:
                with self.open("GET", path, timeout=WATCH_SECONDS + TIMEOUT_SECONDS) as events:
                    for _ in events:
                        changed.set()
            except FAILURES as error:
                log.warning("watch failed: path=%s error=%s", path, error)
            changed.set()
            time.sleep(RETRY_SECONDS)


class Disk:
    """The image and the mount point of one volume. Every method can be repeated after an interruption."""

    def __init__(self, parent: Path, name: str) -> None:
        self.folder = parent / name
        self.image = parent / f"{name}.img"

    def create(self, size: int) -> None:
        if self.folder.is_mount():
            return
        self.folder.mkdir(exist_ok=True)
        self.image.write_bytes(b"")
        os.truncate(self.image, max(size, MIN_BYTES))
        # The optional indexes would reserve space, and so would the default preallocation for growing files.
        run("mkfs.xfs", "-q", "-K", "-m", "reflink=0,finobt=0,rmapbt=0,inobtcount=0", self.image)
        run("mount", "-t", "xfs", "-o", "loop,noatime,allocsize=4k", self.image, self.folder)
        # The kernel sends no flushes to a device without a write cache, so fsync does not wait for the machine's disk.
        self.set_write_cache("write through")

    def expand(self, size: int) -> None:
        os.truncate(self.image, max(size, self.image.stat().st_size))
        run("losetup", "--set-capacity", self.device())
        run("xfs_growfs", "-d", self.folder)

    def remove(self) -> None:
        if self.folder.is_mount():
            # The setting would outlive the volume. down.sh resets it too.
            self.set_write_cache("write back")
            run("umount", "--lazy", self.folder)
        self.image.unlink(missing_ok=True)
        if self.folder.exists():
            self.folder.rmdir()

    def set_write_cache(self, mode: str) -> None:
        Path("/sys/block", Path(self.device()).name, "queue/write_cache").write_text(mode)

    def device(self) -> str:
        return run("findmnt", "--noheadings", "--output", "SOURCE", "--mountpoint", self.folder).strip()


def annotation(item: Object, key: str) -> str | None:
    value: str | None = item["metadata"].get("annotations", {}).get(key)
    return value


def volume_name(claim: Object) -> str:
    return f"pvc-{claim['metadata']['uid']}"


def requested(claim: Object) -> str:
    return str(claim["spec"]["resources"]["requests"]["storage"])


class Provisioner:
    """Makes the disks and the PersistentVolumes match the claims."""

    def __init__(self, api: Api, folder: Path) -> None:
        self.api = api
        self.folder = folder

    def reconcile(self) -> bool:
        """Runs one pass, and returns whether it succeeded. A failure of one volume does not delay the others."""
        claims = self.api.send("GET", CLAIMS)["items"]
        listed = self.api.send("GET", VOLUMES)["items"]
        volumes = {it["metadata"]["name"]: it for it in listed if annotation(it, PROVISIONED_BY) == PROVISIONER}
        steps: dict[str, Callable[[], None]] = {}
        for folder in self.folder.iterdir():
            if folder.is_dir() and folder.name not in volumes:
                steps[folder.name] = Disk(self.folder, folder.name).remove
        for claim in claims:
            name, bound_to = volume_name(claim), claim["spec"].get("volumeName")
            if bound_to in volumes and claim["status"].get("phase") == "Bound":
                steps[bound_to] = partial(self.expand, claim, volumes[bound_to])
            elif not bound_to and name not in volumes and annotation(claim, REQUESTED_FROM) == PROVISIONER:
                steps[name] = partial(self.provision, claim)
        for name, volume in volumes.items():
            policy = volume["spec"]["persistentVolumeReclaimPolicy"]
            if volume["status"].get("phase") == "Released" and policy == "Delete":
                steps[name] = partial(self.remove, volume)
        return all([attempt(name, step) for name, step in steps.items()])

    def provision(self, claim: Object) -> None:
        name, spec = volume_name(claim), claim["spec"]
        if spec.get("volumeMode") == "Block" or spec.get("dataSourceRef"):
            log.warning("block volumes and data sources are not supported: claim=%s", claim["metadata"]["name"])
            return
        disk = Disk(self.folder, name)
        disk.create(parse_bytes(requested(claim)))
        volume = {
            "metadata": {"name": name, "annotations": {PROVISIONED_BY: PROVISIONER}},
            "spec": {
                "accessModes": spec["accessModes"],
                "capacity": {"storage": requested(claim)},
                "claimRef": {key: claim["metadata"][key] for key in ("namespace", "name", "uid")},
                "local": {"path": str(disk.folder)},
                "nodeAffinity": {"required": {"nodeSelectorTerms": [{"matchExpressions": [self.reach(claim)]}]}},
                "persistentVolumeReclaimPolicy": "Delete",
                "storageClassName": spec["storageClassName"],
            },
        }
        self.api.send("POST", VOLUMES, volume)
        log.info("provisioned: volume=%s claim=%s size=%s", name, claim["metadata"]["name"], requested(claim))

    def reach(self, claim: Object) -> Object:
        """Returns the requirement for the nodes that can use a claim's volume."""
        selected = annotation(claim, SELECTED_NODE)
        if selected is None:
            return {"key": "kubernetes.io/os", "operator": "Exists"}
        key = REACH.get(claim["spec"]["storageClassName"], "kubernetes.io/hostname")
        labels = self.api.send("GET", f"/api/v1/nodes/{selected}")["metadata"]["labels"]
        return {"key": key, "operator": "In", "values": [labels[key]]}

    def expand(self, claim: Object, volume: Object) -> None:
        """Expands a volume if its claim requests more. The API server refuses that if the class is not expandable."""
        name, size = volume["metadata"]["name"], parse_bytes(requested(claim))
        if size <= parse_bytes(volume["spec"]["capacity"]["storage"]):
            return
        Disk(self.folder, name).expand(size)
        capacity = {"capacity": {"storage": requested(claim)}}
        path = "/api/v1/namespaces/{namespace}/persistentvolumeclaims/{name}/status".format_map(claim["metadata"])
        # The claim goes first: kubelet starts an expansion of its own if the volume is larger than the claim's status.
        self.api.send("PATCH", path, {"status": capacity})
        self.api.send("PATCH", f"{VOLUMES}/{name}", {"spec": capacity})
        log.info("expanded: volume=%s size=%s", name, requested(claim))

    def remove(self, volume: Object) -> None:
        name = volume["metadata"]["name"]
        if "deletionTimestamp" not in volume["metadata"]:
            Disk(self.folder, name).remove()
            self.api.send("DELETE", f"{VOLUMES}/{name}")
            log.info("removed: volume=%s", name)


def attempt(name: str, step: Callable[[], None]) -> bool:
    try:
        step()
    except FAILURES as error:
        log.warning("failed to update a volume: volume=%s error=%s", name, error)
        return False
    return True


def main() -> None:
    logging.basicConfig(level=logging.INFO, format="%(asctime)s %(levelname)s %(message)s")
    url, pki, folder = sys.argv[1:]
    Path(folder).mkdir(exist_ok=True)
    api, changed = Api(url, Path(pki)), threading.Event()
    provisioner = Provisioner(api, Path(folder))
    for path in (CLAIMS, VOLUMES):
        threading.Thread(target=api.watch, args=(path, changed), daemon=True).start()
    while True:
        changed.clear()
        try:
            done = provisioner.reconcile()
        except FAILURES as error:
            log.warning("failed to list claims and volumes: error=%s", error)
            done = False
        changed.wait(None if done else RETRY_SECONDS)


if __name__ == "__main__":
    main()
