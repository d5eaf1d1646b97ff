package main

import (
	"bytes"
	"fmt"
	"strings"
)

// An SDK sends such headers. Without access control, the servers do not check the signature.
var sdkHeaders = strings.Join([]string{
	"Content-Type: application/x-amz-json-1.0",
	"User-Agent: jobs",
	"X-Amz-Date: 20270101T000000Z",
	"X-Amzn-Query-Mode: true",
	"Amz-Sdk-Invocation-Id: 00000000-0000-0000-0000-000000000000",
	"Amz-Sdk-Request: attempt=1",
	"Authorization: AWS4-HMAC-SHA256 Credential=dummy/20270101/us-east-1/sqs/aws4_request, " +
		"SignedHeaders=content-type;host;x-amz-date;x-amz-target, Signature=" + strings.Repeat("0", 64),
}, "\r\n")

var (
	sendHeaders    = sdkHeaders + "\r\nX-Amz-Target: AmazonSQS.SendMessage\r\n"
	receiveHeaders = sdkHeaders + "\r\nX-Amz-Target: AmazonSQS.ReceiveMessage\r\n"
	deleteHeaders  = sdkHeaders + "\r\nX-Amz-Target: AmazonSQS.DeleteMessage\r\n"
)

// sqsAPI is the JSON protocol of SQS. Like most frameworks, a receive requests all attributes.
type sqsAPI struct {
	sendBody, receiveBody, deletePrefix string
}

func newSqsAPI(queue, address string) *sqsAPI {
	start := fmt.Sprintf(`{"QueueUrl": "http://%s/000000000000/%s", `, address, queue)
	attributes := `"MessageSystemAttributeNames": ["All"], "MessageAttributeNames": ["All"]`
	return &sqsAPI{
		sendBody:     start + `"MessageBody": "` + messageBody + `"}`,
		receiveBody:  start + `"MaxNumberOfMessages": 1, "WaitTimeSeconds": 1, ` + attributes + `}`,
		deletePrefix: start + `"ReceiptHandle": `,
	}
}

func (a *sqsAPI) send(c *connection) {
	c.postWith("/", sendHeaders, a.sendBody)
}

func (a *sqsAPI) receive(c *connection) string {
	return stringAfter(c.postWith("/", receiveHeaders, a.receiveBody), `"ReceiptHandle":`)
}

func (a *sqsAPI) finish(c *connection, receipt string, _ bool) string {
	c.postWith("/", deleteHeaders, a.deletePrefix+receipt+"}")
	return ""
}

// ownAPI is Flotilla's HTTP API. If `combines` is set, an acknowledgement also leases the next message.
type ownAPI struct {
	sendPath, leasePath, ackPath string
	combines                     bool
}

func newOwnAPI(queue string, combines bool) *ownAPI {
	return &ownAPI{
		sendPath:  fmt.Sprintf("/topics/%s/messages", queue),
		leasePath: fmt.Sprintf("/topics/%s/leases?consumer=%[1]s&max=1&wait_ms=1000", queue),
		ackPath:   fmt.Sprintf("/topics/%s/acks?consumer=%[1]s", queue),
		combines:  combines,
	}
}

func (a *ownAPI) send(c *connection) {
	c.post(a.sendPath, messageBody)
}

func (a *ownAPI) receive(c *connection) string {
	return stringAfter(c.post(a.leasePath, ""), `"receipt":`)
}

func (a *ownAPI) finish(c *connection, receipt string, wantsNext bool) string {
	path := a.ackPath
	if wantsNext && a.combines {
		path += "&lease=1&wait_ms=1000"
	}

	response := c.post(path, `{"accept": [`+receipt+`]}`)
	if !bytes.Contains(response, []byte(`:"done"`)) {
		c.fail("not accepted:", response)
	}
	return stringAfter(response, `"receipt":`)
}

// stringAfter returns the JSON string that follows `key`, with its quotes, or "" if the key is missing. The string must
// contain no quote. Decoding whole responses would take CPU time from the servers.
func stringAfter(response []byte, key string) string {
	_, rest, isFound := bytes.Cut(response, []byte(key))
	if !isFound {
		return ""
	}

	rest = bytes.TrimLeft(rest, " ")
	return string(rest[:bytes.IndexByte(rest[1:], '"')+2])
}
