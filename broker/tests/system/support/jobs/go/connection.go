package main

import (
	"bufio"
	"fmt"
	"io"
	"net"
	"net/http"
)

// connection sends one HTTP request at a time, and reconnects when the server closes the socket.
type connection struct {
	address   string
	socket    net.Conn
	responses *bufio.Reader
	failures  int
}

func (c *connection) post(path, body string) []byte {
	return c.postWith(path, "User-Agent: jobs\r\n", body)
}

// postWith takes header lines that each end with CRLF. It returns the body of the response.
func (c *connection) postWith(path, headers, body string) []byte {
	if c.socket == nil {
		c.socket = must(net.Dial("tcp", c.address))
		c.responses = bufio.NewReader(c.socket)
	}

	const request = "POST %s HTTP/1.1\r\nHost: %s\r\n%sContent-Length: %d\r\n\r\n%s"
	must(fmt.Fprintf(c.socket, request, path, c.address, headers, len(body), body))
	response := must(http.ReadResponse(c.responses, nil))
	content := must(io.ReadAll(response.Body))

	if response.Close {
		c.close()
	}
	if response.StatusCode >= 300 {
		c.fail(response.Status, content)
	}
	return content
}

func (c *connection) close() {
	if c.socket != nil {
		check(c.socket.Close())
		c.socket = nil
	}
}

func (c *connection) fail(what string, response []byte) {
	fmt.Println("error", what, string(response))
	c.failures++
}

// takeFailures returns the number of failures since the last call.
func (c *connection) takeFailures() int {
	failures := c.failures
	c.failures = 0
	return failures
}
