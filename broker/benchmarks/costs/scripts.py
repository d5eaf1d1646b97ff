"""The data on the nodes, a step for every operation, and the targets. See steps.py for the form of a script."""

from dataclasses import dataclass

# Every node has this data. The queue `mail` has `$jobs` failed, scheduled and waiting jobs each.
FIXTURE = """
    flotilla queue create mail --max-fetch 0 --lock 1h
    flotilla queue send mail --id succeeded job
    flotilla queue work mail --count 1 -- true
    fail mail $jobs
    schedule mail $jobs
    send mail $jobs
    flotilla queue create orders --ordered
    send orders $jobs --key=busy
    flotilla queue create bulk --max-fetch 0
    sqs CreateQueue {"QueueName": "tasks", "Attributes": {"VisibilityTimeout": "3600"}}
    send tasks $jobs
    flotilla topic create lines transfers --partitions 1
    send lines $jobs
    broker POST /consumers {"topic": "lines", "consumer": "reader"}
"""

# For each part: the usual size, and the script that adds so much to the fixture. `jobs` enlarges the fixture itself.
GROWTH = {
    "jobs": (10_000, ""),
    "topics": (100, 'repeat $size broker POST /topics {"name": "topic-#", "partitions": 1}'),
    "groups": (100, 'repeat $size broker POST /consumers {"topic": "lines", "consumer": "group-#"}'),
    "queues": (100, 'repeat $size broker POST /queues {"name": "queue-#"}'),
    "acls": (1_000, "add_acls $size"),
}

