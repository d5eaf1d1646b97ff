package main

import (
	"context"
	"fmt"
	"os"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

// runOrderedWorker is a worker of the drill of an ordered queue. A job is "KEY NUMBER SECONDS FAILURES".
func runOrderedWorker(name, bootstrap, queue string) {
	jobs := shareQueue{bootstrap: bootstrap, name: queue, eager: true}
	client := jobs.client(kgo.ShareGroup(queue), kgo.ConsumeTopics(queue), kgo.MaxConcurrentFetches(0))
	notes := must(os.OpenFile("notes", os.O_APPEND|os.O_CREATE|os.O_WRONLY, 0o644))

	for {
		for _, record := range client.PollFetches(context.Background()).Records() {
			job := strings.Fields(string(record.Value))
			event, status := "done", kgo.AckAccept
			if int(record.DeliveryCount()) <= number(job[3]) {
				event, status = "failed", kgo.AckRelease
			}

			must(fmt.Fprintln(notes, "start", name, job[0], job[1]))
			time.Sleep(must(time.ParseDuration(job[2] + "s")))
			must(fmt.Fprintln(notes, event, name, job[0], job[1]))
			record.Ack(status)
		}
	}
}
