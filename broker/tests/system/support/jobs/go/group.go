package main

import (
	"context"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

// groupQueue is a topic whose workers are the members of a consumer group. They commit in the background.
type groupQueue struct {
	shareQueue
}

type groupWorker struct {
	client   *kgo.Client
	failures int
}

func (q *groupQueue) newWorker() worker {
	return &groupWorker{client: q.client(kgo.ConsumerGroup(q.name), kgo.ConsumeTopics(q.name))}
}

func (w *groupWorker) take() int {
	polled := w.client.PollRecords(context.Background(), 1)
	if polled.Err() != nil {
		w.failures++
	}
	time.Sleep(time.Duration(polled.NumRecords()) * shape.lasts)
	return polled.NumRecords()
}

func (w *groupWorker) flush() int {
	failures := w.failures
	w.failures = 0
	return failures
}
