// The script of ../../README.md with segmentio/kafka-go: kafka-go BOOTSTRAP NAME
package main

import (
	"context"
	"fmt"
	"log"
	"maps"
	"os"
	"strings"
	"time"

	"flotilla/clients/ranges"
	"github.com/segmentio/kafka-go"
)

const partitions, records = 4, 40

var (
	ctx, _    = context.WithTimeout(context.Background(), 150*time.Second)
	bootstrap = strings.Split(os.Args[1], ",")
	name      = os.Args[2]
	client    = &kafka.Client{Addr: kafka.TCP(bootstrap...)}
)

func must(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func send(kind string, codec kafka.Compression) {
	writer := &kafka.Writer{
		Addr:         kafka.TCP(bootstrap...),
		Topic:        name,
		Balancer:     &kafka.Hash{},
		Compression:  codec,
		RequiredAcks: kafka.RequireAll,
		BatchTimeout: 50 * time.Millisecond,
	}
	var batch []kafka.Message
	for number := range records {
		batch = append(batch, kafka.Message{Key: fmt.Append(nil, number), Value: fmt.Appendf(nil, "%s %030d", kind, number)})
	}
	must(writer.WriteMessages(ctx, batch...))
	must(writer.Close())
}

// Starts a member of the group. It commits each second and when it leaves.
func join(values chan string) *kafka.Reader {
	reader := kafka.NewReader(kafka.ReaderConfig{
		Brokers:           bootstrap,
		GroupID:           name,
		Topic:             name,
		StartOffset:       kafka.FirstOffset,
		HeartbeatInterval: 300 * time.Millisecond,
		MaxWait:           200 * time.Millisecond,
		CommitInterval:    time.Second,
	})
	go func() {
		for {
			message, err := reader.ReadMessage(ctx)
			if err != nil {
				return
			}
			values <- string(message.Value)
		}
	}()
	return reader
}

func describe() kafka.DescribeGroupsResponseGroup {
	described, err := client.DescribeGroups(ctx, &kafka.DescribeGroupsRequest{GroupIDs: []string{name}})
	must(err)
	return described.Groups[0]
}

// Waits until the group is stable and each member has the same number of partitions.
func share(members int) {
	for {
		group := describe()
		shared := group.GroupState == "Stable" && len(group.Members) == members
		for _, member := range group.Members {
			topics := member.MemberAssignments.Topics
			shared = shared && len(topics) == 1 && len(topics[0].Partitions) == partitions/members
		}
		if shared {
			return
		}
		time.Sleep(50 * time.Millisecond)
	}
}

// Reads until all records of these kinds have come. No other record may come.
func read(values chan string, kinds ...string) {
	expected, found := map[string]int{}, map[string]int{}
	for _, kind := range kinds {
		for number := range records {
			expected[fmt.Sprintf("%s %030d", kind, number)] = 1
		}
	}
	for len(found) < len(expected) {
		select {
		case value := <-values:
			found[value]++
		case <-ctx.Done():
			log.Fatalf("found only %v", found)
		}
	}
	if !maps.Equal(found, expected) {
		log.Fatalf("expected each record of %v once, found %v", kinds, found)
	}
}

func main() {
	if name == "--read" {
		ranges.Print(os.Args[3:], readRange)
		return
	}
	created, err := client.CreateTopics(ctx, &kafka.CreateTopicsRequest{Topics: []kafka.TopicConfig{
		{Topic: name, NumPartitions: partitions, ReplicationFactor: 3},
		{Topic: name + "-gone", NumPartitions: partitions, ReplicationFactor: 3},
	}})
	must(err)
	must(created.Errors[name])
	must(created.Errors[name+"-gone"])
	fmt.Println("creates topics")

	values := make(chan string)
	first, second := join(values), join(values)
	share(2)
	send("none", 0)
	send("gzip", kafka.Gzip)
	send("snappy", kafka.Snappy)
	send("lz4", kafka.Lz4)
	send("zstd", kafka.Zstd)
	read(values, "none", "gzip", "snappy", "lz4", "zstd")
	fmt.Println("two members of a group share the records, with each compression")
	must(first.Close())
	share(1)
	send("alone", 0)
	read(values, "alone")
	fmt.Println("one leaves, and the other goes on with all partitions")
	must(second.Close())
	send("later", 0)
	third := join(values)
	read(values, "later")
	fmt.Println("a new member continues after the last commit")

	groups, err := client.ListGroups(ctx, &kafka.ListGroupsRequest{})
	must(err)
	listed := false
	for _, group := range groups.Groups {
		listed = listed || group.GroupID == name
	}
	if group := describe(); !listed || group.GroupState != "Stable" || len(group.Members) != 1 {
		log.Fatalf("groups %v, described %v", groups, group)
	}
	must(third.Close())
	fmt.Println("lists and describes the group")
	deleted, err := client.DeleteTopics(ctx, &kafka.DeleteTopicsRequest{Topics: []string{name + "-gone"}})
	must(err)
	must(deleted.Errors[name+"-gone"])
	fmt.Println("deletes a topic")
}
