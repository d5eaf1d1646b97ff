// The clients of the benchmark of jobs. ../README.md describes the loads.
//
// Usage: load [FLAGS] SYSTEM ADDRESS QUEUE...
//
// Each line of the input is "send N" or "work N", with the number of jobs for each queue. The answer is a line with the
// seconds that the jobs took. Any failure ends the program.
package main

import (
	"bufio"
	"flag"
	"fmt"
	"log"
	"os"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"
)

// A job begins with its number, in this many digits.
const numberDigits = 10

var (
	clientCount = flag.Int("clients", 1, "the clients of each queue")
	batch       = flag.Int64("batch", 1, "the jobs in each request")
	jobBytes    = flag.Int("bytes", 100, "the size of a job")
	keys        = flag.Int64("keys", 0, "the number of different keys, or 0 for jobs without keys")
	withIDs     = flag.Bool("ids", false, "gives each job a deduplication id")
)

type job struct {
	body string
	// Only Flotilla's HTTP API gets these.
	key, id string
}

// client owns one connection.
type client interface {
	// send returns when the server has acknowledged all jobs.
	send(jobs []job)
	// step finishes the jobs that the client holds, and takes up to `wanted` new jobs. It returns their bodies.
	step(wanted int) []string
}

var systems = map[string]func(address, queue string) client{
	"flotilla":          newFlotilla,
	"flotilla-separate": newSeparateFlotilla,
	"sqs":               newSqs,
	"postgresql":        newPostgres,
	"redis":             newRedis,
	"nats":              newNats,
}

func main() {
	flag.Parse()
	connect := systems[flag.Arg(0)]
	if flag.NArg() < 3 || connect == nil {
		log.Fatal("usage: load [FLAGS] SYSTEM ADDRESS QUEUE...")
	}

	var queues []*queue
	for _, name := range flag.Args()[2:] {
		q := &queue{}
		for range *clientCount {
			q.clients = append(q.clients, connect(flag.Arg(1), name))
		}
		queues = append(queues, q)
	}

	phases := map[string]func(*queue, int64){"send": (*queue).send, "work": (*queue).work}
	for lines := bufio.NewScanner(os.Stdin); lines.Scan(); {
		var phase string
		var jobs int64
		must(fmt.Sscan(lines.Text(), &phase, &jobs))

		begin := time.Now()
		inParallel(queues, func(q *queue) { phases[phase](q, jobs) })
		fmt.Println(time.Since(begin).Seconds())
	}
}

type queue struct {
	clients []client
	// For each job that was sent, whether a worker has received it.
	isDelivered []atomic.Bool
	// The number of the first job in `isDelivered`.
	first int64
}

// send stores this many jobs. The previous jobs must have been finished.
func (q *queue) send(jobs int64) {
	q.first += int64(len(q.isDelivered))
	q.isDelivered = make([]atomic.Bool, jobs)
	padding := strings.Repeat("x", *jobBytes-numberDigits)

	q.share(jobs, func(c client, first, count int64) {
		all := make([]job, count)
		for index := range all {
			all[index] = newJob(q.first+first+int64(index), padding)
		}
		c.send(all)
	}, func(client) {})
}

func newJob(number int64, padding string) job {
	made := job{body: fmt.Sprintf("%0*d%s", numberDigits, number, padding)}
	if *keys > 0 {
		made.key = fmt.Sprint("key-", number%*keys)
	}
	if *withIDs {
		made.id = fmt.Sprint("id-", number)
	}
	return made
}

// work finishes all jobs. It takes as many jobs as were sent, and none twice, so it misses none.
func (q *queue) work(jobs int64) {
	require(jobs == int64(len(q.isDelivered)), "the number of jobs differs from that of the last send", jobs)

	q.share(jobs, func(c client, _, count int64) {
		for missing := int(count); missing > 0; {
			for _, body := range c.step(missing) {
				q.noteDelivery(body)
				missing--
			}
		}
	}, func(c client) { c.step(0) })
}

// share lets each client claim one batch after the other, and calls `finish` when no batch is left for the client.
func (q *queue) share(jobs int64, handle func(c client, first, count int64), finish func(client)) {
	var claimed atomic.Int64
	claim := func() int64 { return claimed.Add(*batch) - *batch }

	inParallel(q.clients, func(c client) {
		for first := claim(); first < jobs; first = claim() {
			handle(c, first, min(*batch, jobs-first))
		}
		finish(c)
	})
}

func (q *queue) noteDelivery(body string) {
	require(len(body) == *jobBytes, "a job has the wrong size", body)

	index := must(strconv.ParseInt(body[:numberDigits], 10, 64)) - q.first
	require(index < int64(len(q.isDelivered)), "a job was never sent", body)
	require(index >= 0 && !q.isDelivered[index].Swap(true), "a job was delivered twice", body)
}

func inParallel[T any](items []T, run func(T)) {
	var running sync.WaitGroup
	for _, item := range items {
		running.Go(func() { run(item) })
	}
	running.Wait()
}

func must[T any](value T, err error) T {
	check(err)
	return value
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func require[T any](condition bool, fault string, evidence T) {
	if !condition {
		log.Fatalf("%s: %v", fault, evidence)
	}
}
