#!/usr/bin/env python3
"""Writes an OCI image with the program and the few files that it needs. It needs no container engine and no root rights.

usage: image.py PROGRAM VERSION IMAGE.tar

Two runs with the same files give the same image. Load it with `skopeo copy oci-archive:IMAGE.tar docker://...`,
`podman load` or `docker load`.
"""

import gzip
import hashlib
import io
import json
import os
import platform
import re
import subprocess
import sys
import tarfile
from pathlib import Path

CERTIFICATES = "/etc/ssl/certs/ca-certificates.crt"
USER = 65532
ARCHITECTURES = {"x86_64": "amd64", "aarch64": "arm64"}


def libraries(program: str) -> list[str]:
    """Returns the shared libraries of the program, and the loader."""
    listed = subprocess.run(["ldd", program], check=True, capture_output=True, text=True).stdout
    return re.findall(r"(/\S+) \(0x", listed)


def add(archive: tarfile.TarFile, name: str, content: bytes = b"", mode: int = 0o644, owner: int = 0) -> None:
    entry = tarfile.TarInfo(name.strip("/"))
    entry.mode, entry.uid, entry.gid, entry.size = mode, owner, owner, len(content)
    if name.endswith("/"):
        entry.type = tarfile.DIRTYPE
    archive.addfile(entry, io.BytesIO(content))


def layer(program: str) -> bytes:
    plain = io.BytesIO()
    with tarfile.open(fileobj=plain, mode="w", format=tarfile.GNU_FORMAT) as archive:
        for folder in ("etc/", "etc/tanist/", "run/", "usr/", "usr/bin/", "var/", "var/lib/"):
            add(archive, folder, mode=0o755)
        add(archive, "tmp/", mode=0o1777)
        for folder in ("run/tanist/", "var/lib/tanist/"):
            add(archive, folder, mode=0o750, owner=USER)
        add(archive, "etc/passwd", f"root:x:0:0::/:\ntanist:x:{USER}:{USER}::/var/lib/tanist:\n".encode())
        add(archive, "etc/group", f"root:x:0:\ntanist:x:{USER}:\n".encode())
        add(archive, CERTIFICATES, Path(CERTIFICATES).read_bytes())
        add(archive, "usr/bin/tanist", Path(program).read_bytes(), mode=0o755)
        for file in sorted({*libraries(program)}):
            add(archive, file, Path(os.path.realpath(file)).read_bytes(), mode=0o755)
    return plain.getvalue()


def main() -> None:
    program, version, image = sys.argv[1:]
    plain = layer(program)
    packed = gzip.compress(plain, mtime=0)
    blobs: dict[str, bytes] = {}

    def blob(content: bytes, kind: str) -> dict:
        digest = hashlib.sha256(content).hexdigest()
        blobs[digest] = content
        return {"mediaType": f"application/vnd.oci.image.{kind}", "digest": f"sha256:{digest}", "size": len(content)}

    def encode(value: dict) -> bytes:
        return json.dumps(value, sort_keys=True).encode()

    architecture = ARCHITECTURES.get(platform.machine(), platform.machine())
    labels = {"org.opencontainers.image.title": "Tanist", "org.opencontainers.image.version": version}
    config = encode({
        "architecture": architecture,
        "os": "linux",
        "config": {
            "User": str(USER),
            "Entrypoint": ["/usr/bin/tanist"],
            "Cmd": ["watch"],
            # A published port leads to the address of the container, not to its loopback interface.
            "Env": ["TANIST_WATCH_BIND=0.0.0.0"],
            "ExposedPorts": {"7403/tcp": {}},
            "Volumes": {"/var/lib/tanist": {}},
            "Labels": labels,
        },
        "rootfs": {"type": "layers", "diff_ids": [f"sha256:{hashlib.sha256(plain).hexdigest()}"]},
    })
    manifest = {
        "schemaVersion": 2,
        "mediaType": "application/vnd.oci.image.manifest.v1+json",
        "config": blob(config, "config.v1+json"),
        "layers": [blob(packed, "layer.v1.tar+gzip")],
    }
    named = blob(encode(manifest), "manifest.v1+json")
    named["annotations"] = {"org.opencontainers.image.ref.name": version}
    index = {"schemaVersion": 2, "manifests": [named]}
    with tarfile.open(image, "w", format=tarfile.GNU_FORMAT) as archive:
        add(archive, "oci-layout", b'{"imageLayoutVersion":"1.0.0"}')
        add(archive, "index.json", encode(index))
        for digest, content in sorted(blobs.items()):
            add(archive, f"blobs/sha256/{digest}", content)


main()
