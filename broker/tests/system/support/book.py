"""Builds the documentation site with mdBook 0.5, and checks it.

The site has two books, each with its own SUMMARY.md, sidebar and search: the manual at the root, and the internals in
the folder internals/.

The pages are written for readers of the repository, so they link to files outside docs/. The site gets a page for each
of these files, and needs no repository. If SUMMARY.md names a folder, the site lists all pages in it.

Each link must reach its file and its heading, also in the other book; links to other sites are not followed. Each block
of Rust, and of Go in the guide on workers, must be a part of an example. Each command line of our programs, in any
Markdown file but the changelog, must fit their --help.
"""

import argparse
import os
import re
import shutil
import sys
from collections.abc import Iterator
from dataclasses import dataclass
from html import unescape
from pathlib import Path
from urllib.parse import unquote, urlsplit

sys.dont_write_bytecode = True

import pages  # noqa: E402
import usage  # noqa: E402
from report import Report  # noqa: E402
from stage import repository, run, target_directory  # noqa: E402

DOCS = Path("docs")
LANGUAGES = {".rs": "rust,noplayground", ".py": "python", ".toml": "toml", ".yaml": "yaml", ".service": "ini"}


@dataclass(frozen=True)
class Book:
    title: str
    # The same below docs/ and in the site.
    folder: Path

    @property
    def summary(self) -> Path:
        return DOCS / self.folder / "SUMMARY.md"


MANUAL = Book("Flotilla", Path())
INTERNALS = Book("Flotilla's internals", Path("internals"))
# mdBook empties a book's folder of the site, so the outer book comes first.
BOOKS = (MANUAL, INTERNALS)


