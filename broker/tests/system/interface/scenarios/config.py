"""`flotilla config check`."""

from stage import Stage

from ..observer import Observer


def play(observer: Observer, stage: Stage) -> None:
    file = stage.dir / "flotilla.toml"
    file.write_text("id = 2\n")
    observer.command("flotilla config check", "--config", file, "--json", filled=".id.value")
    file.write_text("ids = 2\n")
    observer.command("flotilla config check", "--config", file, case="unknown key", status=2)
