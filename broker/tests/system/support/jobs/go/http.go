package main

import (
	"encoding/json"
	"fmt"
)

// httpQueue is a shareQueue whose workers use the HTTP API of one broker.
type httpQueue struct {
	shareQueue
	address string
}

type httpWorker struct {
	connection
	queue *httpQueue
	// The receipts of the jobs that the next request accepts.
	held []string
}

func (q *httpQueue) newWorker() worker {
	w := &httpWorker{connection: connection{address: q.address}, queue: q}
	w.post("/consumers", fmt.Sprintf(`{"topic": %q, "consumer": %[1]q, "shared": true}`, q.name))
	return w
}

// take accepts the previous jobs and leases the next ones with one request.
func (w *httpWorker) take() int {
	for {
		var leased struct{ Messages []struct{ Receipt string } }
		if len(w.held) > 0 {
			check(json.Unmarshal(w.accept(fmt.Sprintf("&lease=%d&wait_ms=1000", w.queue.held)), &leased))
		} else {
			path := fmt.Sprintf("/topics/%s/leases?consumer=%[1]s&max=%d&wait_ms=1000", w.queue.name, w.queue.held)
			check(json.Unmarshal(w.post(path, ""), &leased))
		}

		for _, job := range leased.Messages {
			w.held = append(w.held, job.Receipt)
		}
		if len(w.held) > 0 {
			return len(w.held)
		}
	}
}

func (w *httpWorker) accept(query string) []byte {
	body := fmt.Sprintf(`{"accept": %s}`, must(json.Marshal(w.held)))
	w.held = w.held[:0]
	return w.post(fmt.Sprintf("/topics/%s/acks?consumer=%[1]s%s", w.queue.name, query), body)
}

func (w *httpWorker) flush() int {
	if len(w.held) > 0 {
		w.accept("")
	}

	return w.takeFailures()
}
