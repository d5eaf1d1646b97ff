package main

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"
	"unsafe"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

const (
	jobsPerFetch = 3
	longestJob   = 100 * time.Millisecond
)

// runWorker does jobs until it is killed, and prints the notes that ../evidence.py reads.
func runWorker(bootstrap, group, topic string) {
	var fetches fetchWitness
	var answers ackAnswers
	client := must(kgo.NewClient(append(eager(),
		kgo.SeedBrokers(strings.Split(bootstrap, ",")...),
		kgo.ShareGroup(group),
		kgo.ConsumeTopics(topic),
		kgo.ShareMaxRecords(jobsPerFetch),
		kgo.ShareMaxRecordsStrict(),
		kgo.MaxConcurrentFetches(0),
		kgo.FetchMaxWait(500*time.Millisecond),
		kgo.ShareAckCallback(answers.add),
		kgo.Dialer(fetches.dial),
		kgo.WithHooks(&fetches),
	)...))
	for {
		polled := client.PollFetches(context.Background())
		polled.EachError(func(_ string, _ int32, err error) { fmt.Println("error", err) })
		for _, record := range polled.Records() {
			job, kind, _ := strings.Cut(string(record.Value), " ")
			status := perform(kind, record)
			fmt.Println("sending", job, record.DeliveryCount(), status)
			sent := now()
			record.Ack(status)
			check(client.FlushAcks(context.Background()))
			if err := answers.take(); err != nil {
				fmt.Printf("failed %s %d %q\n", job, record.DeliveryCount(), err)
			} else {
				fmt.Println("confirmed", job, record.DeliveryCount(), status, now(), sent)
			}
		}
	}
}

func perform(kind string, record *kgo.Record) kgo.AckStatus {
	isFirst := record.DeliveryCount() == 1
	time.Sleep(rand.N(longestJob))
	switch {
	case kind == "poison":
		check(syscall.Kill(os.Getpid(), syscall.SIGKILL))
		select {}
	case kind == "invalid":
		return kgo.AckReject
	case kind == "hopeless", kind == "flaky" && isFirst:
		return kgo.AckRelease
	case kind == "slow" && isFirst:
		time.Sleep(time.Until(record.AcquisitionDeadline()) + 2*time.Second)
	}
	return kgo.AckAccept
}

// fetchWitness notes each delivery with a time before its ShareFetch was sent, one after its arrival, and its age. The
// client has one fetch at a time, and buffers its records before it sends the next.
type fetchWitness struct {
	asked atomic.Int64
}

func (w *fetchWitness) OnFetchRecordBuffered(record *kgo.Record) {
	job, _, _ := strings.Cut(string(record.Value), " ")
	fmt.Println("delivered", job, record.DeliveryCount(), w.asked.Load(), now(), time.Since(record.Timestamp).Milliseconds())
}

func (w *fetchWitness) dial(ctx context.Context, network, address string) (net.Conn, error) {
	conn, err := (&net.Dialer{Timeout: 10 * time.Second}).DialContext(ctx, network, address)
	if err != nil {
		return nil, err
	}
	return witnessedConn{conn, w}, nil
}

type witnessedConn struct {
	net.Conn
	witness *fetchWitness
}

// Write gets one whole request, whose API key follows its size.
func (c witnessedConn) Write(request []byte) (int, error) {
	if kmsg.Key(binary.BigEndian.Uint16(request[4:])) == kmsg.ShareFetch {
		c.witness.asked.Store(now())
	}
	return c.Conn.Write(request)
}

// ackAnswers collects the results of acknowledgements.
type ackAnswers struct {
	mu      sync.Mutex
	results kgo.ShareAckResults
}

func (a *ackAnswers) add(_ *kgo.Client, results kgo.ShareAckResults) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.results = append(a.results, results...)
}

// take returns nil if the broker has answered since the last call, and only with success.
func (a *ackAnswers) take() error {
	a.mu.Lock()
	defer a.mu.Unlock()
	results := a.results
	a.results = nil
	if len(results) == 0 {
		return errors.New("no answer")
	}
	return results.Error()
}

// now returns the nanoseconds of CLOCK_MONOTONIC, which all processes of a machine share.
func now() int64 {
	const clockMonotonic = 1
	var at syscall.Timespec
	syscall.RawSyscall(syscall.SYS_CLOCK_GETTIME, clockMonotonic, uintptr(unsafe.Pointer(&at)), 0)
	return at.Nano()
}

// printLag prints the number of unsettled records in each partition of a share group.
func printLag(bootstrap, group string) {
	client := must(kgo.NewClient(append(eager(), kgo.SeedBrokers(strings.Split(bootstrap, ",")...))...))
	request := kmsg.NewPtrDescribeShareGroupOffsetsRequest()
	request.Groups = []kmsg.DescribeShareGroupOffsetsRequestGroup{{GroupID: group}}
	for _, described := range must(request.RequestWith(context.Background(), client)).Groups {
		check(kerr.ErrorForCode(described.ErrorCode))
		for _, topic := range described.Topics {
			for _, partition := range topic.Partitions {
				check(kerr.ErrorForCode(partition.ErrorCode))
				fmt.Println(partition.Lag)
			}
		}
	}
}
