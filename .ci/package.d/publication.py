"""Rehearses a release as an ordinary user, with a registry on loopback and a script in place of GitHub's command `gh`.

The argument is the directory that the release script has filled.
"""

import json
import re
import shutil
import subprocess
from pathlib import Path
from typing import Any
from urllib.request import Request, urlopen

from contents import FILES, MACHINES, PACKAGES, VERSION, check_contents, package
from network import isolate, overlay, sh
from stage import Stage, repository, run
from story import play, report
from until import until

REGISTRY = "127.0.0.1:5000"
IMAGE = f"{REGISTRY}/flotilla"
HOME = Path("/run/publisher")
UPLOADS = HOME / "uploads"
FORMATS = ", ".join(f"application/vnd.docker.distribution.manifest{kind}.v2+json" for kind in ("", ".list"))

# The test has a checkout of its own, and so decides the version and the commit.
RELEASE = "7.8.9"
CANDIDATE = "7.8.9-rc.1"

GH = f"""#!/bin/sh
echo "$@" > {HOME}/gh-arguments
rm -rf {UPLOADS} && mkdir {UPLOADS}
for argument; do [ ! -f "$argument" ] || cp "$argument" {UPLOADS}; done
"""


def fetch(path: str) -> bytes:
    with urlopen(Request(f"http://{REGISTRY}/v2/{path}", headers={"Accept": FORMATS}), timeout=60) as response:
        return response.read()


def read(path: str) -> Any:
    return json.loads(fetch(f"flotilla/{path}"))


def as_user(script: str) -> subprocess.CompletedProcess[str]:
    user = ["setpriv", "--reuid=publisher", "--regid=publisher", "--clear-groups"]
    variables = [f"HOME={HOME}", f"TMPDIR={HOME}/tmp", f"XDG_RUNTIME_DIR={HOME}/run", f"PATH={HOME}/bin:/usr/bin:/bin"]
    return run([*user, "env", "-i", "-C", HOME, *variables, "BUILDAH_ISOLATION=chroot", "sh", "-ec", script], 900)


def publish(version: str, image: str = f"docker://{IMAGE}") -> subprocess.CompletedProcess[str]:
    return as_user(f"checkout/broker/flotilla/packaging/publish v{version} packages {image}")


def prepare(stage: Stage) -> None:
    config = {"version": "0.1", "storage": {"filesystem": {"rootdirectory": "/run/blobs"}}, "http": {"addr": REGISTRY}}
    (stage.dir / "registry.yml").write_text(json.dumps(config))
    stage.process("registry", ["docker-registry", "serve", stage.dir / "registry.yml"]).start()
    until("the registry answers", lambda: fetch("_catalog"), 60, ignoring=OSError)

    overlay("/etc")
    Path("/etc/containers/registries.conf").write_text(f'[[registry]]\nlocation = "{REGISTRY}"\ninsecure = true\n')
    sh(f"useradd --no-log-init --user-group --home-dir {HOME} publisher; mkdir -p {HOME}/{{bin,checkout,run,tmp}}")
    sh(f"cp -a --parents docs/deploy broker/flotilla/packaging {HOME}/checkout", repository())
    sh("git init; git -c user.name=A -c user.email=a@example.com commit --allow-empty -m Release", HOME / "checkout")

    (HOME / "bin/gh").write_text(GH)
    sh(f"chmod +x bin/gh; mkdir packages; cp -a '{PACKAGES}'/image-* packages; chown -R publisher: .", HOME)


def set_version(version: str) -> None:
    (HOME / "checkout/Cargo.toml").write_text(f'version = "{version}"\n')
    commit = as_user("git -C checkout rev-parse HEAD").stdout[:8]
    for architecture in MACHINES:
        (HOME / f"packages/image-{architecture}/version").write_text(f"flotilla {version} ({commit})\n")

    sh("rm -f packages/flotilla*", HOME)
    for name in FILES:
        shutil.copy(PACKAGES / name, HOME / "packages" / name.replace(VERSION, version))
    sh("sha256sum flotilla* > SHA256SUMS", HOME / "packages")


def check_refused(law: str, reason: str, done: subprocess.CompletedProcess[str]) -> None:
    is_published = json.loads(fetch("_catalog"))["repositories"] or UPLOADS.exists()
    report.check(law, done.returncode == 1 and reason in done.stderr and not is_published, done.stderr.strip())


def refusals(stage: Stage) -> None:
    set_version(VERSION)
    check_refused("the tag must equal the version", "the tag is v9.9.9", publish("9.9.9"))
    check_refused("the image must have no tag", "without a tag", publish(VERSION, f"docker://{IMAGE}:1"))

    (HOME / "packages" / package("arm64")).write_text("damaged")
    check_refused("a damaged package is refused", "differ from SHA256SUMS", publish(VERSION))

    sh("sed -i 's/)/-dirty)/' packages/image-arm64/version", HOME)
    check_refused("a build with uncommitted changes is refused", "-dirty", publish(VERSION))


