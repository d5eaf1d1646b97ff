package main

import (
	"errors"

	amqp "github.com/rabbitmq/amqp091-go"
)

const unconfirmed = 1000

// quorumQueue is a queue of RabbitMQ with three replicas. Its leader is on the node to which all workers connect.
type quorumQueue struct {
	address, name string
	// The jobs that a worker holds at a time.
	held      int
	publisher *amqp.Channel
}

func newQuorumQueue(address, name string, held int) *quorumQueue {
	q := &quorumQueue{address: address, name: name, held: held}
	q.publisher = q.connect()
	must(q.publisher.QueueDeclare(name, true, false, false, false, amqp.Table{"x-queue-type": "quorum"}))
	check(q.publisher.Confirm(false))
	return q
}

func (q *quorumQueue) connect() *amqp.Channel {
	return must(must(amqp.Dial("amqp://guest:guest@" + q.address)).Channel())
}

func (q *quorumQueue) fill(jobs int) {
	job := amqp.Publishing{DeliveryMode: amqp.Persistent, Body: make([]byte, jobBytes)}
	confirmations := make(chan *amqp.DeferredConfirmation, unconfirmed)
	go func() {
		for range jobs {
			confirmations <- must(q.publisher.PublishWithDeferredConfirm("", q.name, false, false, job))
		}
		close(confirmations)
	}()
	for confirmation := range confirmations {
		if !confirmation.Wait() {
			check(errors.New("RabbitMQ has refused a job"))
		}
	}
}

type quorumWorker struct {
	jobs     <-chan amqp.Delivery
	failures int
}

func (q *quorumQueue) newWorker() worker {
	channel := q.connect()
	check(channel.Qos(q.held, 0, false))
	return &quorumWorker{jobs: must(channel.Consume(q.name, "", false, false, false, false, nil))}
}

func (w *quorumWorker) take() int {
	job, isOpen := <-w.jobs
	if !isOpen {
		check(errors.New("RabbitMQ has closed the channel"))
	}
	if job.Redelivered {
		w.failures++
	}
	check(job.Ack(false))
	return 1
}

// flush has nothing to wait for, because AMQP does not answer an acknowledgement.
func (w *quorumWorker) flush() int {
	failures := w.failures
	w.failures = 0
	return failures
}
