"""Apicurio Registry from Maven. It keeps its schemas in memory, and has Confluent's API below a path."""

import shutil
import tarfile
from pathlib import Path

from schemas.registry import WITHIN, Registry
from stage import Stage, http_get, run, target_directory
from until import until

VERSION = "2.3.1.Final"
ARTIFACT = f"io.apicurio:apicurio-registry-app:{VERSION}:tar.gz:all"


def install() -> Path | None:
    """Returns the runner jar, which it downloads once (101 MB), or None without Java and Maven."""
    if not (shutil.which("java") and shutil.which("mvn")):
        return None

    home = target_directory() / "e2e" / f"apicurio-{VERSION}"
    if not home.exists():
        partial = home.with_name(f"{home.name}.partial")
        copy = ["dependency:copy", f"-Dartifact={ARTIFACT}", f"-DoutputDirectory={partial}"]
        run(["mvn", "-q", "-B", *copy], within=400, check=True)

        (archive,) = partial.glob("*.tar.gz")
        with tarfile.open(archive) as packed:
            packed.extractall(partial)
        archive.unlink()
        partial.rename(home)

    return next(home.rglob("*-runner.jar"))


class Apicurio(Registry):
    def __init__(self, stage: Stage, jar: Path) -> None:
        super().__init__(stage)
        self.url += "/apis/ccompat/v6"

        settings = ["-Dquarkus.http.host=127.0.0.1", f"-Dquarkus.http.port={self.port}"]
        self.process = stage.process("apicurio", ["java", "-XX:TieredStopAtLevel=1", *settings, "-jar", jar])

    def start(self, _: str) -> None:
        self.process.start()
        until("Apicurio answers", lambda: http_get(f"{self.url}/subjects")[0] == 200, WITHIN, ignoring=OSError)
