package main

import (
	"time"

	"flotilla/clients/ranges"
	"github.com/segmentio/kafka-go"
)

func readRange(topic string, from int64, yield func(ranges.Record) bool) {
	reader := kafka.NewReader(kafka.ReaderConfig{Brokers: bootstrap, Topic: topic, MaxWait: 200 * time.Millisecond})
	defer reader.Close()
	must(reader.SetOffset(from))
	for {
		found, err := reader.ReadMessage(ctx)
		must(err)
		record := ranges.Record{Offset: found.Offset, Time: found.Time, Key: found.Key, Value: found.Value}
		for _, header := range found.Headers {
			record.Headers = append(record.Headers, ranges.Header(header))
		}
		if !yield(record) {
			return
		}
	}
}