def releases(stage: Stage) -> None:
    set_version(CANDIDATE)
    done = as_user(f"checkout/docs/deploy/publish v{CANDIDATE} packages oci:{HOME}/layout")
    report.require("the destination can be a directory", done.returncode == 0, done.stderr[-300:])
    index = json.loads((HOME / "layout/index.json").read_text())
    names = {entry.get("annotations", {}).get("org.opencontainers.image.ref.name") for entry in index["manifests"]}
    report.check("the directory has both images", names >= {CANDIDATE, f"{CANDIDATE}-dev"}, names)

    expected = set()

    for version, new_tags in (CANDIDATE, [CANDIDATE]), (RELEASE, [RELEASE, "latest"]):
        set_version(version)
        done = publish(version)
        report.require(f"{version} is published", done.returncode == 0, done.stderr[-900:] if done.returncode else "")
        report.check_none("the script removes its directory", [str(path) for path in HOME.glob("tmp/tmp.*")])

        expected |= {tag + variant for tag in new_tags for variant in ("", "-dev")}
        tags = read("tags/list")["tags"]
        report.check("the registry has the tags", set(tags) == expected, tags)

        arguments = (HOME / "gh-arguments").read_text().split()
        report.check("the release has the tag", arguments[:3] == ["release", "create", f"v{version}"])
        report.check("only a candidate is a pre-release", ("--prerelease" in arguments) == (version == CANDIDATE))


def files(stage: Stage) -> None:
    stem = f"flotilla-{RELEASE}"
    expected = {name.replace(VERSION, RELEASE) for name in FILES}
    expected |= {f"{stem}.tgz", f"{stem}-kubernetes.tar.gz", f"{stem}-dev-sources.tar"}
    checked = {line.removesuffix(": OK") for line in sh("sha256sum --check SHA256SUMS", UPLOADS).splitlines()}
    report.check("the release has all files, with checksums", checked == expected, sorted(checked))

    for command in f"helm template flotilla {stem}.tgz", f"tar -xOf {stem}-kubernetes.tar.gz":
        used = set(re.findall(r'^[ -]*image: "?([^"\s]+)', sh(command, UPLOADS), re.MULTILINE))
        report.check(f"{command} uses the published image", used == {f"{IMAGE}:{RELEASE}"}, used)


def check_sources(root: Path) -> None:
    published = sh("tar -tf *-dev-sources.tar", UPLOADS)
    listed = re.findall(r"^(\S+)=(?:\d+:)?(\S+)$", (root / "usr/share/doc/SOURCES").read_text(), re.MULTILINE)
    missing = [name for name, version in listed if f"/{name}_{version}.dsc" not in published]
    report.check("the release has the sources of the shell", listed and not missing, missing)


def images(stage: Stage) -> None:
    for variant in "", "-dev":
        index = read(f"manifests/{RELEASE}{variant}")
        report.check(f"latest{variant} is the release", read(f"manifests/latest{variant}") == index)

        listed = {it["platform"]["architecture"]: read(f"manifests/{it['digest']}") for it in index["manifests"]}
        report.require("the tag has an image for each architecture", listed.keys() == MACHINES.keys(), list(listed))

        for architecture, manifest in listed.items():
            check_image(stage.dir / f"{architecture}{variant}", architecture, manifest, is_dev=bool(variant))


def check_image(root: Path, architecture: str, manifest: Any, is_dev: bool) -> None:
    config = read(f"blobs/{manifest['config']['digest']}")
    report.check("the image's config has the architecture", config["architecture"] == architecture)
    report.check("only the variant has a health check", ("Healthcheck" in config["config"]) == is_dev)

    root.mkdir()
    for layer in manifest["layers"]:
        subprocess.run(["tar", "-xz", "-C", root], input=fetch(f"flotilla/blobs/{layer['digest']}"), check=True)
    check_contents(root.name, architecture, root / "usr/local/bin/flotilla", root / "usr/share/doc/flotilla")
    report.check("only the variant has a shell", (root / "bin/sh").exists() == is_dev)

    if is_dev:
        machine = MACHINES[architecture]
        loader = f"lib/{machine}-linux-gnu/ld-linux* --library-path lib/{machine}-linux-gnu"
        said = sh(f"qemu-{machine} {loader} bin/sh -c 'echo $HOSTTYPE'", root).strip()
        report.check("the shell runs", said == machine, said)
        check_sources(root)


if __name__ == "__main__":
    isolate()
    play(prepare, refusals, releases, files, images)