# `$bulk` is a tenth of `$jobs`.
EVERY_OPERATION = """
    flotilla topic create new-$n --partitions 1
    flotilla topic alter new-$n --config retention.ms=86400000
    flotilla produce new-$n record
    flotilla topic produce lines record
    flotilla topic trim new-$n --to end --yes
    flotilla topic delete new-$n --yes
    flotilla topic list
    flotilla topic describe lines
    flotilla consume lines --last 10
    flotilla topic consume lines --offset 0 --count 10
    broker POST /topics {"name": "posted-$n", "partitions": 1}
    broker PATCH /topics/posted-$n {"partitions": 2}
    broker DELETE /topics/posted-$n
    broker GET /topics
    broker GET /topics?details=true
    broker GET /topics/lines
    broker POST /producers
    broker POST /topics/lines/messages record
    broker POST /topics/lines/batch {"messages": [{"value": "first"}, {"value": "second"}]}
    broker GET /topics/lines/messages?consumer=reader&max=10
    broker GET /topics/lines/size?consumer=reader
    broker POST /topics/lines/search {"from": "1h", "max": 10}

    flotilla group reset-offsets new-$n --topic lines --to earliest
    flotilla group alter new-$n --config consumer.session.timeout.ms=50000
    flotilla group configs new-$n
    flotilla group delete new-$n --yes
    - flotilla group reset-offsets brief-$n --topic lines --to earliest
    flotilla group delete-offsets brief-$n --topic lines --yes
    flotilla group list
    flotilla group describe reader
    flotilla group describe mail
    broker POST /consumers {"topic": "lines", "consumer": "posted-$n"}
    broker POST /groups/posted-$n/offsets {"to": "latest"}
    broker PATCH /groups/posted-$n {"configs": {"consumer.session.timeout.ms": "50000"}}
    broker DELETE /groups/posted-$n
    broker GET /groups
    broker GET /groups?contains=reader
    broker GET /groups/mail

    flotilla queue create created-$n
    flotilla queue create created-$n --rate 10/s --max-running 5
    flotilla queue delete created-$n --yes
    broker POST /queues {"name": "queued-$n"}
    broker GET /queues/queued-$n
    broker DELETE /queues/queued-$n
    flotilla queue list
    flotilla queue describe mail
    flotilla queue describe orders
    broker GET /queues
    flotilla queue pause mail
    flotilla queue resume mail
    broker POST /queues/mail/pause
    broker POST /queues/mail/resume

    flotilla queue send mail --id new-$n job
    flotilla queue cancel mail --id new-$n
    flotilla queue work mail --count 1 -- true
    broker POST /topics/mail/leases?consumer=mail&wait_ms=20000
    broker POST /topics/mail/acks?consumer=mail {"accept": ["$receipt"]}
    broker POST /leases?queues=mail&wait_ms=20000
    - broker POST /topics/mail/acks?consumer=mail {"accept": ["$receipt"]}
    flotilla queue jobs mail --max 10
    flotilla queue jobs mail --max 10 --state failed
    flotilla queue show mail $failed
    flotilla queue show mail --id succeeded
    broker GET /topics/mail/jobs?consumer=mail&max=10&state=waiting
    broker GET /topics/mail/jobs?consumer=mail&max=10&state=scheduled
    broker GET /topics/mail/jobs?consumer=mail&max=10&state=running
    broker GET /topics/mail/jobs?consumer=mail&max=10&state=delayed&order=due
    broker GET /topics/mail/jobs?consumer=mail&max=10&order=newest
    broker GET /topics/mail/dead-letters?consumer=mail&max=10&order=newest
    broker GET /topics/mail/dead-letters?consumer=mail&max=10
    broker GET /queues/mail/jobs?id=succeeded
    broker GET /queues/mail/jobs/$failed
    flotilla queue retry mail $scheduled
    flotilla queue cancel mail $scheduled
    flotilla queue redrive mail $failed
    flotilla group redrive mail $failed
    flotilla queue discard mail $failed --yes
    broker POST /queues/mail/retry?job=$scheduled
    broker POST /topics/mail/cancel?consumer=mail&job=$scheduled
    broker POST /topics/mail/redrive?consumer=mail&job=$failed
    broker POST /topics/mail/discard?consumer=mail&job=$failed
    - send orders 1 --key=rare
    broker GET /topics/orders/jobs?consumer=orders&key=rare
    flotilla queue cancel orders --key rare

    - fail bulk $bulk
    * flotilla queue redrive bulk
    * flotilla queue purge bulk --yes
    - fail bulk $bulk
    * flotilla queue discard bulk --all --yes
    - send bulk $bulk --delay=1h
    * broker POST /queues/bulk/retry?all=true
    * broker POST /queues/bulk/purge

    sqs CreateQueue {"QueueName": "sqs-$n"}
    - send sqs-$n $bulk
    * sqs PurgeQueue {"QueueUrl": "sqs-$n"}
    sqs DeleteQueue {"QueueUrl": "sqs-$n"}
    sqs ListQueues {}
    sqs ListQueues {"QueueNamePrefix": "tasks"}
    sqs GetQueueUrl {"QueueName": "tasks"}
    sqs ListDeadLetterSourceQueues {"QueueUrl": "tasks"}
    sqs GetQueueAttributes {"QueueUrl": "tasks", "AttributeNames": ["All"]}
    sqs SetQueueAttributes {"QueueUrl": "tasks", "Attributes": {"VisibilityTimeout": "100$n"}}
    sqs TagQueue {"QueueUrl": "tasks", "Tags": {"team": "mail"}}
    sqs ListQueueTags {"QueueUrl": "tasks"}
    sqs UntagQueue {"QueueUrl": "tasks", "TagKeys": ["team"]}
    sqs SendMessage {"QueueUrl": "tasks", "MessageBody": "job"}
    sqs SendMessageBatch {"QueueUrl": "tasks", "Entries": [{"Id": "1", "MessageBody": "job"}]}
    sqs ReceiveMessage {"QueueUrl": "tasks", "WaitTimeSeconds": 20}
    sqs ChangeMessageVisibility {"QueueUrl": "tasks", "ReceiptHandle": "$receipt", "VisibilityTimeout": 60}
    sqs DeleteMessage {"QueueUrl": "tasks", "ReceiptHandle": "$receipt"}
    - sqs ReceiveMessage {"QueueUrl": "tasks", "WaitTimeSeconds": 20}
    sqs ChangeMessageVisibilityBatch {"QueueUrl": "tasks", "Entries": [\
{"Id": "1", "ReceiptHandle": "$receipt", "VisibilityTimeout": 60}]}
    sqs DeleteMessageBatch {"QueueUrl": "tasks", "Entries": [{"Id": "1", "ReceiptHandle": "$receipt"}]}
    sqs AddPermission {} => 400
    sqs RemovePermission {} => 400
    - sqs CreateQueue {"QueueName": "dead-$n"}
    - sqs CreateQueue {"QueueName": "moved-$n", "Attributes": {"RedrivePolicy": \
"{\\"deadLetterTargetArn\\": \\"arn:dead-$n\\", \\"maxReceiveCount\\": 1}"}}
    - send dead-$n 100
    sqs StartMessageMoveTask {"SourceArn": "arn:dead-$n", "DestinationArn": "arn:moved-$n", \
"MaxNumberOfMessagesPerSecond": 1}
    sqs ListMessageMoveTasks {"SourceArn": "arn:dead-$n"}
    sqs CancelMessageMoveTask {"TaskHandle": "$task"}
    - sqs DeleteQueue {"QueueUrl": "dead-$n"}
    - sqs DeleteQueue {"QueueUrl": "moved-$n"}

    - open_transaction teller transfers
    flotilla transaction list
    flotilla transaction describe teller
    broker GET /transactions
    flotilla transaction abort teller
    - open_transaction teller transfers
    broker DELETE /transactions/teller

    flotilla user create ann --new-password-file $password_file
    flotilla user list
    flotilla user key create ann --json
    flotilla user key list
    flotilla user key delete $key --yes
    flotilla acl allow ann read --topic lines
    flotilla acl deny ann write --topic lines
    flotilla acl list
    flotilla acl remove ann read,write --topic lines
    flotilla quota set ann --write 1M
    flotilla quota list
    flotilla quota remove ann
    flotilla cluster superuser ann
    - flotilla cluster superuser ann --undo
    flotilla user delete ann --yes
    broker PUT /users/bob {"password": "only for this benchmark"}
    broker GET /users
    broker GET /access-keys
    broker POST /access-keys {"user": "bob"}
    broker DELETE /access-keys/$key
    broker PATCH /acls {"add": [\
{"user": "bob", "effect": "allow", "operation": "read", "resource": "topic", "name": "new-$n"}]}
    broker GET /acls
    manager PUT /v1/superusers/bob
    manager DELETE /v1/superusers/bob
    broker DELETE /users/bob
    manager GET /v1/accounts
    manager POST /v1/accounts {"Rules": {"add": [], "remove": []}}
    manager DELETE /v1/access
    flotilla cluster access on
    - flotilla cluster access off
    manager PUT /v1/access
    - flotilla cluster access $access
    manager GET /v1/logout => 401

    flotilla cluster status
    flotilla cluster brokers
    flotilla cluster partitions
    flotilla cluster clients
    flotilla cluster events
    flotilla cluster rebalance --dry-run
    flotilla cluster config set num.partitions=2
    flotilla cluster config
    flotilla cluster config list
    flotilla cluster config get num.partitions
    flotilla cluster config reset num.partitions
    flotilla cluster-id
    broker GET /
    broker GET /brokers
    broker GET /brokers/1
    broker GET /healthz
    broker GET /readyz
    broker GET /metrics
    broker GET /openapi.yaml
    manager GET /
    manager GET /cluster
    manager GET /healthz
    manager GET /readyz
    manager GET /metrics
    manager GET /openapi.yaml
    manager GET /v1/status
    manager GET /v1/brokers
    manager GET /v1/brokers/1/draining
    manager GET /v1/clients
    manager GET /v1/events
    manager GET /v1/groups
    manager GET /v1/me
    manager GET /v1/rebalance
    manager GET /v1/topics?limit=5
    manager GET /v1/partitions?limit=5
    manager GET /v1/topics/lines/partitions/0
    manager GET /v1/configs
    manager PATCH /v1/configs?set=log.retention.ms%3D100${n}d
    manager POST /v1/configs/confirm
    manager POST /v1/data/topics {"name": "relayed-$n", "partitions": 1}
    manager PATCH /v1/data/topics/relayed-$n {"configs": {"retention.ms": "1h"}}
    manager GET /v1/data/topics/relayed-$n
    manager DELETE /v1/data/topics/relayed-$n
    manager PUT /v1/data/users/carl {"password": "only for this benchmark"}

    * flotilla log verify $data
    * flotilla cluster log verify $data/manager
    flotilla log dump $data --topic transfers --partition 0
    flotilla config check
    flotilla completions bash
    flotilla man $dir/man
    flotilla certs init --dir $dir/certs-$n
    flotilla certs node 1 --dir $dir/certs-$n
    flotilla certs client ann --dir $dir/certs-$n
    flotilla certs copy 1 --dir $dir/certs-$n --to $dir/copy-$n
"""

