// The application for the AWS SDK for Go. It takes its settings from the environment.
package main

import (
	"context"
	"fmt"
	"log"
	"os"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/config"
	"github.com/aws/aws-sdk-go-v2/service/sqs"
	"github.com/aws/aws-sdk-go-v2/service/sqs/types"
)

type queue struct {
	client *sqs.Client
	url    *string
}

func main() {
	ctx := context.Background()
	client := sqs.NewFromConfig(must(config.LoadDefaultConfig(ctx)))
	found := must(client.GetQueueUrl(ctx, &sqs.GetQueueUrlInput{QueueName: aws.String("jobs")}))
	jobs := queue{client, found.QueueUrl}

	if os.Args[1] == "work" {
		jobs.work(ctx)
	} else {
		jobs.send(ctx, os.Args[2:])
	}
}

func (q queue) send(ctx context.Context, jobs []string) {
	batch := &sqs.SendMessageBatchInput{QueueUrl: q.url}
	for _, job := range jobs {
		note("sending", job)
		entry := types.SendMessageBatchRequestEntry{Id: &job, MessageBody: &job}
		if job == "delayed" {
			entry.DelaySeconds = 3
		}
		batch.Entries = append(batch.Entries, entry)
	}

	if sent := must(q.client.SendMessageBatch(ctx, batch)); len(sent.Successful) != len(jobs) {
		log.Fatalf("the batch has failed entries: %+v", sent.Failed)
	}
}

func (q queue) work(ctx context.Context) {
	request := &sqs.ReceiveMessageInput{
		QueueUrl:                    q.url,
		MaxNumberOfMessages:         10,
		MessageSystemAttributeNames: []types.MessageSystemAttributeName{types.MessageSystemAttributeNameAll},
		VisibilityTimeout:           20,
		WaitTimeSeconds:             20,
	}

	for {
		for _, message := range must(q.client.ReceiveMessage(ctx, request)).Messages {
			go q.perform(ctx, message)
		}
	}
}

func (q queue) perform(ctx context.Context, message types.Message) {
	job := *message.Body
	note("started", job)

	if job == "doomed" || (job == "flaky" && message.Attributes["ApproximateReceiveCount"] == "1") {
		q.hide(ctx, message, 0)
		return
	}
	if job == "long" {
		q.hide(ctx, message, 600)
		time.Sleep(35 * time.Second)
	}

	must(q.client.DeleteMessage(ctx, &sqs.DeleteMessageInput{QueueUrl: q.url, ReceiptHandle: message.ReceiptHandle}))
	note("finished", job)
}

func (q queue) hide(ctx context.Context, message types.Message, seconds int32) {
	must(q.client.ChangeMessageVisibility(ctx, &sqs.ChangeMessageVisibilityInput{
		QueueUrl:          q.url,
		ReceiptHandle:     message.ReceiptHandle,
		VisibilityTimeout: seconds,
	}))
}

func note(event, job string) {
	fmt.Println(event, job, "at", time.Now().UnixMilli())
}

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}
