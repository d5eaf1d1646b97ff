package main

import (
	"bufio"
	"fmt"
	"os"
	"runtime"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"
)

const jobBytes = 100

type queue interface {
	// fill adds jobs, and returns when the servers have confirmed all.
	fill(jobs int)
	newWorker() worker
}

type worker interface {
	// take waits for jobs, accepts each, and returns their number.
	take() int
	// flush sends the last acceptances. It returns the number of failures since the last call.
	flush() int
}

type bench struct {
	queue   queue
	workers []worker
	// The jobs that no worker has taken.
	waiting atomic.Int64
}

// serve answers each line of the standard input with a line that begins with "done" and the number of waiting jobs.
func serve(q queue, workers int) {
	// With a second thread, franz-go can send the next fetch before a poll returns, and so hold twice as many jobs.
	runtime.GOMAXPROCS(1)
	b := bench{queue: q}
	var outage *outage
	for lines := bufio.NewScanner(os.Stdin); lines.Scan(); {
		answer := ""
		switch words := strings.Fields(lines.Text()); words[0] {
		case "shape":
			shape = jobShape{number(words[1]), must(time.ParseDuration(words[2]))}
		case "fill":
			begin := time.Now()
			q.fill(number(words[1]))
			b.waiting.Add(int64(number(words[1])))
			answer = fmt.Sprint(time.Since(begin).Seconds())
		case "join":
			for range workers {
				b.workers = append(b.workers, q.newWorker())
			}
			b.wake()
		case "work":
			seconds := must(strconv.ParseFloat(words[1], 64))
			answer = b.work(time.Duration(seconds*float64(time.Second)), int64(number(words[2])))
		case "hold":
			b.hold(number(words[1]))
		case "lockstep":
			answer = b.lockstep(number(words[1]), number(words[2]))
		case "trickle":
			b.wake()
			outage = b.trickle()
		case "resumed":
			answer = fmt.Sprint(outage.end().Seconds())
		default:
			check(fmt.Errorf("unknown command %q", words))
		}
		fmt.Println("done", b.waiting.Load(), answer)
	}
}

func (b *bench) each(run func(worker)) {
	var all sync.WaitGroup
	for _, w := range b.workers {
		all.Go(func() { run(w) })
	}
	all.Wait()
}

// wake lets each worker take jobs once, so that it has its assignment and its connection.
func (b *bench) wake() {
	b.each(func(w worker) {
		b.waiting.Add(-int64(w.take()))
		w.flush()
	})
}

// work runs all workers for a time, or until only `reserve` jobs wait. It returns jobs, seconds and failures.
func (b *bench) work(lasts time.Duration, reserve int64) string {
	b.wake()
	var failures atomic.Int64
	before, begin := b.waiting.Load(), time.Now()
	b.each(func(w worker) {
		for b.waiting.Add(-int64(w.take())) > reserve && time.Since(begin) < lasts {
		}
		failures.Add(int64(w.flush()))
	})
	return fmt.Sprint(before-b.waiting.Load(), time.Since(begin).Seconds(), failures.Load())
}

type outage struct {
	killed  atomic.Bool
	resumed chan time.Time
}

// trickle lets one worker take a job each millisecond at most, until the outage has ended.
func (b *bench) trickle() *outage {
	o, w := &outage{resumed: make(chan time.Time)}, b.workers[0]
	go func() {
		// The first job after the kill may still be from the dead leader.
		for afterKill := 0; afterKill < 2; {
			time.Sleep(time.Millisecond)
			b.waiting.Add(-int64(w.take()))
			if o.killed.Load() {
				afterKill++
			}
		}
		at := time.Now()
		w.flush()
		o.resumed <- at
	}()
	return o
}

// end is called when the leader is dead. It returns the time until a job comes from the next one.
func (o *outage) end() time.Duration {
	begin := time.Now()
	o.killed.Store(true)
	return (<-o.resumed).Sub(begin)
}
