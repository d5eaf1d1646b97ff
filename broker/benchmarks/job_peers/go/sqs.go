package main

import (
	"encoding/json"
	"net/http"
	"strconv"
)

// sqs uses the JSON protocol of Amazon SQS, with a signature that the server does not verify.
type sqs struct {
	web
	url string
	// The receipt handles of the held jobs.
	held []string
}

type object = map[string]any

func newSqs(address, queue string) client {
	w := newWeb(address)
	return &sqs{web: w, url: w.origin + "/000000000000/" + queue}
}

func (s *sqs) send(jobs []job) {
	bodies := make([]string, len(jobs))
	for index, it := range jobs {
		bodies[index] = it.body
	}
	s.callForEach("SendMessage", "MessageBody", bodies)
}

func (s *sqs) step(wanted int) []string {
	if len(s.held) > 0 {
		s.callForEach("DeleteMessage", "ReceiptHandle", s.held)
		s.held = s.held[:0]
	}
	if wanted == 0 {
		return nil
	}

	var response struct {
		Messages []struct{ Body, ReceiptHandle string }
	}
	s.call("ReceiveMessage", object{"MaxNumberOfMessages": wanted, "WaitTimeSeconds": 1}, &response)

	bodies := make([]string, len(response.Messages))
	for index, message := range response.Messages {
		bodies[index] = message.Body
		s.held = append(s.held, message.ReceiptHandle)
	}
	return bodies
}

// callForEach calls an action with one field, or in a load with batches the action's batch.
func (s *sqs) callForEach(action, field string, values []string) {
	var response struct{ Successful []struct{} }
	if *batch == 1 {
		s.call(action, object{field: values[0]}, &response)
		return
	}

	entries := make([]object, len(values))
	for index, value := range values {
		entries[index] = object{"Id": strconv.Itoa(index), field: value}
	}
	s.call(action+"Batch", object{"Entries": entries}, &response)
	require(len(response.Successful) == len(values), "some entries of a batch failed", action)
}

func (s *sqs) call(action string, request object, response any) {
	request["QueueUrl"] = s.url
	headers := http.Header{
		"Content-Type":  {"application/x-amz-json-1.0"},
		"X-Amz-Target":  {"AmazonSQS." + action},
		"Authorization": {"AWS4-HMAC-SHA256 Credential=jobs/20270101/us-east-1/sqs/aws4_request, SignedHeaders=host, Signature=0"},
	}
	s.post("/", headers, must(json.Marshal(request)), response)
}