# The reasons why operations cannot be timed, each with patterns for those operations.
NOT_TIMED = {
    "starts a node, which `--start` and `--restart` measure": ["flotilla serve"],
    "runs for a given time": ["flotilla bench", "flotilla verify"],
    "needs a stopped node": ["flotilla *log migrate", "flotilla *log recover"],
    "needs `flotilla dev`": ["flotilla dev*", "manager * /v1/dev*"],
    "needs old data and a lost node": ["flotilla cluster upgrade-without", "manager PUT /v1/nodes/{id}/feature-level"],
    "needs a config file that awaits confirmation": ["flotilla cluster config confirm"],
    "needs Kubernetes": ["flotilla cluster roll"],
    "needs a backup, whose uploads would add to all figures; see `--bucket`": ["flotilla backup *", "flotilla restore"],
    "needs a second cluster and a running link; see `--links`": ["flotilla link *"],
    "needs further nodes; see `--moves`": [
        *(f"flotilla cluster {word}" for word in ("drain", "demote", "decommission", "replace", "*-manager")),
        *(f"manager {method} /v1/{path}/*" for method in ("PUT", "DELETE") for path in ("brokers", "managers")),
        "manager PUT /v1/nodes/{id}/disk",
    ],
}


@dataclass(frozen=True)
class Comparison:
    """Two nodes of different sizes, with a script that fills them, and the limit for a ratio of CPU times.

    Each timed step of `script` is compared with the same step on the small node. With `has_pairs`, only the large node
    runs, and the first timed step is compared with the second, the third with the fourth, and so on.
    """

    what: str
    sizes: tuple[int, int]
    setup: str
    limit: float
    script: str
    has_pairs: bool = False


