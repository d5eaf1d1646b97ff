package main

import (
	"log"
	"time"

	"flotilla/clients/ranges"
	"github.com/IBM/sarama"
)

func readRange(topic string, from int64, yield func(ranges.Record) bool) {
	config := config()
	config.Consumer.MaxWaitTime = 100 * time.Millisecond
	config.Consumer.Return.Errors = true
	consumer, err := sarama.NewConsumer(bootstrap, config)
	must(err)
	defer consumer.Close()
	reader, err := consumer.ConsumePartition(topic, 0, from)
	must(err)
	defer reader.Close()
	for {
		select {
		case err := <-reader.Errors():
			log.Fatal(err)
		case found := <-reader.Messages():
			record := ranges.Record{Offset: found.Offset, Time: found.Timestamp, Key: found.Key, Value: found.Value}
			for _, header := range found.Headers {
				record.Headers = append(record.Headers, ranges.Header{Key: string(header.Key), Value: header.Value})
			}
			if !yield(record) {
				return
			}
		}
	}
}
