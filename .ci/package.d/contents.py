"""Unpacks the archives and the Debian packages of both architectures.

The argument is the directory that the release script has filled.
"""

import platform
import re
import sys
import tomllib
from pathlib import Path

from network import isolate, sh
from stage import repository
from story import play, report

PACKAGES = Path(sys.argv[1])
MACHINES = {"amd64": "x86_64", "arm64": "aarch64"}
DESCRIPTIONS = {"amd64": "x86-64", "arm64": "ARM aarch64"}
VERSION = tomllib.loads((repository() / "Cargo.toml").read_text())["workspace"]["package"]["version"]
LOCKED = {it["name"]: it["version"] for it in tomllib.loads((repository() / "Cargo.lock").read_text())["package"]}
NOTICES = {
    "a crate": f"\ntokio {LOCKED['tokio']}: LICENSE\n",
    "the crate's copyright": "Tokio Contributors",
    "a NOTICE file": "Apache Avro",
    "mimalloc": "Microsoft Corporation, Daan Leijen",
    "zstd": "Meta Platforms",
    "musl": "Rich Felker",
    "libunwind": "LLVM Exceptions",
    "the standard library": "Copyright notices for The Rust Standard Library",
}


def archive(architecture):
    return f"flotilla-{VERSION}-{MACHINES[architecture]}-linux.tar.gz"


def package(architecture):
    return f"flotilla_{VERSION}_{architecture}.deb"


FILES = sorted(name(architecture) for name in (archive, package) for architecture in MACHINES)


def check_contents(what, architecture, program, documents):
    described = sh(f"file --brief '{program}'").strip()
    is_static = re.search("static(-pie|ally) linked", described)
    is_for_architecture = DESCRIPTIONS[architecture] in described
    report.check(f"{what} has a static program for {architecture}", is_static and is_for_architecture, described[:70])

    emulator = "" if MACHINES[architecture] == platform.machine() else f"qemu-{MACHINES[architecture]}"
    said = sh(f"{emulator} '{program}' --version").strip()
    expected = rf"flotilla {VERSION} \([0-9a-f]{{8}}(-dirty)?\)"
    report.check("the program prints its commit", re.fullmatch(expected, said), said)

    notices = (documents / "THIRD-PARTY-NOTICES").read_text(encoding="utf-8")
    report.check_none("the notices are complete", [name for name, words in NOTICES.items() if words not in notices])
    report.check("the notices omit a crate that only `atm` uses", "\nreedline " not in notices)


def checksums(stage):
    checked = sh("sha256sum --check SHA256SUMS", PACKAGES).splitlines()
    report.check("SHA256SUMS covers both architectures", sorted(checked) == [f"{name}: OK" for name in FILES], checked)


def archives(stage):
    for architecture in MACHINES:
        root = stage.dir / f"archive-{architecture}"
        sh(f"mkdir '{root}'; tar -xf {archive(architecture)} -C '{root}' --strip-components=1", PACKAGES)
        check_contents("the archive", architecture, root / "bin/flotilla", root / "share/doc/flotilla")

    # Some ARM64 kernels have pages of 64 KiB, and cannot load a program with a smaller alignment.
    segments = sh("readelf --program-headers --wide archive-arm64/bin/flotilla", stage.dir)
    alignments = [int(line.split()[-1], 16) for line in segments.splitlines() if "LOAD" in line]
    report.check("the ARM64 program is aligned for pages of 64 KiB", min(alignments) >= 64 << 10, alignments)


def debian_packages(stage):
    for architecture in MACHINES:
        root = stage.dir / f"debian-{architecture}"
        sh(f"dpkg-deb --extract {package(architecture)} '{root}'", PACKAGES)
        check_contents("the package", architecture, root / "usr/bin/flotilla", root / "usr/share/doc/flotilla")

        fields = sh(f"dpkg-deb --show --showformat '${{Architecture}} ${{Version}}' {package(architecture)}", PACKAGES)
        expected = f"{architecture} {VERSION.replace('-', '~')}"
        report.check("dpkg reads the architecture and version", fields == expected, fields)


if __name__ == "__main__":
    isolate()
    play(checksums, archives, debian_packages)