MAIL = "flotilla queue create mail --max-fetch 0"
QUEUES = f"{MAIL}\n{GROWTH['queues'][1]}"
QUEUE_COUNTS = (0, 1_000)
# The limit for the disk space of the additional queues.
QUEUES_MIB = 50

TARGETS = [
    Comparison(
        "dead letters",
        sizes=(10, 100_000),
        setup=f"""
            {MAIL}
            flotilla queue send mail --id succeeded job
            flotilla queue work mail --count 1 -- true
            fail mail $size
        """,
        limit=2,
        script="""
            broker GET /queues/mail/jobs?id=succeeded
            broker GET /queues/mail/jobs/$failed
            broker POST /topics/mail/discard?consumer=mail&job=$failed
            broker POST /topics/mail/redrive?consumer=mail&job=$failed
            - flotilla queue purge mail --yes
        """,
    ),
    Comparison(
        "waiting jobs",
        sizes=(0, 1_000_000),
        setup=f"{MAIL}\nschedule mail 1\nsend mail $size",
        limit=3,
        script="""
            broker GET /topics/mail/jobs?consumer=mail&state=scheduled
            broker GET /topics/mail/jobs?consumer=mail&state=delayed&order=due
            broker GET /topics/mail/jobs?consumer=mail&state=running&order=newest
        """,
    ),
    Comparison(
        "queues",
        sizes=QUEUE_COUNTS,
        setup=QUEUES,
        limit=2,
        script="""
            - sqs CreateQueue {"QueueName": "sqs-$n"}
            sqs DeleteQueue {"QueueUrl": "sqs-$n"}
            - fail mail 1
            broker POST /topics/mail/redrive?consumer=mail
            - flotilla queue purge mail --yes
        """,
    ),
    Comparison("queues", QUEUE_COUNTS, QUEUES, 2, "flotilla queue list\nbroker GET /queues", has_pairs=True),
    Comparison(
        "jobs (1,000 in a batch)",
        sizes=(0, 10_000),
        setup=f"""
            {MAIL}
            flotilla queue create orders --ordered
            flotilla queue create reminders
            sqs CreateQueue {{"QueueName": "failed"}}
            sqs CreateQueue {{"QueueName": "tasks"}}
            flotilla group alter tasks --config errors.deadletterqueue.topic.name=failed
        """,
        limit=3,
        script="""
            - fail tasks $size
            - fail mail $size
            flotilla queue redrive tasks
            flotilla queue redrive mail
            - flotilla queue purge tasks --yes
            - fail tasks $size
            flotilla queue discard tasks --all --yes
            flotilla queue purge mail --yes
            - send orders $size --key=ann
            flotilla queue cancel orders --key ann
            - send orders $size --key=ann
            flotilla queue purge orders --yes
            - name_jobs $size
            - broker POST /topics/reminders/batch $new_jobs
            broker POST /topics/reminders/batch $replacements
            - name_jobs $size
            broker POST /topics/reminders/batch $new_jobs
        """,
        has_pairs=True,
    ),
    Comparison(
        "dead letters",
        sizes=(10, 100_000),
        setup=f"{MAIL}\nfail mail $size",
        limit=2,
        script="""
            flotilla queue list
            flotilla queue describe mail
            flotilla group describe mail
            flotilla queue show mail $failed
            flotilla queue discard mail $failed --yes
            flotilla queue redrive mail $failed
            - flotilla queue purge mail --yes
        """,
    ),
]
