// A worker that runs many jobs of a Flotilla queue at the same time, and leases and accepts them in batches.
//
//	flotilla queue create QUEUE --max-fetch 0
//	go run batch_worker.go -concurrency 200 QUEUE
package main

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"flag"
	"fmt"
	"io"
	"log"
	"maps"
	"net/http"
	"os"
	"os/signal"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"
)

// Replace this with your work. The context is cancelled if the job's lock is lost.
func process(ctx context.Context, job job) error {
	duration, err := time.ParseDuration(job.Value + "s")
	if err != nil {
		return err
	}

	select {
	case <-time.After(duration):
		fmt.Println("done:", job.Value)
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

const (
	maxBatch       = 1000 // The broker's limit on the jobs of one request.
	leasesAtOnce   = 4
	acceptInterval = 5 * time.Millisecond
	leaseWait      = 2 * time.Second
	requestTimeout = 10 * time.Second
	retryPause     = 500 * time.Millisecond
	retryFor       = time.Minute
)

type job struct {
	ID, Identity, Key, Value, Receipt string
	Binary                            []byte `json:"value_base64"` // Replaces Value if the job is not UTF-8.
}

type worker struct {
	queue    string
	brokers  []string
	failures atomic.Uint32  // Selects the broker, so each failure moves on to the next one.
	lockMs   atomic.Int64   // The duration of the latest lease's locks.
	repeats  atomic.Int64   // Counts the finished jobs that could not be accepted.
	slots    chan struct{}  // Contains an element for each job that is leased or being leased.
	permits  chan struct{}  // Contains an element for each job that is running.
	running  sync.WaitGroup // The leases and the jobs.
	finished chan string    // The receipts that wait to be accepted.
}

func main() {
	concurrency := flag.Int("concurrency", 200, "how many jobs run at the same time")
	prefetch := flag.Int("prefetch", 0, "how many further jobs are leased before they can start")
	flag.Parse()
	if flag.NArg() != 1 || *concurrency < 1 || *prefetch < 0 {
		log.Fatal("usage: batch_worker [-concurrency N] [-prefetch N] QUEUE")
	}

	http.DefaultTransport.(*http.Transport).MaxIdleConnsPerHost = 16
	w := &worker{
		queue:    flag.Arg(0),
		brokers:  brokers(),
		slots:    make(chan struct{}, *concurrency+*prefetch),
		permits:  make(chan struct{}, *concurrency),
		finished: make(chan string, *concurrency),
	}

	// The first signal lets the running jobs finish, and a second signal ends the process.
	stop, restoreSignals := signal.NotifyContext(context.Background(), syscall.SIGTERM, os.Interrupt)
	context.AfterFunc(stop, restoreSignals)

	var accepting sync.WaitGroup
	accepting.Go(w.acceptJobs)
	err := w.runJobs(stop)
	close(w.finished)
	accepting.Wait()

	if stop.Err() == nil {
		log.Fatal(err)
	}
	if repeats := w.repeats.Load(); repeats > 0 {
		log.Fatalf("%d finished jobs were not accepted, and may run again", repeats)
	}
}

// brokers returns the addresses in FLOTILLA_URL.
func brokers() []string {
	addresses := strings.Split(cmp.Or(os.Getenv("FLOTILLA_URL"), "http://127.0.0.1:8001"), ",")
	for i, address := range addresses {
		addresses[i] = strings.TrimRight(strings.TrimSpace(address), "/")
		if !strings.Contains(address, "://") {
			log.Fatalf("address %d in FLOTILLA_URL must begin with http:// or https://", i+1)
		}
	}
	return addresses
}

// runJobs keeps the slots filled, until the worker is stopped or a lease fails permanently. It returns that cause when
// all jobs have ended.
func (w *worker) runJobs(stop context.Context) error {
	stop, fail := context.WithCancelCause(stop)
	defer fail(nil)
	defer w.running.Wait()

	leases := make(chan struct{}, leasesAtOnce)
	for {
		leases <- struct{}{}
		free := w.takeSlots()
		if stop.Err() != nil {
			return context.Cause(stop)
		}

		w.running.Go(func() {
			w.lease(stop, free, fail)
			<-leases
		})
	}
}

// lease starts up to `free` jobs, and frees the slots that get no job.
func (w *worker) lease(stop context.Context, free int, fail func(error)) {
	// A signal does not cancel this request, because the jobs of a lost response would wait until their locks expire.
	query := fmt.Sprintf("&max=%d&wait_ms=%d", free, leaseWait.Milliseconds())
	got, err := w.post("leases", query, nil, requestTimeout)
	if got.isPermanentError() {
		fail(err)
	} else if err != nil {
		log.Print(err)
		time.Sleep(retryPause)
	}

	for _, job := range got.Messages {
		w.lockMs.Store(got.LockMs)
		w.running.Go(func() {
			w.run(stop, job, time.Duration(got.LockMs)*time.Millisecond)
			<-w.slots
		})
	}
	for range free - len(got.Messages) {
		<-w.slots
	}
}

// takeSlots waits for a free slot, takes the other free slots too, and returns their number.
func (w *worker) takeSlots() int {
	w.slots <- struct{}{}
	taken := 1
	for taken < maxBatch && len(w.slots) < cap(w.slots) {
		w.slots <- struct{}{}
		taken++
	}
	return taken
}

// run processes one job. A failed job is released in its own request, because a request has only one reason.
func (w *worker) run(stop context.Context, job job, lock time.Duration) {
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()

	// Most jobs end before their first renewal, and then need no second goroutine.
	renewal := time.AfterFunc(lock/3, func() { w.keepLock(ctx, cancel, job, lock/3) })
	defer renewal.Stop()

	if !w.takePermit(stop) {
		cancel()
		// Unlike a release, a postponement uses up no attempt.
		w.acknowledge("postpone", []string{job.Receipt}, map[string]any{"delay_ms": 0})
		return
	}

	err := processOrRecover(ctx, job)
	<-w.permits
	isLost := ctx.Err() != nil
	cancel()

	switch {
	case isLost:
		log.Printf("job %s has lost its lock, and may run again", job.ID)
	case err != nil:
		log.Printf("job %s has failed: %v", job.ID, err)
		// The broker refuses a large request, and keeps only 512 bytes of a reason.
		w.acknowledge("release", []string{job.Receipt}, map[string]any{"reason": fmt.Sprintf("%.4096s", err)})
	default:
		w.finished <- job.Receipt
	}
}

// takePermit waits until a job may start, and reports false if the worker stops first.
func (w *worker) takePermit(stop context.Context) bool {
	select {
	case w.permits <- struct{}{}:
		if stop.Err() == nil {
			return true
		}
		<-w.permits
	case <-stop.Done():
	}
	return false
}

// processOrRecover turns a panic into a failure, so that one job cannot end the others.
func processOrRecover(ctx context.Context, job job) (err error) {
	defer func() {
		if cause := recover(); cause != nil {
			err = fmt.Errorf("panic: %v", cause)
		}
	}()

	// A prefetched job can lose its lock before it starts.
	if ctx.Err() != nil {
		return ctx.Err()
	}
	return process(ctx, job)
}

// keepLock renews a lock until the job ends, and cancels the job if the lock is lost.
func (w *worker) keepLock(ctx context.Context, cancel func(), job job, interval time.Duration) {
	for ctx.Err() == nil {
		if lost, _ := w.acknowledge("renew", []string{job.Receipt}, nil); lost > 0 {
			cancel()
			return
		}
		time.Sleep(interval)
	}
}

// acceptJobs accepts the finished jobs in batches. No batch waits for the response to an earlier batch.
func (w *worker) acceptJobs() {
	var requests sync.WaitGroup
	defer requests.Wait()

	for first := range w.finished {
		batch := []string{first}
		for len(batch) < maxBatch && len(w.finished) > 0 {
			batch = append(batch, <-w.finished)
		}

		requests.Go(func() {
			lost, failed := w.acknowledge("accept", batch, nil)
			if lost > 0 {
				log.Printf("%d finished jobs have lost their locks, and may run again", lost)
			}
			w.repeats.Add(int64(lost + failed))
		})
		time.Sleep(acceptInterval)
	}
}

// acknowledge sends each receipt until its result is "done" or "lost", and returns the numbers of lost locks and of
// receipts without such a result. Repeating an acknowledgement with an unknown outcome is safe.
func (w *worker) acknowledge(verdict string, receipts []string, remarks map[string]any) (lost, failed int) {
	// If a broker hangs, the request must reach the next broker before the lock expires.
	lock := time.Duration(w.lockMs.Load()) * time.Millisecond
	timeout := min(max(lock/4, time.Second), requestTimeout)

	deadline := time.Now().Add(retryFor)
	for {
		body := map[string]any{verdict: receipts}
		maps.Copy(body, remarks)
		got, err := w.post("acks", "", body, timeout)

		receipts = slices.DeleteFunc(receipts, func(receipt string) bool {
			result := got.Results[receipt]
			if result == "lost" {
				lost++
			}
			return result == "done" || result == "lost"
		})
		if len(receipts) == 0 {
			return lost, 0
		}

		if got.isPermanentError() || time.Now().After(deadline) {
			log.Printf("could not %s %d jobs, which may run again: %v", verdict, len(receipts), err)
			return lost, len(receipts)
		}
		time.Sleep(retryPause)
	}
}

type response struct {
	status   int // 0 if no complete response has arrived.
	Messages []job
	LockMs   int64 `json:"lock_ms"`
	Results  map[string]string
	Error    string
}

// isPermanentError reports whether a retry would fail too. Status 413 concerns a single job, which is too large.
func (r response) isPermanentError() bool {
	return r.status >= 400 && r.status < 500 && r.status != http.StatusRequestEntityTooLarge
}

// post sends one request. If the broker is unavailable, later requests go to the next broker.
func (w *worker) post(route, query string, body map[string]any, timeout time.Duration) (response, error) {
	failures := w.failures.Load()
	broker := w.brokers[failures%uint32(len(w.brokers))]
	url := fmt.Sprintf("%s/topics/%s/%s?consumer=%s%s", broker, w.queue, route, w.queue, query)

	got, err := exchange(url, body, timeout)
	if got.status == 0 || got.status >= 500 {
		// Requests that fail together skip only one broker.
		w.failures.CompareAndSwap(failures, failures+1)
	}
	return got, err
}

func exchange(url string, body map[string]any, timeout time.Duration) (response, error) {
	var content bytes.Buffer
	if body != nil {
		if err := json.NewEncoder(&content).Encode(body); err != nil {
			return response{}, err
		}
	}

	client := http.Client{Timeout: timeout}
	reply, err := client.Post(url, "application/json", &content)
	if err != nil {
		return response{}, err
	}
	defer reply.Body.Close()

	text, err := io.ReadAll(reply.Body)
	if err != nil {
		return response{}, err
	}

	got := response{status: reply.StatusCode}
	if err := json.Unmarshal(text, &got); err != nil {
		return response{}, fmt.Errorf("%s: %w", reply.Status, err)
	}
	if got.status != http.StatusOK {
		return got, fmt.Errorf("%s: %s", reply.Status, got.Error)
	}
	return got, nil
}
