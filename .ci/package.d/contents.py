"""Unpacks the archives, the Debian packages and the images of both architectures, and rehearses their publication.

The arguments are `files` or `publication`, and the directory that the release script has filled. The image is
published to a directory, and a script stands in for GitHub's command `gh`.
"""

import json
import os
import platform
import re
import shutil
import sys
import tomllib
from pathlib import Path

from network import isolate, sh
from stage import repository, run
from story import play, report

PACKAGES = Path(sys.argv[2])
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


def publish(stage, tag=f"v{VERSION}"):
    script = repository() / "broker/flotilla/packaging/publish"
    command = [script, tag, stage.dir / "packages", f"oci:{stage.dir}/registry"]
    return run(command, 600, {"PATH": f"{stage.dir}/bin:{os.environ['PATH']}", "BUILDAH_ISOLATION": "chroot"})


def check_refused(stage, law, reason, **options):
    done = publish(stage, **options)
    is_published = (stage.dir / "registry").exists() or (stage.dir / "gh-arguments").exists()
    report.check(law, done.returncode == 1 and reason in done.stderr and not is_published, done.stderr.strip())


def refusals(stage):
    copy = shutil.copytree(PACKAGES, stage.dir / "packages", symlinks=True)
    gh = stage.dir / "bin/gh"
    gh.parent.mkdir()
    gh.write_text(f"#!/bin/sh\nprintf '%s\\n' \"$@\" > '{stage.dir}/gh-arguments'\n")
    gh.chmod(0o755)

    check_refused(stage, "the tag must equal the version", "the tag is v9.9.9", tag="v9.9.9")

    # The packages may be older than the last commit, so the test decides which commit they report.
    commit = sh("git rev-parse HEAD", repository())[:8]
    (copy / "image-amd64/version").write_text(f"flotilla {VERSION} ({commit})\n")
    (copy / "image-arm64/version").write_text(f"flotilla {VERSION} ({commit}-dirty)\n")
    check_refused(stage, "a build with uncommitted changes is refused", "-dirty")
    shutil.copy(copy / "image-amd64/version", copy / "image-arm64")

    (copy / package("arm64")).write_text("damaged")
    check_refused(stage, "a damaged package is refused", "differ from SHA256SUMS")
    shutil.copy(PACKAGES / package("arm64"), copy)


def release(stage):
    done = publish(stage)
    report.require("the script publishes", done.returncode == 0, done.stderr[-500:] if done.returncode else "")

    arguments = (stage.dir / "gh-arguments").read_text().splitlines()
    report.check("the script creates the release of the tag", arguments[:3] == ["release", "create", f"v{VERSION}"])
    uploaded = sorted(name for name in arguments if (PACKAGES / name).is_file())
    report.check("the release has all files", uploaded == ["SHA256SUMS", *FILES], uploaded)


def images(stage):
    def blob(descriptor):
        return stage.dir / "registry/blobs" / descriptor["digest"].replace(":", "/")

    def read(descriptor):
        return json.loads(blob(descriptor).read_text())

    (tagged,) = json.loads((stage.dir / "registry/index.json").read_text())["manifests"]
    tag = tagged["annotations"]["org.opencontainers.image.ref.name"]
    report.check("the image's tag is the version", tag == VERSION, tag)

    listed = {it["platform"]["architecture"]: read(it) for it in read(tagged)["manifests"]}
    report.require("the tag has an image for each architecture", listed.keys() == MACHINES.keys(), list(listed))

    for architecture, manifest in listed.items():
        configured = read(manifest["config"])["architecture"]
        report.check("the image's config has the architecture", configured == architecture, configured)

        root = stage.dir / f"image-{architecture}"
        for layer in manifest["layers"]:
            sh(f"mkdir -p '{root}'; tar -xf '{blob(layer)}' -C '{root}'")
        check_contents("the image", architecture, root / "usr/local/bin/flotilla", root / "usr/share/doc/flotilla")


if __name__ == "__main__":
    isolate()
    play(*{"files": [checksums, archives, debian_packages], "publication": [refusals, release, images]}[sys.argv[1]])
