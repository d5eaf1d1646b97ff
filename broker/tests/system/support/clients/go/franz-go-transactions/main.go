// The commands of "Transactions" in ../../README.md with franz-go: franz-go-transactions BOOTSTRAP
package main

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"log"
	"os"
	"strconv"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
)

var (
	ctx       = context.Background()
	producers = map[string]*kgo.Client{}
)

func common(options ...kgo.Opt) []kgo.Opt {
	return append(options,
		kgo.SeedBrokers(strings.Split(os.Args[1], ",")...),
		kgo.RecordPartitioner(kgo.ManualPartitioner()),
		kgo.ProducerBatchMaxBytes(512),
		kgo.FetchIsolationLevel(kgo.ReadCommitted()),
		kgo.FetchMaxWait(100*time.Millisecond),
		kgo.MetadataMinAge(100*time.Millisecond),
	)
}

func client(options ...kgo.Opt) *kgo.Client {
	client, err := kgo.NewClient(common(options...)...)
	if err != nil {
		log.Fatal(err)
	}
	return client
}

func number(text string) int {
	number, err := strconv.Atoi(text)
	if err != nil {
		log.Fatal(err)
	}
	return number
}

func start(name, id string, timeout int) error {
	producers[name] = client(kgo.TransactionalID(id), kgo.TransactionTimeout(time.Duration(timeout)*time.Millisecond))
	_, _, err := producers[name].ProducerID(ctx)
	return err
}

func send(producer *kgo.Client, topic string, partitions int, values []string) error {
	var records []*kgo.Record
	for _, value := range values {
		for partition := range partitions {
			records = append(records, &kgo.Record{Topic: topic, Partition: int32(partition), Value: []byte(value)})
		}
	}
	return producer.ProduceSync(ctx, records...).FirstErr()
}

func transfer(group, from, to string, count int, commit bool) error {
	session, err := kgo.NewGroupTransactSession(
		common(kgo.TransactionalID(group), kgo.ConsumerGroup(group), kgo.ConsumeTopics(from))...)
	if err != nil {
		return err
	}
	defer session.Close()
	var values []string
	for len(values) < count {
		fetches := session.PollRecords(ctx, count-len(values))
		if err := fetches.Err(); err != nil {
			return err
		}
		fetches.EachRecord(func(record *kgo.Record) { values = append(values, string(record.Value)) })
	}
	if err := errors.Join(session.Begin(), send(session.Client(), to, 1, values)); err != nil {
		return err
	}
	committed, err := session.End(ctx, kgo.TransactionEndTry(commit))
	if err == nil && committed != commit {
		return errors.New("the session has aborted the transaction")
	}
	return err
}

func read(topic, last string) (string, error) {
	reader := client(kgo.ConsumePartitions(map[string]map[int32]kgo.Offset{topic: {0: kgo.NewOffset().AtStart()}}))
	defer reader.Close()
	var values []string
	for len(values) == 0 || values[len(values)-1] != last {
		fetches := reader.PollFetches(ctx)
		if err := fetches.Err(); err != nil {
			return "", err
		}
		fetches.EachRecord(func(record *kgo.Record) { values = append(values, string(record.Value)) })
	}
	return strings.Join(values, " "), nil
}

func guess() (string, error) {
	admin := kadm.NewClient(client())
	defer admin.Close()
	brokers, err := admin.ApiVersions(ctx)
	if err != nil {
		return "", err
	}
	first := brokers.Sorted()[0]
	return first.VersionGuess(), first.Err
}

func obey(words []string) (string, error) {
	switch words[0] {
	case "init":
		return "", start(words[1], words[2], number(words[3]))
	case "begin":
		return "", producers[words[1]].BeginTransaction()
	case "send":
		return "", send(producers[words[1]], words[2], number(words[3]), words[4:])
	case "commit", "abort":
		return "", producers[words[1]].EndTransaction(ctx, words[0] == "commit")
	case "copy":
		return "", transfer(words[1], words[2], words[3], number(words[4]), words[5] == "commit")
	case "read":
		return read(words[1], words[2])
	case "guess":
		return guess()
	}
	return "", fmt.Errorf("unknown command %s", words[0])
}

func main() {
	for lines := bufio.NewScanner(os.Stdin); lines.Scan(); {
		if result, err := obey(strings.Fields(lines.Text())); err != nil {
			fmt.Println("answer: error", strings.ReplaceAll(err.Error(), "\n", " "))
		} else {
			fmt.Println("answer: ok", result)
		}
	}
}
