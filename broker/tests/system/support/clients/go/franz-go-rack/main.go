// Reads a topic from a rack, as ../../README.md describes.
package main

import (
	"context"
	"fmt"
	"os"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

func main() {
	client, err := kgo.NewClient(
		kgo.SeedBrokers(strings.Split(os.Args[1], ",")...),
		kgo.ConsumePartitions(map[string]map[int32]kgo.Offset{os.Args[2]: {0: kgo.NewOffset().At(0)}}),
		kgo.ConsumeResetOffset(kgo.NoResetOffset()),
		kgo.FetchIsolationLevel(kgo.ReadCommitted()),
		kgo.MetadataMinAge(250*time.Millisecond),
		kgo.Rack(os.Args[3]),
	)
	if err != nil {
		panic(err)
	}
	for {
		client.PollFetches(context.Background()).EachPartition(func(fetched kgo.FetchTopicPartition) {
			if fetched.Err != nil {
				panic(fetched.Err)
			}
			for _, record := range fetched.Records {
				fmt.Println("record", record.Offset, fetched.HighWatermark, string(record.Value))
			}
		})
	}
}
