package main

import (
	"context"
	"fmt"
	"strings"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

// eager shortens the pauses after an error. By default, franz-go waits up to five seconds for new metadata.
func eager() []kgo.Opt {
	return []kgo.Opt{
		kgo.MetadataMinAge(50 * time.Millisecond),
		kgo.RetryBackoffFn(func(tries int) time.Duration { return time.Duration(min(tries, 5)) * 20 * time.Millisecond }),
	}
}

// shareQueue is a topic, and a share group of the same name.
type shareQueue struct {
	bootstrap, name string
	// The jobs that a worker holds at a time.
	held  int
	eager bool
}

func (q *shareQueue) client(options ...kgo.Opt) *kgo.Client {
	if q.eager {
		options = append(options, eager()...)
	}
	return must(kgo.NewClient(append(options, kgo.SeedBrokers(strings.Split(q.bootstrap, ",")...))...))
}

func (q *shareQueue) fill(jobs int) {
	// Kafka sends whole batches, also to a worker that gets one record of them.
	batchBytes := int32(16 << 10)
	if q.held == 1 {
		batchBytes = 1 << 10
	}
	client := q.client(
		kgo.DefaultProduceTopic(q.name),
		kgo.ProducerBatchMaxBytes(batchBytes),
		kgo.ProducerBatchCompression(kgo.NoCompression()),
	)
	defer client.Close()
	for range jobs {
		job := kgo.KeySliceRecord(shape.nextKey(), shape.nextValue())
		client.Produce(context.Background(), job, func(_ *kgo.Record, err error) { check(err) })
	}
	check(client.Flush(context.Background()))
}

type shareWorker struct {
	client   *kgo.Client
	failures atomic.Int64
}

func (q *shareQueue) newWorker() worker {
	w := &shareWorker{}
	w.client = q.client(
		kgo.ShareGroup(q.name),
		kgo.ConsumeTopics(q.name),
		kgo.ShareMaxRecords(int32(q.held)),
		kgo.ShareMaxRecordsStrict(),
		kgo.ShareAckCallback(func(_ *kgo.Client, results kgo.ShareAckResults) { w.note(results.Error()) }),
	)
	return w
}

// take sends the acceptances of the last call with its ShareFetch.
func (w *shareWorker) take() int {
	for {
		polled := w.client.PollFetches(context.Background())
		w.note(polled.Err())
		polled.EachRecord(func(job *kgo.Record) {
			time.Sleep(shape.lasts)
			job.Ack(kgo.AckAccept)
		})
		if jobs := polled.NumRecords(); jobs > 0 {
			return jobs
		}
	}
}

func (w *shareWorker) flush() int {
	check(w.client.FlushAcks(context.Background()))
	return int(w.failures.Swap(0))
}

func (w *shareWorker) note(err error) {
	if err != nil {
		fmt.Println("error", err)
		w.failures.Add(1)
	}
}
