// The script of ../../README.md with franz-go: franz-go BOOTSTRAP NAME
package main

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"log"
	"maps"
	"os"
	"strings"
	"time"

	"flotilla/clients/ranges"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl/scram"
)

const partitions, records = 4, 40

var (
	ctx, _    = context.WithTimeout(context.Background(), 150*time.Second)
	bootstrap = kgo.SeedBrokers(strings.Split(os.Args[1], ",")...)
	name      = os.Args[2]
)

func must(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

// A login with TLS, if the environment has one.
func security() []kgo.Opt {
	file := os.Getenv("KAFKA_CA")
	if file == "" {
		return nil
	}
	pem, err := os.ReadFile(file)
	must(err)
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(pem)
	login := scram.Auth{User: os.Getenv("KAFKA_USER"), Pass: os.Getenv("KAFKA_PASSWORD")}
	return []kgo.Opt{kgo.DialTLSConfig(&tls.Config{RootCAs: roots}), kgo.SASL(login.AsSha512Mechanism())}
}

func client(options ...kgo.Opt) *kgo.Client {
	client, err := kgo.NewClient(append(append(options, bootstrap), security()...)...)
	must(err)
	return client
}

// Idempotent, which is the default.
func send(kind string, codec kgo.CompressionCodec) {
	producer := client(
		kgo.DefaultProduceTopic(name),
		kgo.ProducerBatchCompression(codec),
		kgo.ProducerLinger(50*time.Millisecond),
	)
	defer producer.Close()
	var batch []*kgo.Record
	for number := range records {
		batch = append(batch, &kgo.Record{Key: fmt.Append(nil, number), Value: fmt.Appendf(nil, "%s %030d", kind, number)})
	}
	must(producer.ProduceSync(ctx, batch...).FirstErr())
}

func join() *kgo.Client {
	return client(
		kgo.ConsumerGroup(name),
		kgo.ConsumeTopics(name),
		kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()),
		kgo.HeartbeatInterval(300*time.Millisecond),
		kgo.DisableAutoCommit(),
	)
}

// Waits until the group is stable and each member has the same number of partitions.
func share(admin *kadm.Client, members int) {
	for {
		// At first there is no coordinator, and so an error.
		groups, _ := admin.DescribeGroups(ctx, name)
		must(ctx.Err())
		group := groups[name]
		shared := group.State == "Stable" && len(group.Members) == members
		for _, member := range group.Members {
			assigned, _ := member.Assigned.AsConsumer()
			shared = shared && len(assigned.Topics) == 1 && len(assigned.Topics[0].Partitions) == partitions/members
		}
		if shared {
			return
		}
		time.Sleep(50 * time.Millisecond)
	}
}

// Reads until all records of these kinds have come, and commits them. No other record may come.
func read(members []*kgo.Client, kinds ...string) {
	expected, found := map[string]int{}, map[string]int{}
	for _, kind := range kinds {
		for number := range records {
			expected[fmt.Sprintf("%s %030d", kind, number)] = 1
		}
	}
	for len(found) < len(expected) {
		for _, member := range members {
			soon, cancel := context.WithTimeout(ctx, 100*time.Millisecond)
			fetches := member.PollFetches(soon)
			cancel()
			must(ctx.Err())
			fetches.EachRecord(func(record *kgo.Record) { found[string(record.Value)]++ })
		}
	}
	if !maps.Equal(found, expected) {
		log.Fatalf("expected each record of %v once, found %v", kinds, found)
	}
	for _, member := range members {
		must(member.CommitUncommittedOffsets(ctx))
	}
}

func main() {
	if name == "--read" {
		ranges.Print(os.Args[3:], readRange)
		return
	}
	admin := kadm.NewClient(client())
	created, err := admin.CreateTopics(ctx, partitions, 3, nil, name, name+"-gone")
	must(err)
	must(created.Error())
	fmt.Println("creates topics")

	first, second := join(), join()
	share(admin, 2)
	send("none", kgo.NoCompression())
	send("gzip", kgo.GzipCompression())
	send("snappy", kgo.SnappyCompression())
	send("lz4", kgo.Lz4Compression())
	send("zstd", kgo.ZstdCompression())
	read([]*kgo.Client{first, second}, "none", "gzip", "snappy", "lz4", "zstd")
	fmt.Println("two members of a group share the records, with each compression")
	first.Close()
	share(admin, 1)
	send("alone", kgo.NoCompression())
	read([]*kgo.Client{second}, "alone")
	fmt.Println("one leaves, and the other goes on with all partitions")
	second.Close()
	send("later", kgo.NoCompression())
	third := join()
	read([]*kgo.Client{third}, "later")
	fmt.Println("a new member continues after the last commit")

	groups, err := admin.ListGroups(ctx)
	must(err)
	lag, err := admin.Lag(ctx, name)
	must(err)
	if groups[name].ProtocolType != "consumer" || lag[name].Lag.Total() != 0 || len(lag[name].Members) != 1 {
		log.Fatalf("groups %v, lag %v", groups, lag)
	}
	third.Close()
	fmt.Println("lists and describes the group")
	deleted, err := admin.DeleteTopics(ctx, name+"-gone")
	must(err)
	must(deleted.Error())
	fmt.Println("deletes a topic")
}
