"""An action does what its dialog says, to the row that is shown."""

import pytest
from confluent_kafka import KafkaError, KafkaException
from confluent_kafka.admin import AdminClient

from console.visitor import WITHIN

from .steps import lease, listed, produce, reject

pytestmark = pytest.mark.timeout(300)


def test_a_reset_covers_and_counts_the_stored_records_of_all_partitions(node, api, visitor):
    api("POST", "/topics", name="orders", partitions=3)
    produce(node, "orders", [{"value": "order", "partition": number % 3} for number in range(600)])
    api("POST", "/groups/billing/offsets", to="10", topic="orders", partition=0)

    visitor.visit("#/groups/billing")
    visitor.click("Reset offsets")
    visitor.submit(to="latest", topic="orders")
    visitor.reads("the records of partitions without a commit", ".preview", "will skip 590 records.")

    node.run("topic", "trim", "orders", "--to", 50, "--yes")
    visitor.click("Preview")
    visitor.reads("only the records that are still stored", ".preview", "will skip 450 records.")
    visitor.is_refused("that a partition does not exist", "Topic 'orders' has no partition 7", partition=7)
    visitor.click("Cancel", "dialog button")

    visitor.click("Reset offsets")
    visitor.submit(to="latest")
    visitor.reads("a preview for all topics", ".preview", "will skip 450 records.")
    visitor.completes("that all partitions are reset", "3 of the group's partitions")
    visitor.sees("no lag", lambda: visitor.figure("Lag"), "0")


def test_a_button_acts_on_the_job_that_its_row_shows_now(node, api, visitor):
    node.run("queue", "create", "orders", "--ordered", "--on-failure=hold")
    node.run("queue", "send", "orders", "--key", "ann", "a", "b", "c", "d", "e")

    visitor.visit("#/queues/orders/keys")
    for job in ("0:0", "0:1"):
        visitor.sees("the key's first job", visitor.jobs, [job])
        visitor.click("Cancel job")
        visitor.completes("that this job is cancelled", f"Job {job} was cancelled.")

    reject(api, "orders")
    visitor.sees("a held job", lambda: visitor.column(1), ["job 0:2held"])
    # Without a refresh in between, the row has the same buttons for the next held job.
    visitor.browser.run("Object.defineProperty(document, 'hidden', { value: true, configurable: true })")
    node.run("queue", "discard", "orders", "0:2")
    reject(api, "orders")
    visitor.browser.run("delete document.hidden; document.dispatchEvent(new Event('visibilitychange'))")

    visitor.sees("the next held job", lambda: visitor.column(1), ["job 0:3held"])
    visitor.click("Retry", ".backlogs button")
    visitor.completes("that this job is retried", "Job 0:3 is due now.")


@pytest.mark.parametrize(
    ("flags", "tab", "label"),
    [
        ([], "jobs", "Cancel job"),
        (["--delay", "1d"], "jobs", "Run now"),
        ([], "failed", "Discard"),
        ([], "failed", "Redrive"),
    ],
)
def test_an_open_dialog_leaves_the_job_of_a_new_queue_alone(node, api, visitor, flags, tab, label):
    def create():
        node.run("queue", "create", "mail")
        node.run("queue", "send", "mail", "a", *flags)
        reject(api, "mail", int(tab == "failed"))
        visitor.sees("the queue's failed jobs", lambda: listed(node, "mail")["failed"], int(tab == "failed"))
        return api("GET", "/queues/mail/jobs/0:0")

    create()
    visitor.visit(f"#/queues/mail/{tab}")
    visitor.click(label, "tbody button")
    node.run("queue", "delete", "mail", "--yes")
    new_job = create()

    visitor.is_refused("that the job is gone", "was replaced after the job was listed")
    assert api("GET", "/queues/mail/jobs/0:0") == new_job


def test_a_held_job_that_was_retried_meanwhile_is_not_discarded(node, api, visitor):
    node.run("queue", "create", "orders", "--ordered", "--on-failure=hold")
    node.run("queue", "send", "orders", "--key", "ann", "a", "b")
    reject(api, "orders")

    visitor.visit("#/queues/orders/failed")
    visitor.click("Discard", "tbody button")
    node.run("queue", "retry", "orders", "0:0")
    visitor.is_refused("that the job was retried", "0:0 is not held")
    assert api("GET", "/queues/orders/jobs/0:0")["state"] == "waiting"

    reject(api, "orders")
    visitor.completes("that a held job is discarded", "Job 0:0 was discarded.")


