"""One of three machines is stopped and copied. Later all are lost, and docs/operate/backup.md brings them back."""

import shutil
from functools import partial

import pytest

import linked
from cluster import NOT_YET, ThreeNodes
from linked import WITHIN
from stage import binary, run
from until import until


@pytest.mark.timeout(300)
def test_the_copy_of_one_data_directory_restores_a_cluster(stage, report):
    cluster = ThreeNodes(stage).start().wait_ready()
    here, home, copy = cluster.bootstrap, stage.dir / "data-1", stage.dir / "copy"
    linked.create(here, "orders", 4)
    linked.write(here, "orders", 2_000)
    linked.commit(here, "billing", "orders", 30)
    records = linked.read(here, "orders")
    cluster.wait_no_problems("before the copy")
    cluster.nodes[1].terminate(WITHIN)
    shutil.copytree(home, copy)
    cluster.nodes[1].start()
    linked.write(here, "orders", 10)
    cluster.kill_all()
    for node in cluster.nodes:
        shutil.rmtree(stage.dir / f"data-{node}")

    shutil.copytree(copy, home)
    for name, words in (
        ("manager", ("cluster", "log", "recover", home, "--lost", "102,103", "--metadata-of", home)),
        ("broker", ("log", "recover", home, "--lost", "2,3")),
    ):
        done = run([binary("flotilla"), *words, "--moved", "--yes"])
        report.require(f"the {name} is recovered from the copy", done.returncode == 0, done.stderr)
    cluster.start()
    for node in (102, 103, 2, 3):
        replace = [binary("flotilla"), "cluster", "replace", node, "--http", cluster.http(101)]
        until(f"node {node} gets its new disk", partial(run, replace, check=True), WITHIN, every=0.5, ignoring=NOT_YET)
    cluster.wait_ready().wait_no_problems("after the restore")
    report.check("it has the records of that moment", linked.read(here, "orders") == records)
    report.check("and the offsets", linked.position(here, "billing", "orders")[0] == 30)
