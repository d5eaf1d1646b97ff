// The clients of the benchmark of jobs. ../README.md describes the load.
//
// Usage: load SYSTEM ADDRESS QUEUE CLIENTS
//
// Each line of the input is "send N" or "work N". The answer is a line with the seconds that the N jobs took. Any
// failure ends the program.
package main

import (
	"bufio"
	"fmt"
	"log"
	"os"
	"strconv"
	"sync"
	"sync/atomic"
	"time"
)

const (
	jobBytes = 100
	// A job begins with its number, in this many digits.
	numberDigits = 10
)

// client owns one connection, and holds at most one job.
type client interface {
	// send returns when the server has acknowledged the job.
	send(job []byte)
	// step finishes the job that the client holds, if any. With `wantsNext` it also takes the next job, and returns it,
	// or nil if none was available. The job is valid until the next call.
	step(wantsNext bool) []byte
}

var systems = map[string]func(address, queue string) client{
	"flotilla":   newFlotilla,
	"postgresql": newPostgres,
	"redis":      newRedis,
	"nats":       newNats,
}

func main() {
	if len(os.Args) != 5 || systems[os.Args[1]] == nil {
		log.Fatal("usage: load SYSTEM ADDRESS QUEUE CLIENTS")
	}

	var l load
	for range must(strconv.Atoi(os.Args[4])) {
		l.clients = append(l.clients, systems[os.Args[1]](os.Args[2], os.Args[3]))
	}

	phases := map[string]func(jobs int64){"send": l.send, "work": l.work}
	for lines := bufio.NewScanner(os.Stdin); lines.Scan(); {
		var phase string
		var jobs int64
		must(fmt.Sscan(lines.Text(), &phase, &jobs))

		begin := time.Now()
		phases[phase](jobs)
		fmt.Println(time.Since(begin).Seconds())
	}
}

type load struct {
	clients []client
	// For each job that was sent, whether a worker has received it.
	isDelivered []atomic.Bool
	// The number of the first job in `isDelivered`.
	first int64
}

// send stores this many jobs. The previous jobs must have been finished.
func (l *load) send(jobs int64) {
	l.first += int64(len(l.isDelivered))
	l.isDelivered = make([]atomic.Bool, jobs)

	var claimed atomic.Int64
	l.onEachClient(func(c client) {
		job := fmt.Appendf(nil, "%0*d", jobBytes, 0)
		for count := claimed.Add(1); count <= jobs; count = claimed.Add(1) {
			number := fmt.Appendf(job[:0], "%0*d", numberDigits, l.first+count-1)
			c.send(number[:jobBytes])
		}
	})
}

// work finishes all jobs. It takes as many jobs as were sent, and none twice, so it misses none.
func (l *load) work(jobs int64) {
	require(jobs == int64(len(l.isDelivered)), "the number of jobs differs from that of the last send", nil)

	var claimed atomic.Int64
	l.onEachClient(func(c client) {
		for claimed.Add(1) <= jobs {
			job := c.step(true)
			for job == nil {
				job = c.step(true)
			}
			l.noteDelivery(job)
		}
		c.step(false)
	})
}

func (l *load) noteDelivery(job []byte) {
	require(len(job) == jobBytes, "a job has the wrong size", job)

	index := must(strconv.ParseInt(string(job[:numberDigits]), 10, 64)) - l.first
	require(index < int64(len(l.isDelivered)), "a job was never sent", job)
	require(index >= 0 && !l.isDelivered[index].Swap(true), "a job was delivered twice", job)
}

func (l *load) onEachClient(run func(client)) {
	var running sync.WaitGroup
	for _, c := range l.clients {
		running.Go(func() { run(c) })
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

func require(condition bool, fault string, evidence []byte) {
	if !condition {
		log.Fatalf("%s: %q", fault, evidence)
	}
}
