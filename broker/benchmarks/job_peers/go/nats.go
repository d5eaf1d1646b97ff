package main

import (
	"bytes"
	"crypto/rand"
	"fmt"
)

// nats uses a stream of JetStream, whose subject and pull consumer have the stream's name.
type nats struct {
	*socket
	queue, pullSubject, inbox string
	// The subject that acknowledges the held job, or empty.
	held string
}

func newNats(address, queue string) client {
	n := &nats{
		socket:      dial(address),
		queue:       queue,
		pullSubject: fmt.Sprintf("$JS.API.CONSUMER.MSG.NEXT.%s.%[1]s", queue),
		inbox:       "_INBOX." + rand.Text(),
	}

	// With these options, a request that no server handles gets an error instead of no answer.
	fmt.Fprintf(n, "CONNECT %s\r\n", `{"verbose":false,"headers":true,"no_responders":true}`)
	fmt.Fprintf(n, "SUB %s 1\r\n", n.inbox)
	greeting := n.readLine()
	require(bytes.HasPrefix(greeting, []byte("INFO ")), "the server is not NATS", greeting)
	return n
}

func (n *nats) send(job []byte) {
	_, answer := n.request(n.queue, job)
	require(!bytes.Contains(answer, []byte(`"error"`)), "a job was not stored", answer)
}

func (n *nats) step(wantsNext bool) []byte {
	if n.held != "" {
		n.request(n.held, []byte("+ACK"))
		n.held = ""
	}
	if !wantsNext {
		return nil
	}

	var job []byte
	n.held, job = n.request(n.pullSubject, []byte("1"))
	return job
}

// request returns the reply subject and the body of the answer.
func (n *nats) request(subject string, body []byte) (string, []byte) {
	fmt.Fprintf(n, "PUB %s %s %d\r\n%s\r\n", subject, n.inbox, len(body), body)

	for {
		line := n.readLine()
		switch words := bytes.Fields(line); string(words[0]) {
		case "MSG":
			// The words are MSG, the subject, the subscription, an optional reply subject, and the size.
			replySubject := ""
			if len(words) == 5 {
				replySubject = string(words[3])
			}
			size := number(words[len(words)-1])
			return replySubject, n.readBody(size + len("\r\n"))[:size]
		case "HMSG":
			require(false, "a request failed", n.readLine())
		case "PING":
			fmt.Fprint(n, "PONG\r\n")
		default:
			require(string(words[0]) == "INFO", "a request failed", line)
		}
	}
}
