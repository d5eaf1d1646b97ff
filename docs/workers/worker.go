// A worker for a Flotilla queue. Usage: go run worker.go QUEUE
package main

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"log"
	"net/http"
	"os"
	"os/signal"
	"syscall"
	"time"
)

// Replace this with your work.
func process(job string) error {
	duration, err := time.ParseDuration(job + "s")
	if err != nil {
		return err
	}
	time.Sleep(duration)
	fmt.Println("done:", job)
	return nil
}

type job struct{ Value, Receipt string }

type answer struct {
	Messages []job
	LockMs   time.Duration `json:"lock_ms"`
	Error    string
}

var (
	broker  = cmp.Or(os.Getenv("FLOTILLA_URL"), "http://127.0.0.1:8001")
	client  = http.Client{Timeout: time.Minute}
	stop, _ = signal.NotifyContext(context.Background(), syscall.SIGTERM)
)

// post repeats the request while the broker is unavailable. Status 409 means that the lock is lost.
func post(route, query string, ack map[string]any) answer {
	url := fmt.Sprintf("%s/topics/%s/%s?consumer=%[2]s%[4]s", broker, os.Args[1], route, query)
	var body []byte
	if ack != nil {
		body, _ = json.Marshal(ack)
	}
	for {
		var got answer
		response, err := client.Post(url, "application/json", bytes.NewReader(body))
		if err == nil {
			err = json.NewDecoder(response.Body).Decode(&got)
			response.Body.Close()
		}
		if problem := cmp.Or[any](err, got.Error); problem != "" {
			log.Print(problem)
		}
		if err == nil && (response.StatusCode == 200 || response.StatusCode == 409) {
			return got
		}
		if err == nil && response.StatusCode < 500 || stop.Err() != nil {
			os.Exit(1)
		}
		time.Sleep(time.Second)
	}
}

// run returns the acknowledgement for a job, and renews the job's lock until then.
func run(job job, lock time.Duration) map[string]any {
	receipts := []string{job.Receipt}
	done := make(chan error)
	go func() { done <- process(job.Value) }()
	for {
		select {
		case <-time.After(lock / 3):
			post("acks", "", map[string]any{"renew": receipts})
		case err := <-done:
			if err != nil {
				return map[string]any{"release": receipts, "reason": err.Error()}
			}
			return map[string]any{"accept": receipts}
		}
	}
}

func main() {
	for stop.Err() == nil {
		lease := post("leases", "&wait_ms=5000", nil)
		for len(lease.Messages) > 0 {
			ack := run(lease.Messages[0], lease.LockMs*time.Millisecond)
			// One request acknowledges this job and leases the next.
			next := "&lease=1"
			if stop.Err() != nil {
				next = ""
			}
			lease = post("acks", next, ack)
		}
	}
}
