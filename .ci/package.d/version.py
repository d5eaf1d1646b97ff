"""Builds a tiny program with the build script of `flotilla`, in each kind of checkout, and reads its commit."""

import os
import shutil

from network import sh
from stage import repository, run
from story import play, report

CRATE = "broker/flotilla"
SOURCES = {
    ".gitignore": "target\n",
    "Cargo.toml": f'[workspace]\nresolver = "2"\nmembers = ["{CRATE}"]\n',
    f"{CRATE}/Cargo.toml": '[package]\nname = "flotilla"\nversion = "1.2.3"\nedition = "2024"\n',
    f"{CRATE}/src/main.rs": 'fn main() { print!(env!("VERSION_WITH_COMMIT")); }\n',
}


def commit(checkout):
    """Makes a commit, and returns what the program must print for that commit."""
    sh("git add --all; git -c user.name=test -c user.email=test@invalid commit -q --allow-empty -m next", checkout)
    return f"1.2.3 ({sh('git rev-parse HEAD', checkout)[:8]})"


def check(law, checkout, expected, variables=""):
    printed = sh(f"{variables} cargo run --quiet", checkout)
    report.check(law, printed == expected, printed)

    second_build = sh(f"{variables} cargo build --verbose 2>&1", checkout)
    report.check("a second build compiles nothing", "Fresh flotilla" in second_build, second_build.split()[0])


def clone(stage):
    home = stage.dir / "clone"
    (home / CRATE / "src").mkdir(parents=True)
    for name, text in SOURCES.items():
        (home / name).write_text(text)
    for name in "build.rs", "archived-commit", ".gitattributes":
        shutil.copy(repository() / CRATE / name, home / CRATE)
    sh("git init -q -b topic/first; cargo generate-lockfile --offline", home)

    check("the program prints the commit", home, commit(home))
    check("the program follows a new commit", home, commit(home))

    expected = commit(home)
    sh("git pack-refs --all", home)
    check("the branch may be packed", home, expected)
    check("the program follows a new commit on a packed branch", home, commit(home))

    sh("git checkout -q --detach HEAD~", home)
    check("the program follows a checkout", home, expected)


def worktree(stage):
    home = stage.dir / "worktree"
    sh(f"git worktree add -q -b second '{home}'", stage.dir / "clone")

    check("the program prints the worktree's commit", home, commit(home))
    check("the program follows a new commit", home, commit(home))


def installed(stage):
    home = stage.dir / "clone"
    expected = commit(home)

    sh(f"CARGO_HOME=$PWD/cargo cargo install --quiet --git 'file://{home}' flotilla", stage.dir)
    printed = sh("cargo/bin/flotilla", stage.dir)
    report.check("cargo install --git finds the commit", printed == expected, printed)


def without_git(stage):
    """Both copies are inside an unrelated repository."""
    home = stage.dir / "clone"
    outer = stage.dir / "unrelated"
    expected = commit(home)
    sh(f"git init -q '{outer}'")
    commit(outer)

    sh(f"git archive --prefix archive/ HEAD | tar -xC '{outer}'", home)
    check("a source archive contains its commit", outer / "archive", expected)

    copy = shutil.copytree(home, outer / "copy", ignore=shutil.ignore_patterns(".git", "target"))
    check("a plain copy has no commit", copy, "1.2.3 (unknown commit)")
    check("the variable sets the commit", copy, "1.2.3 (01234567)", "FLOTILLA_COMMIT=0123456789abcdef")
    check("the variable can mark changes", copy, "1.2.3 (01234567-dirty)", "FLOTILLA_COMMIT=01234567-dirty")

    refused = run(["cargo", "build", "--manifest-path", copy / "Cargo.toml"], 300, {"FLOTILLA_COMMIT": "main"})
    report.check("a branch name is refused", refused.returncode and "hexadecimal digits" in refused.stderr)


def own_targets(stage):
    """Each checkout needs a target directory of its own."""
    for name in "CARGO_TARGET_DIR", "FLOTILLA_COMMIT":
        os.environ.pop(name, None)


if __name__ == "__main__":
    play(own_targets, clone, worktree, installed, without_git)