def test_dialogs_say_what_a_name_also_stands_for(node, api, visitor):
    node.run("queue", "create", "mail")
    node.run("queue", "send", "mail", "a")
    node.run("queue", "send", "mail", "--id", "0:0", "b")
    reject(api, "mail")
    visitor.sees("a dead letter", lambda: listed(node, "mail")["failed"], 1)
    node.run("queue", "discard", "mail", "0:0")

    visitor.visit("#/queues/mail?job=0:0")
    visitor.reads("the other job", ".job-details", "Job 0:1 has the deduplication id 0:0.")
    visitor.reads("why the job has no buttons", ".job-details", "failed, and since redriven or discarded")

    visitor.visit("#/topics/mail.dead")
    visitor.click("Delete topic")
    visitor.reads("the queue that needs the topic", "dialog", "the dead-letter topic of mail")


def test_enter_only_previews_a_change_that_deletes_records(node, api, visitor):
    browser = visitor.browser
    api("POST", "/topics", name="orders", partitions=1)
    produce(node, "orders", [{"value": "order"}] * 3)

    visitor.visit("#/topics/orders/configs?q=retention.ms")
    visitor.click("Change", "[aria-label='Change retention.ms']")
    visitor.fill("dialog", value="1ms")
    for _ in range(2):
        browser.press(":focus", "Enter")
        visitor.sees("a preview", lambda: browser.count("dialog form:not([aria-busy]) .preview:not([hidden])"), 1)

    assert "deletes up to 3 of 3 records" in browser.text(".outcome")
    assert all(config["is_default"] for config in api("GET", "/topics/orders")["configs"])
    visitor.completes("that its own button makes the change", "retention.ms was changed")


def test_the_topic_of_a_queue_is_deleted_only_with_its_queue(node, api, visitor):
    node.run("queue", "create", "mail")
    node.run("queue", "send", "mail", "a", "b", "c")
    reject(api, "mail")
    node.run("queue", "pause", "mail")

    remedy = "flotilla queue delete mail"
    assert remedy in node.run("topic", "delete", "mail", "--yes", check=False).stderr
    with pytest.raises(AssertionError, match=remedy):
        api("DELETE", "/topics/mail")
    admin = AdminClient({"bootstrap.servers": node.bootstrap})
    with pytest.raises(KafkaException) as refusal:
        admin.delete_topics(["mail"])["mail"].result(WITHIN)
    assert refusal.value.args[0].code() == KafkaError.POLICY_VIOLATION

    visitor.visit("#/queues/mail")
    visitor.reads("the failed job", ".failures", "1 failed job")
    visitor.click("Topic", ".heading a")
    visitor.reads("that the topic is a queue", ".heading a:not([hidden])", "Open the queue")
    visitor.click("Delete queue")
    visitor.reads("what is deleted", "dialog .warning", "2 unfinished jobs, its settings, and 1 failed job")
    visitor.is_refused("that a deletion needs the name", "Type mail", name="other")
    visitor.completes("that the queue is deleted", "Queue mail was deleted.", name="mail")
    assert api("GET", "/topics")["topics"] == []

    node.run("queue", "create", "mail")
    assert not any(map(listed(node, "mail").get, ("paused", "failed", "waiting")))


def test_a_queue_is_created_changed_and_deleted(node, api, visitor):
    def settings(*names):
        return [*map(api("GET", "/queues/mail").get, names)]

    visitor.visit("#/queues")
    visitor.click("Create queue")
    visitor.is_refused("that a duration needs a unit", "'30' is not a duration", name="mail", lock_ms=30)
    visitor.completes("a new queue", "was created", lock_ms="1h", attempts=3, order="hold", retention_ms="2d")
    assert settings("lock_ms", "attempts", "on_failure", "retention_ms") == [3_600_000, 3, "hold", 172_800_000]

    visitor.click("Settings")
    visitor.is_refused("why a limit is refused", "attempts", attempts=5000)
    visitor.completes("that limits are changed", "were changed", attempts="unlimited", rate="10/s", max_running=4)
    assert settings("attempts", "rate", "max_running", "lock_ms") == ["unlimited", "10/s", 4, 3_600_000]

    node.run("queue", "send", "mail", "--key", "ann", "a")
    lease(api, "mail")
    visitor.click("Retry", ".heading button")
    visitor.completes("that a dead worker's lock ends", "Made 1 job due now.", which="?running=true")
    assert [*map(listed(node, "mail").get, ("waiting", "running"))] == [1, 0]

    visitor.click("Queues", "nav a")
    visitor.click("Create queue")
    visitor.is_refused("that a creation changes no queue", "already exists", name="mail", attempts=1)

    visitor.visit("#/queues/mail")
    visitor.click("Delete queue")
    visitor.completes("that the queue is deleted", "was deleted", name="mail")
    visitor.reads("the list without the queue", ".card .hint", "There are no queues")
    visitor.check_no_complaints()


