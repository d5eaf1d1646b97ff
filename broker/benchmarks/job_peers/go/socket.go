package main

import (
	"bufio"
	"bytes"
	"io"
	"net"
	"strconv"
)

// socket is a connection for a protocol of lines and counted bodies, as those of HTTP, Redis and NATS are.
type socket struct {
	*bufio.Writer
	input *bufio.Reader
	body  []byte
}

func dial(address string) *socket {
	connection := must(net.Dial("tcp", address))
	return &socket{Writer: bufio.NewWriter(connection), input: bufio.NewReader(connection)}
}

// readLine first sends all that was written. The line has no CRLF, and is valid until the next read.
func (s *socket) readLine() []byte {
	check(s.Flush())
	return bytes.TrimRight(must(s.input.ReadSlice('\n')), "\r\n")
}

// readBody returns bytes that are valid until the next call.
func (s *socket) readBody(size int) []byte {
	if size > len(s.body) {
		s.body = make([]byte, size)
	}

	must(io.ReadFull(s.input, s.body[:size]))
	return s.body[:size]
}

func number(digits []byte) int {
	return must(strconv.Atoi(string(digits)))
}
