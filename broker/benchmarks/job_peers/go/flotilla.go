package main

import (
	"bytes"
	"fmt"
)

// flotilla uses the HTTP API. The queue is a topic and a consumer of the same name.
type flotilla struct {
	*socket
	address                                       string
	sendPath, leasePath, ackPath, ackAndLeasePath string
	// The body of the request that accepts the held job, or empty.
	acceptance []byte
}

func newFlotilla(address, queue string) client {
	ackPath := fmt.Sprintf("/topics/%s/acks?consumer=%[1]s", queue)
	return &flotilla{
		socket:          dial(address),
		address:         address,
		sendPath:        fmt.Sprintf("/topics/%s/messages", queue),
		leasePath:       fmt.Sprintf("/topics/%s/leases?consumer=%[1]s&max=1&wait_ms=1000", queue),
		ackPath:         ackPath,
		ackAndLeasePath: ackPath + "&lease=1&wait_ms=1000",
	}
}

func (f *flotilla) send(job []byte) {
	f.post(f.sendPath, job)
}

func (f *flotilla) step(wantsNext bool) []byte {
	var response []byte
	switch holdsJob := len(f.acceptance) > 0; {
	case holdsJob && wantsNext:
		response = f.accept(f.ackAndLeasePath)
	case holdsJob:
		response = f.accept(f.ackPath)
	case wantsNext:
		response = f.post(f.leasePath, nil)
	}

	if receipt := stringAfter(response, `"receipt":"`); receipt != nil {
		f.acceptance = fmt.Appendf(f.acceptance, `{"accept":["%s"]}`, receipt)
	}
	return stringAfter(response, `"value":"`)
}

func (f *flotilla) accept(path string) []byte {
	response := f.post(path, f.acceptance)
	require(bytes.Contains(response, []byte(`:"done"`)), "a job was not accepted", response)

	f.acceptance = f.acceptance[:0]
	return response
}

// post returns the body of the response.
func (f *flotilla) post(path string, body []byte) []byte {
	// Without a user agent, the server would close the connection after the response.
	const request = "POST %s HTTP/1.1\r\nHost: %s\r\nUser-Agent: jobs\r\nContent-Length: %d\r\n\r\n%s"
	fmt.Fprintf(f, request, path, f.address, len(body), body)
	isSuccess := bytes.HasPrefix(f.readLine(), []byte("HTTP/1.1 2"))

	size := 0
	for header := f.readLine(); len(header) > 0; header = f.readLine() {
		if digits, isFound := bytes.CutPrefix(header, []byte("content-length: ")); isFound {
			size = number(digits)
		}
	}

	response := f.readBody(size)
	require(isSuccess && size > 0, "a request failed", response)
	return response
}

// stringAfter returns the bytes between `start` and the next quote, or nil if `start` is missing.
func stringAfter(response []byte, start string) []byte {
	_, rest, _ := bytes.Cut(response, []byte(start))
	text, _, _ := bytes.Cut(rest, []byte(`"`))
	return text
}
