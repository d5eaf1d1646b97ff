package main

import (
	"bufio"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
)

// httpQueue is a shareQueue whose workers use the HTTP API of one broker.
type httpQueue struct {
	shareQueue
	address string
}

// httpWorker keeps one connection, and opens another when the broker closes that.
type httpWorker struct {
	queue     *httpQueue
	socket    net.Conn
	responses *bufio.Reader
	failures  int
}

func (q *httpQueue) newWorker() worker {
	w := &httpWorker{queue: q}
	w.post("/consumers", fmt.Sprintf(`{"topic": %q, "consumer": %[1]q, "shared": true}`, q.name))
	return w
}

func (w *httpWorker) post(path, body string) []byte {
	if w.socket == nil {
		w.socket = must(net.Dial("tcp", w.queue.address))
		w.responses = bufio.NewReader(w.socket)
	}
	const request = "POST %s HTTP/1.1\r\nHost: h\r\nConnection: keep-alive\r\nContent-Length: %d\r\n\r\n%s"
	must(fmt.Fprintf(w.socket, request, path, len(body), body))
	response := must(http.ReadResponse(w.responses, nil))
	content := must(io.ReadAll(response.Body))
	if response.Close {
		check(w.socket.Close())
		w.socket = nil
	}
	if response.StatusCode >= 300 {
		fmt.Println("error", response.Status, string(content))
		w.failures++
	}
	return content
}

// take leases jobs with one request, and accepts them with another.
func (w *httpWorker) take() int {
	var leased struct{ Messages []struct{ Receipt string } }
	for name := w.queue.name; len(leased.Messages) == 0; {
		path := fmt.Sprintf("/topics/%s/leases?consumer=%[1]s&max=%d&wait_ms=1000", name, w.queue.held)
		check(json.Unmarshal(w.post(path, ""), &leased))
	}
	var receipts []string
	for _, job := range leased.Messages {
		receipts = append(receipts, job.Receipt)
	}
	path := fmt.Sprintf("/topics/%s/acks?consumer=%[1]s", w.queue.name)
	w.post(path, fmt.Sprintf(`{"accept": %s}`, must(json.Marshal(receipts))))
	return len(receipts)
}

func (w *httpWorker) flush() int {
	failures := w.failures
	w.failures = 0
	return failures
}
