package main

import (
	"flotilla/clients/ranges"
	"github.com/twmb/franz-go/pkg/kgo"
)

func readRange(topic string, from int64, yield func(ranges.Record) bool) {
	reader := client(kgo.ConsumePartitions(map[string]map[int32]kgo.Offset{topic: {0: kgo.NewOffset().At(from)}}))
	defer reader.Close()
	for {
		fetches := reader.PollFetches(ctx)
		must(fetches.Err())
		for _, found := range fetches.Records() {
			record := ranges.Record{Offset: found.Offset, Time: found.Timestamp, Key: found.Key, Value: found.Value}
			for _, header := range found.Headers {
				record.Headers = append(record.Headers, ranges.Header(header))
			}
			if !yield(record) {
				return
			}
		}
	}
}
