"""The libraries of Java programs. Maven downloads them once."""

import shutil
from pathlib import Path

from stage import installing, repository, run, target_directory


@installing("maven")
def classpath(source):
    """The classpath for `source`, a directory beside this file with a pom.xml. None if java or mvn is missing."""
    pom = repository() / "broker/tests/system/support" / source / "pom.xml"
    home = target_directory() / "e2e" / source
    if shutil.which("java") is None:
        return None
    installed = home / "pom.xml"
    if not installed.exists() or installed.read_text() != pom.read_text():
        if shutil.which("mvn") is None:
            return None
        shutil.rmtree(home, ignore_errors=True)
        copy = ["dependency:copy-dependencies", f"-DoutputDirectory={home}"]
        run(["mvn", "-q", "-B", "-f", pom, *copy], within=400, check=True)
        shutil.copy(pom, installed)
    return f"{home}/*"


def short_lived(libraries: str, *words: object) -> list[object]:
    """The command for a program that runs only a short time."""
    quiet = "-Dorg.slf4j.simpleLogger.defaultLogLevel=warn"
    return ["java", "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", quiet, "-cp", libraries, *words]


def compiled(libraries: str, source: Path, directory: Path) -> str:
    """Compiles a program into `directory`, and returns its classpath."""
    compiler = ["com.sun.tools.javac.Main", "-proc:none", "-d", directory]
    run(short_lived(libraries, *compiler, source), within=180, check=True)
    return f"{directory}:{libraries}"
