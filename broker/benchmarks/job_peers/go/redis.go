package main

import (
	"context"
	"crypto/rand"
	"errors"

	"github.com/redis/go-redis/v9"
)

// redisStream uses a stream, and a consumer group of the same name.
type redisStream struct {
	client          *redis.Client
	queue, consumer string
	// The ids of the held jobs.
	held []string
}

func newRedis(address, queue string) client {
	return &redisStream{client: redis.NewClient(&redis.Options{Addr: address, PoolSize: 1}), queue: queue, consumer: rand.Text()}
}

func (r *redisStream) send(jobs []job) {
	pipeline := r.client.Pipeline()
	for _, it := range jobs {
		pipeline.XAdd(context.Background(), &redis.XAddArgs{Stream: r.queue, Values: []string{"job", it.body}})
	}
	must(pipeline.Exec(context.Background()))
}

func (r *redisStream) step(wanted int) []string {
	pipeline := r.client.Pipeline()
	var finished *redis.IntCmd
	if len(r.held) > 0 {
		finished = pipeline.XAck(context.Background(), r.queue, r.queue, r.held...)
	}
	taken := &redis.XStreamSliceCmd{}
	if wanted > 0 {
		streams := []string{r.queue, ">"}
		read := &redis.XReadGroupArgs{Group: r.queue, Consumer: r.consumer, Streams: streams, Count: int64(wanted), Block: -1}
		taken = pipeline.XReadGroup(context.Background(), read)
	}

	if _, err := pipeline.Exec(context.Background()); !errors.Is(err, redis.Nil) {
		check(err)
	}
	require(finished == nil || finished.Val() == int64(len(r.held)), "a job was not acknowledged", finished)

	r.held = r.held[:0]
	var bodies []string
	for _, stream := range taken.Val() {
		for _, message := range stream.Messages {
			bodies = append(bodies, message.Values["job"].(string))
			r.held = append(r.held, message.ID)
		}
	}
	return bodies
}
