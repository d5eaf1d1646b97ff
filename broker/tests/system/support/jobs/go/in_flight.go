package main

import (
	"fmt"
	"sync/atomic"
	"syscall"
	"time"
	"unsafe"
)

// hold receives messages that no one will delete. A deleted message follows each, so they form no contiguous range.
// The workers must be those of a sentQueue.
func (b *bench) hold(messages int) {
	var begun atomic.Int64
	b.each(func(anyWorker worker) {
		w := anyWorker.(*sentWorker)
		for begun.Add(1) <= int64(messages) {
			w.take()
			w.held = ""

			w.take()
			w.finish()
		}
	})
	b.waiting.Add(-2 * int64(messages))
}

// lockstep lets all workers receive and then all workers delete, for a number of steps. It returns the messages, and
// the CPU seconds that the process `server` has used during the receives. The workers must be those of a sentQueue.
func (b *bench) lockstep(steps, server int) string {
	var used time.Duration
	for range steps {
		before := cpuTime(server)
		b.each(func(w worker) { w.take() })
		used += cpuTime(server) - before

		b.each(func(w worker) { w.(*sentWorker).finish() })
	}

	messages := steps * len(b.workers)
	b.waiting.Add(-int64(messages))
	return fmt.Sprint(messages, used.Seconds())
}

// cpuTime reads the clock that clock_getcpuclockid(3) returns.
func cpuTime(process int) time.Duration {
	var now syscall.Timespec
	clock := ^process<<3 | 2
	_, _, errno := syscall.Syscall(syscall.SYS_CLOCK_GETTIME, uintptr(clock), uintptr(unsafe.Pointer(&now)), 0)
	if errno != 0 {
		check(errno)
	}
	return time.Duration(now.Nano())
}
