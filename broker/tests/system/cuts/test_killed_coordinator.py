"""The broker that coordinates a producer's transactions is killed, while a backup and a link take cuts."""

from contextlib import closing

from raw_client import TRANSACTION
from system.backup.case import Case

from .bank import Bank, create_topics, transactional_id
from .checks import Standby, check_promotion, check_restore, check_resumes


def test_cuts_continue_with_the_next_leader(case: Case) -> None:
    source = case.start(size=3)
    create_topics(source)
    standby = Standby(case, source)

    with Bank(source) as bank:
        bank.work()
        source.wait_backed_up()

        for branch in range(2):
            source.start()
            with closing(source.raw_client()) as client:
                source.nodes[client.coordinator(transactional_id(branch), TRANSACTION)].kill()
            standby.wait_shown(bank)

        bank.lose_site()

    check_promotion(case, standby)
    check_resumes(case, standby.site)

    spare = case.spare()
    check_restore(case, bank, spare)
    check_resumes(case, spare)
