"""The programs of clients/README.md: their sources, and how to start them."""

import sys

from stage import repository, target_directory

SCRIPTS = repository() / "broker/tests/system/support/clients"
BUILT = target_directory() / "e2e/clients"
# Each client with its program, and with the tool that .ci/setup needs to install it.
CLIENTS = {
    "aiokafka": ([sys.executable, SCRIPTS / "aiokafka/script.py"], "python3"),
    "KafkaJS": (["node", SCRIPTS / "kafkajs/script.js"], "npm"),
    "franz-go": ([BUILT / "go/franz-go"], "go"),
    "sarama": ([BUILT / "go/sarama"], "go"),
    "kafka-go": ([BUILT / "go/kafka-go"], "go"),
    "rskafka": ([BUILT / "rskafka/debug/rskafka-script"], "cargo"),
}
