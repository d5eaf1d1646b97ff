// Package ranges prints ranges of records, as ../../README.md describes.
package ranges

import (
	"bufio"
	"fmt"
	"log"
	"os"
	"strconv"
	"strings"
	"time"
)

// Header is a header of a Record.
type Header struct {
	Key   string
	Value []byte
}

// Record is what all clients know of a record.
type Record struct {
	Offset     int64
	Time       time.Time
	Key, Value []byte
	Headers    []Header
}

// Reader passes the records of partition 0 to yield, from an offset on, until yield returns false.
type Reader func(topic string, from int64, yield func(Record) bool)

// Print reads each range of words, which are TOPIC FROM END, repeated.
func Print(words []string, read Reader) {
	out := bufio.NewWriter(os.Stdout)
	defer out.Flush()
	for ; len(words) > 0; words = words[3:] {
		topic, end := words[0], number(words[2])
		read(topic, number(words[1]), func(record Record) bool {
			var headers []string
			for _, header := range record.Headers {
				headers = append(headers, header.Key+"="+text(header.Value))
			}
			key, value := text(record.Key), text(record.Value)
			fmt.Fprintln(out, topic, record.Offset, record.Time.UnixMilli(), key, value, strings.Join(headers, ","))
			return record.Offset+1 < end
		})
	}
}

func number(word string) int64 {
	number, err := strconv.ParseInt(word, 10, 64)
	if err != nil {
		log.Fatal(err)
	}
	return number
}

func text(bytes []byte) string {
	if bytes == nil {
		return "NULL"
	}
	return string(bytes)
}
