// The bank of ../README.md with franz-go.
package main

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

const abortEvery = 10

func must(err error) {
	if err != nil {
		fmt.Println("fatal:", err)
		os.Exit(1)
	}
}

func main() {
	ctx := context.Background()
	name, instance, directory := os.Args[2], os.Args[3], os.Args[4]
	session, err := kgo.NewGroupTransactSession(
		kgo.SeedBrokers(strings.Split(os.Args[1], ",")...),
		kgo.WithLogger(kgo.BasicLogger(os.Stderr, kgo.LogLevelWarn, nil)),
		kgo.MetadataMinAge(250*time.Millisecond),
		kgo.TransactionalID(name+"-"+instance),
		kgo.TransactionTimeout(10*time.Second),
		kgo.DefaultProduceTopic(name+"-ledger"),
		kgo.ConsumerGroup(name),
		kgo.ConsumeTopics(name+"-transfers"),
		kgo.FetchIsolationLevel(kgo.ReadCommitted()),
		kgo.SessionTimeout(6*time.Second),
		kgo.HeartbeatInterval(300*time.Millisecond),
	)
	must(err)
	for number := 1; ; number++ {
		entries := book(session.PollFetches(ctx).Records())
		if len(entries) == 0 {
			continue
		}
		must(session.Begin())
		err := session.ProduceSync(ctx, entries...).FirstErr()
		if err != nil {
			fmt.Println("aborting:", err)
		} else if _, missing := os.Stat(filepath.Join(directory, "hold")); missing == nil {
			fmt.Println("holding")
			select {}
		}
		_, err = session.End(ctx, kgo.TransactionEndTry(err == nil && number%abortEvery != 0))
		must(err)
	}
}

func book(transfers []*kgo.Record) (entries []*kgo.Record) {
	for _, transfer := range transfers {
		words := strings.Fields(string(transfer.Value))
		debit := kgo.KeyStringRecord(words[1], words[0]+" -"+words[3])
		credit := kgo.KeyStringRecord(words[2], words[0]+" "+words[3])
		entries = append(entries, debit, credit)
	}
	return entries
}