def test_a_failed_job_is_shown_whole_and_its_queue_points_to_the_remedy(node, api, visitor):
    node.run("queue", "create", "mail")
    node.run("queue", "send", "mail", "a")
    reject(api, "mail", reason="expected int | None")
    node.run("queue", "send", "mail", "b", "--delay", "1d")
    node.run("queue", "pause", "mail")

    visitor.visit("#/queues/mail/failed")
    visitor.sees("the whole reason", lambda: visitor.column(2), ["expected int | None"])
    for job, times in (("0:0", {"Timestamp", "Failed at"}), ("0:1", {"Timestamp", "Due"})):
        visitor.visit(f"#/queues/mail?job={job}")
        visitor.sees("a job's times", lambda times=times: times <= set(visitor.browser.texts(".job-details dt")))
        visitor.click("Close")

    visitor.click("Retry", ".heading button")
    visitor.completes("what runs a dead letter", "To run the 1 failed job again, choose Redrive.")

    visitor.reads("the pause", ".warnings", "To continue, choose Resume.")
    node.run("queue", "delete", "mail", "--yes")
    visitor.reads("that the queue is gone", "#page > .notice", "does not exist")
    assert visitor.visible_text("#page").split("\n\n") == ["mail", "Group 'mail' does not exist."]


def test_a_mistake_is_explained_in_the_words_of_its_dialog(visitor):
    visitor.visit("#/topics")
    visitor.click("Create topic")
    visitor.fill("dialog", replicas=2)
    visitor.reads("the risk of two replicas", "dialog .warning:not([hidden])", "survives no failure")

    visitor.visit("#/acls")
    visitor.click("Add ACLs")
    network = {"user": "ann", "name": "orders", "read": True, "from": "10.0.0.0/8"}
    visitor.is_refused("that an ACL takes no network", "an ACL applies to a single IP address", **network)

    visitor.visit("#/users")
    visitor.click("Create user")
    visitor.is_refused("that a name is blank", "more than spaces", name="  ", password="x", again="x")
    visitor.is_refused("that a name could not log in", "a name without a colon", name="a:b")

    visitor.visit("#/topics/__consumer_offsets")
    visitor.reads("why a topic has no page", ".notice", "is internal")


def test_no_number_is_wrapped_on_a_phone(node, api, visitor):
    api("POST", "/topics", name="orders", partitions=1, configs={"cleanup.policy": "compact,delete"})
    api("POST", "/groups/billing/offsets", to="earliest", topic="orders")
    produce(node, "orders", [{"key": "ann", "value": "order"}] * 12_345)
    wrapped_numbers = """
        const texts = document.createTreeWalker(document.querySelector("#page"), NodeFilter.SHOW_TEXT);
        const wrapped = [];
        while (texts.nextNode()) {
            for (const number of texts.currentNode.data.matchAll(/(?<!\\S)\\d[\\d,]*(\\.\\d+)?(?!\\S)/g)) {
                const range = new Range();
                range.setStart(texts.currentNode, number.index);
                range.setEnd(texts.currentNode, number.index + number[0].length);
                if (range.getClientRects().length > 1) wrapped.push(number[0]);
            }
        }
        return wrapped;"""

    visitor.browser.emulate(320, 640)
    for page in ("#/topics/orders/configs", "#/groups/billing", "#/brokers/1"):
        visitor.visit(page)
        visitor.sees("its tables", lambda: bool(visitor.column(0)) and not visitor.browser.count("#page .loading"))
        assert visitor.browser.run(wrapped_numbers) == [], page