def main():
    options = argparse.ArgumentParser(
        prog=".ci/book", description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    options.add_argument("--no-commands", action="store_true", help="skip the check that needs the release programs")
    checks_commands = not options.parse_args().no_commands
    if not shutil.which("mdbook"):
        sys.exit("mdbook is missing\nHint: run .ci/setup, or: cargo install --locked mdbook")

    home = target_directory() / "book"
    shutil.rmtree(home, ignore_errors=True)
    unlisted = Sources(home).write()

    report = Report()
    report.point = "book"
    for book in BOOKS:
        command = ["mdbook", "build", root_of(home, book), "--dest-dir", home / "html" / book.folder]
        built = run(command, within=300, env={"MDBOOK_LOG": "warn", "MDBOOK_BOOK__TITLE": book.title})
        is_clean = not built.returncode and not built.stderr
        report.check(f"mdbook has no warning for {book.summary}", is_clean, built.stderr)
    report.check_none("each page of docs/ is in its book's SUMMARY.md", unlisted)
    report.check_none("links reach their files and headings", list(broken_links(home / "html")))
    report.check_none("each block of Rust is a part of an example", list(untested("rust", "*/examples/*.rs", "docs/*.md")))
    untested_go = untested("go", "docs/workers/*.go", "docs/job-workers.md")
    report.check_none("each block of Go in job-workers.md is a part of a worker", list(untested_go))
    report.check_none("job-workers.md links to the tested workers", list(workers_not_linked()))
    if checks_commands:
        check_commands(report)
    report.note("the site", home / "html/index.html")
    report.summary()
    return 1 if report.failed else 0


def root_of(home: Path, book: Book) -> Path:
    """The folder with a book's book.toml and src/."""
    return home / (book.folder.name or "manual")


class Sources:
    """What mdBook reads: the pages of docs/, and all files that links lead to from there."""

    def __init__(self, home: Path) -> None:
        self.home = home
        self.files = pages.files()
        self.paths = {*self.files, *(folder for path in self.files for folder in path.parents)}
        # The book of each file that a link has reached.
        self.books: dict[Path, Book] = {}

    def write(self) -> list[str]:
        """Returns the pages that the SUMMARY.md of their book lacks."""
        summaries = {}
        listed = set()
        for book in BOOKS:
            summaries[book] = self.summary(book)
            listed |= {book.summary, *(path for path, owner in self.books.items() if owner == book)}

        for path in pages.files(DOCS):
            if not is_page(path):
                self.reach(path, MANUAL)

        # A file that both books link to belongs to the manual, so the manual's pages are written first.
        written: set[Path] = set()
        while waiting := [path for path in self.books if path not in written]:
            path = min(waiting, key=lambda path: BOOKS.index(self.books[path]))
            self.copy(path)
            written.add(path)

        for book, summary in summaries.items():
            others = [path for path, owner in self.books.items() if owner == book and path not in listed]
            summary += "- [Files of the repository]()\n"
            for path in sorted(filter(is_page, others)):
                summary += f"  - [{path}]({self.place_in_book(path)})\n"
            (root_of(self.home, book) / "src/SUMMARY.md").write_text(summary, encoding="utf-8")
            for name in ("book.toml", "book.css"):
                shutil.copy(repository() / DOCS / name, root_of(self.home, book))

        return [str(path) for path in pages.files("docs/*.md") if path not in listed]

    def summary(self, book: Book) -> str:
        """The book's SUMMARY.md, with the pages of each folder that it names."""
        base = book.summary.parent

        def with_pages(line: re.Match[str]) -> str:
            inside = self.inside(base / line[1])
            return line[0] + "".join(f"\n  - [{title(path)}]({path.relative_to(base)})" for path in inside)

        self.reach(book.summary, book)
        complete = re.sub(r"^- \[.*\]\((.*/)\)$", with_pages, pages.read(book.summary), flags=re.MULTILINE)
        return self.relink(book.summary, complete)

    def reach(self, path: Path, linked_from: Book) -> None:
        """A file in docs/ belongs to the book of its folder, and any other file to the first book that links to it."""
        around = [book for book in BOOKS if path.is_relative_to(DOCS / book.folder)]
        self.books.setdefault(path, around[-1] if around else linked_from)

    def copy(self, path: Path) -> None:
        copy = root_of(self.home, self.books[path]) / "src" / self.place_in_book(path)
        copy.parent.mkdir(parents=True, exist_ok=True)
        if is_page(path):
            copy.write_text(self.page(path), encoding="utf-8")
        else:
            shutil.copy(repository() / path, copy)

    def inside(self, folder):
        return sorted(path for path in self.paths if path.parent == folder and path != folder)

    def page(self, path):
        if path not in self.files:
            links = "".join(f"- [{title(child)}]({child.name})\n" for child in self.inside(path))
            return self.relink(path, f"# {path}\n\n{links}")
        if path.suffix == ".md":
            return self.relink(path, pages.read(path))
        return f"# {path}\n\n``````{LANGUAGES.get(path.suffix, 'text')}\n{pages.read(path).rstrip()}\n``````\n"

    def relink(self, source, page):
        folder = source.parent if source in self.files else source

        def on_site(target):
            name, mark, heading = target.partition("#")
            path = Path(os.path.normpath(folder / name))
            if not name or path not in self.paths:
                return target
            if path / "README.md" in self.paths:
                path /= "README.md"
            self.reach(path, self.books[source])
            return os.path.relpath(self.place(path), self.place(source).parent) + mark + heading

        return pages.relink(page, on_site)

    def place(self, path: Path) -> Path:
        """Where a file or a folder of the repository is in the site."""
        return self.books[path].folder / self.place_in_book(path)

    def place_in_book(self, path: Path) -> Path:
        base = DOCS / self.books[path].folder
        place = path.relative_to(base) if path.is_relative_to(base) else "repository" / path
        # Web servers hide names that begin with a dot.
        place = Path(*(part.lstrip(".") for part in place.parts))
        if path.name == "README.md":
            return place.with_name("index.md")
        if path not in self.files:
            return place / "index.md"
        return place if path.suffix == ".md" or not is_page(path) else place.with_name(f"{place.name}.md")


def is_page(path):
    """Folders and texts become pages. Pictures and other bytes stay as they are."""
    try:
        return (repository() / path).is_dir() or (path.suffix != ".svg" and "\0" not in pages.read(path))
    except UnicodeDecodeError:
        return False


def title(path):
    return pages.read(path).partition("\n")[0].removeprefix("# ") if path.suffix == ".md" else path.name


def broken_links(site):
    """Yields the links of the HTML files that miss their file or their heading, or that leave the folder."""
    site = site.resolve()
    texts = {path: path.read_text(encoding="utf-8") for path in site.rglob("*.html")}
    for path, text in texts.items():
        for link in re.findall(r'<(?:a|img|source)\b[^>]*? (?:href|src|srcset)="([^"]*)"', text):
            url = urlsplit(unescape(link))
            if url.scheme:
                continue
            target = (path.parent / unquote(url.path)).resolve() if url.path else path
            has_heading = not url.fragment or f' id="{unquote(url.fragment)}"' in texts.get(target, "")
            if not (target.is_file() and target.is_relative_to(site) and has_heading):
                yield f"{path.relative_to(site)}: {link}"


def untested(wanted: str, sources: str, documents: str) -> Iterator[str]:
    examples = " ".join(word for path in pages.files(sources) for word in pages.read(path).split())
    for path in pages.files(documents):
        for language, code in pages.blocks(pages.read(path)):
            if language == wanted and " ".join(code.split()) not in examples:
                yield f"{path}: {code.splitlines()[0]}"


def workers_not_linked() -> Iterator[str]:
    page = pages.read(DOCS / "job-workers.md")
    return (str(path) for path in pages.files("docs/workers/*") if f"]({path.relative_to(DOCS)})" not in page)


def check_commands(report):
    documents = pages.files("*.md", ":!CHANGELOG.md")
    lines = [(path, words) for path in documents for words in usage.command_lines(pages.read(path))]
    mistakes = [f"{path}: {' '.join(words)}: {why}" for path, words in lines if (why := usage.mistake(words))]
    report.check_none(f"{len(lines)} command lines fit the programs' --help", mistakes)


if __name__ == "__main__":
    sys.exit(main())
