package main

import (
	"crypto/rand"
	"fmt"
)

// redis uses a stream, and a consumer group of the same name.
type redis struct {
	*socket
	queue, consumer string
	// The id of the held job, or empty.
	held string
}

func newRedis(address, queue string) client {
	return &redis{socket: dial(address), queue: queue, consumer: rand.Text()}
}

func (r *redis) send(job []byte) {
	r.writeCommand("XADD", r.queue, "*", "job", string(job))
	r.readReply(nil)
}

func (r *redis) step(wantsNext bool) []byte {
	if r.held != "" {
		r.writeCommand("XACK", r.queue, r.queue, r.held)
	}
	if wantsNext {
		r.writeCommand("XREADGROUP", "GROUP", r.queue, r.consumer, "COUNT", "1", "STREAMS", r.queue, ">")
	}

	if r.held != "" {
		count := r.readLine()
		require(string(count) == ":1", "a job was not acknowledged", count)
		r.held = ""
	}
	if !wantsNext {
		return nil
	}

	// The strings are the stream, the id, the field and the job.
	texts := r.readReply(make([]string, 0, 4))
	if len(texts) == 0 {
		return nil
	}
	r.held = texts[1]
	return []byte(texts[3])
}

func (r *redis) writeCommand(words ...string) {
	fmt.Fprintf(r, "*%d\r\n", len(words))
	for _, word := range words {
		fmt.Fprintf(r, "$%d\r\n%s\r\n", len(word), word)
	}
}

// readReply reads a string or nested arrays of strings, and appends the strings to `texts`.
func (r *redis) readReply(texts []string) []string {
	line := r.readLine()
	if line[0] == '$' {
		size := number(line[1:])
		return append(texts, string(r.readBody(size + len("\r\n"))[:size]))
	}

	require(line[0] == '*', "a command failed", line)
	for range number(line[1:]) {
		texts = r.readReply(texts)
	}
	return texts
}
