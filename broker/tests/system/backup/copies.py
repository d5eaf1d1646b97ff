"""Cold copies of data directories, and the three ways in which a cluster returns to one."""

import os
import shutil
from pathlib import Path

from recovery.site import Site
from stage import binary, run


class ColdCopy:
    """Copies the directories of nodes that are stopped."""

    def __init__(self, site: Site, folder: Path, nodes: list[int]) -> None:
        self.folder = folder
        self.nodes = nodes
        self.ports = site.ports
        for node in nodes:
            _copy(site.data(node), folder / str(node), keeps_identity=True)

    def start_moved(self, site: Site) -> None:
        """Starts a site on copies of all nodes. The nodes notice that their directories were copied."""
        self._install(site, keeps_identity=False)
        site.start("--moved")

    def start_in_place(self, site: Site) -> None:
        """Starts a site as after the rollback of its volumes to a snapshot, which the nodes cannot notice."""
        self._install(site, keeps_identity=True)
        site.start()

    def start_recovered(self, site: Site) -> None:
        """Starts three nodes on the copy of node 1, with the steps of docs/operate/backup.md."""
        self._install(site, keeps_identity=False, only=1)
        home = site.data(1)
        manager = ("cluster", "log", "recover", home, "--lost", "102,103", "--metadata-of", home)
        broker = ("log", "recover", home, "--lost", "2,3")
        for words in (manager, broker):
            run([binary("flotilla"), *words, "--moved", "--yes"], check=True)

        site.launch(site.nodes)
        for node in (102, 103, 2, 3):
            site.insist("cluster", "replace", node, "--http", site.address(1, "manager-http"))
        site.wait_caught_up()

    def delete(self) -> None:
        shutil.rmtree(self.folder)

    def _install(self, site: Site, keeps_identity: bool, only: int | None = None) -> None:
        site.lose_disks()
        # The metadata in the copy contains the addresses that the nodes had.
        site.ports = self.ports
        for node in [only] if only else self.nodes:
            _copy(self.folder / str(node), site.data(node), keeps_identity)


def _copy(source: Path, destination: Path, keeps_identity: bool) -> None:
    """A node recognises its directory by the inodes of the LOCK files, which a hard link preserves."""

    def copy_file(old: str, new: str) -> None:
        if keeps_identity and Path(old).name == "LOCK":
            os.link(old, new)
        else:
            shutil.copy2(old, new)

    # A node creates its reserve of disk space again.
    shutil.copytree(source, destination, copy_function=copy_file, ignore=shutil.ignore_patterns("ballast"))
