package main

import (
	"errors"
	"strings"
	"sync"
	"sync/atomic"
)

var messageBody = strings.Repeat("x", jobBytes)

// messageAPI is a protocol over HTTP whose requests each carry one message. Receipts are JSON strings, with quotes.
type messageAPI interface {
	send(c *connection)
	// receive returns an empty receipt if no message has arrived within a second.
	receive(c *connection) string
	// finish deletes a message. If `wantsNext` is set, the same request may return the receipt of another message.
	finish(c *connection, receipt string, wantsNext bool) string
}

// sentQueue is an existing queue that is filled by concurrent senders, and whose workers hold one message each.
//
// The clients disconnect after each phase. A broker keeps only a limited number of connections open between requests,
// so the idle clients of one queue would otherwise force those of another queue to reconnect for every request.
type sentQueue struct {
	api     messageAPI
	address string
	senders []connection
}

func newSentQueue(api messageAPI, address string, senders int) *sentQueue {
	q := &sentQueue{api: api, address: address}
	for range senders {
		q.senders = append(q.senders, connection{address: address})
	}
	return q
}

func (q *sentQueue) fill(jobs int) {
	var begun atomic.Int64
	var all sync.WaitGroup
	for number := range q.senders {
		sender := &q.senders[number]
		all.Go(func() {
			defer sender.close()
			for begun.Add(1) <= int64(jobs) {
				q.api.send(sender)
				if sender.takeFailures() > 0 {
					check(errors.New("a send has failed"))
				}
			}
		})
	}
	all.Wait()
}

type sentWorker struct {
	connection
	api  messageAPI
	held string
}

func (q *sentQueue) newWorker() worker {
	return &sentWorker{connection: connection{address: q.address}, api: q.api}
}

// take finishes the previous message, and waits for the next.
func (w *sentWorker) take() int {
	if w.held != "" {
		w.held = w.api.finish(&w.connection, w.held, true)
	}
	for w.held == "" {
		w.held = w.api.receive(&w.connection)
	}
	return 1
}

func (w *sentWorker) finish() {
	if w.held != "" {
		w.held = w.api.finish(&w.connection, w.held, false)
	}
}

func (w *sentWorker) flush() int {
	w.finish()
	w.close()
	return w.takeFailures()
}
