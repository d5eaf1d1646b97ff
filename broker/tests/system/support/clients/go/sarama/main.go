// The script of ../../README.md with sarama: sarama BOOTSTRAP NAME
package main

import (
	"context"
	"errors"
	"fmt"
	"log"
	"maps"
	"os"
	"strings"
	"time"

	"flotilla/clients/ranges"
	"github.com/IBM/sarama"
)

const partitions, records = 4, 40

var (
	bootstrap = strings.Split(os.Args[1], ",")
	name      = os.Args[2]
)

func must(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func config() *sarama.Config {
	config := sarama.NewConfig()
	config.Version = sarama.V2_8_0_0
	config.Consumer.Offsets.Initial = sarama.OffsetOldest
	config.Consumer.Group.Heartbeat.Interval = 300 * time.Millisecond
	config.Producer.RequiredAcks = sarama.WaitForAll
	config.Producer.Idempotent = true
	config.Producer.Return.Successes = true
	config.Net.MaxOpenRequests = 1 // An idempotent producer requires that.
	return config
}

func send(kind string, codec sarama.CompressionCodec) {
	config := config()
	config.Producer.Compression = codec
	producer, err := sarama.NewSyncProducer(bootstrap, config)
	must(err)
	var batch []*sarama.ProducerMessage
	for number := range records {
		batch = append(batch, &sarama.ProducerMessage{
			Topic: name,
			Key:   sarama.StringEncoder(fmt.Sprint(number)),
			Value: sarama.StringEncoder(fmt.Sprintf("%s %030d", kind, number)),
		})
	}
	must(producer.SendMessages(batch))
	must(producer.Close())
}

// A member of the group. It commits each second and when it leaves.
type member struct {
	group    sarama.ConsumerGroup
	assigned chan int
	values   chan string
}

func (m *member) Setup(session sarama.ConsumerGroupSession) error {
	m.assigned <- len(session.Claims()[name])
	return nil
}

func (*member) Cleanup(sarama.ConsumerGroupSession) error { return nil }

func (m *member) ConsumeClaim(session sarama.ConsumerGroupSession, claim sarama.ConsumerGroupClaim) error {
	for message := range claim.Messages() {
		session.MarkMessage(message, "")
		m.values <- string(message.Value)
	}
	return nil
}

func join(values chan string) *member {
	group, err := sarama.NewConsumerGroup(bootstrap, name, config())
	must(err)
	joined := &member{group, make(chan int, 100), values}
	go func() {
		// Each call lasts until the next rebalance or error.
		for !errors.Is(group.Consume(context.Background(), []string{name}, joined), sarama.ErrClosedConsumerGroup) {
		}
	}()
	return joined
}

// Waits until the member has so many partitions.
func (m *member) has(count int) {
	for <-m.assigned != count {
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
		found[<-values]++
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
	time.AfterFunc(150*time.Second, func() { log.Fatal("not done in time") })
	admin, err := sarama.NewClusterAdmin(bootstrap, config())
	must(err)
	for _, topic := range []string{name, name + "-gone"} {
		must(admin.CreateTopic(topic, &sarama.TopicDetail{NumPartitions: partitions, ReplicationFactor: 3}, false))
	}
	fmt.Println("creates topics")

	values := make(chan string)
	first, second := join(values), join(values)
	first.has(partitions / 2)
	second.has(partitions / 2)
	send("none", sarama.CompressionNone)
	send("gzip", sarama.CompressionGZIP)
	send("snappy", sarama.CompressionSnappy)
	send("lz4", sarama.CompressionLZ4)
	send("zstd", sarama.CompressionZSTD)
	read(values, "none", "gzip", "snappy", "lz4", "zstd")
	fmt.Println("two members of a group share the records, with each compression")
	must(first.group.Close())
	second.has(partitions)
	send("alone", sarama.CompressionNone)
	read(values, "alone")
	fmt.Println("one leaves, and the other goes on with all partitions")
	must(second.group.Close())
	send("later", sarama.CompressionNone)
	third := join(values)
	read(values, "later")
	fmt.Println("a new member continues after the last commit")

	groups, err := admin.ListConsumerGroups()
	must(err)
	described, err := admin.DescribeConsumerGroups([]string{name})
	must(err)
	if groups[name] != "consumer" || described[0].State != "Stable" || len(described[0].Members) != 1 {
		log.Fatalf("groups %v, described %v", groups, described[0])
	}
	must(third.group.Close())
	fmt.Println("lists and describes the group")
	must(admin.DeleteTopic(name + "-gone"))
	must(admin.Close())
	fmt.Println("deletes a topic")
}
