package main

import (
	"encoding/json"
	"fmt"
	"net/http"
)

// flotilla uses the HTTP API, which the floor serves too. The queue is a topic and a consumer of the same name.
type flotilla struct {
	web
	queue string
	// Whether a worker acknowledges and leases with two requests, as it must in SQS.
	isSeparate bool
	// The receipts of the held jobs.
	held []string
}

type flotillaMessage struct {
	Key   string `json:"key,omitempty"`
	Value string `json:"value"`
	ID    string `json:"id,omitempty"`
}

type flotillaLease struct {
	Results  map[string]string
	Messages []struct{ Value, Receipt string }
}

func newFlotilla(address, queue string) client {
	return &flotilla{web: newWeb(address), queue: queue}
}

func newSeparateFlotilla(address, queue string) client {
	return &flotilla{web: newWeb(address), queue: queue, isSeparate: true}
}

func (f *flotilla) send(jobs []job) {
	if *batch == 1 {
		f.sendOne(jobs[0])
		return
	}

	messages := make([]flotillaMessage, len(jobs))
	for index, it := range jobs {
		messages[index] = flotillaMessage{Key: it.key, Value: it.body, ID: it.id}
	}

	var response struct{ Results []struct{ Offset int64 } }
	f.post("/topics/"+f.queue+"/batch", nil, must(json.Marshal(map[string]any{"messages": messages})), &response)
	require(len(response.Results) == len(jobs), "some jobs were not stored", len(response.Results))
}

func (f *flotilla) sendOne(it job) {
	path := "/topics/" + f.queue + "/messages"
	if it.key != "" {
		path += "?key=" + it.key
	}
	var headers http.Header
	if it.id != "" {
		headers = http.Header{"Idempotency-Key": {it.id}}
	}

	var response struct{ Offset *int64 }
	f.post(path, headers, []byte(it.body), &response)
	require(response.Offset != nil, "a job was not stored", it.body)
}

func (f *flotilla) step(wanted int) []string {
	var response flotillaLease
	isCombined := len(f.held) > 0 && wanted > 0 && !f.isSeparate
	if isCombined {
		f.accept(fmt.Sprintf("&lease=%d&wait_ms=1000", wanted), &response)
	} else if len(f.held) > 0 {
		f.accept("", &response)
	}
	if !isCombined && wanted > 0 {
		f.post(fmt.Sprintf("/topics/%s/leases?consumer=%[1]s&max=%d&wait_ms=1000", f.queue, wanted), nil, nil, &response)
	}

	bodies := make([]string, len(response.Messages))
	for index, message := range response.Messages {
		bodies[index] = message.Value
		f.held = append(f.held, message.Receipt)
	}
	return bodies
}

func (f *flotilla) accept(parameters string, response *flotillaLease) {
	path := fmt.Sprintf("/topics/%s/acks?consumer=%[1]s%s", f.queue, parameters)
	f.post(path, nil, must(json.Marshal(map[string]any{"accept": f.held})), response)

	for _, receipt := range f.held {
		require(response.Results[receipt] == "done", "a job was not accepted", receipt)
	}
	f.held = f.held[:0]
}
