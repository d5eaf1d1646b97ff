package main

import (
	"context"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
)

// natsStream uses a stream of JetStream, whose subject and pull consumer have the stream's name.
type natsStream struct {
	stream   jetstream.JetStream
	consumer jetstream.Consumer
	queue    string
	held     []jetstream.Msg
}

func newNats(address, queue string) client {
	stream := must(jetstream.New(must(nats.Connect("nats://" + address))))
	return &natsStream{stream: stream, consumer: must(stream.Consumer(context.Background(), queue, queue)), queue: queue}
}

func (n *natsStream) send(jobs []job) {
	if *batch == 1 {
		must(n.stream.Publish(context.Background(), n.queue, []byte(jobs[0].body)))
		return
	}

	pending := make([]jetstream.PubAckFuture, len(jobs))
	for index, it := range jobs {
		pending[index] = must(n.stream.PublishAsync(n.queue, []byte(it.body)))
	}
	for _, publication := range pending {
		select {
		case <-publication.Ok():
		case err := <-publication.Err():
			check(err)
		}
	}
}

// step waits only for the confirmation of the last acknowledgement, which the server handles after the others.
func (n *natsStream) step(wanted int) []string {
	for index, message := range n.held {
		if index < len(n.held)-1 {
			check(message.Ack())
		} else {
			check(message.DoubleAck(context.Background()))
		}
	}
	n.held = n.held[:0]
	if wanted == 0 {
		return nil
	}

	var bodies []string
	fetched := must(n.consumer.Fetch(wanted))
	for message := range fetched.Messages() {
		bodies = append(bodies, string(message.Data()))
		n.held = append(n.held, message)
	}
	check(fetched.Error())
	return bodies
}
