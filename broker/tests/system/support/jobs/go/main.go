// The clients of the fault test and of the benchmark of job queues. ../README.md describes the commands.
package main

import (
	"fmt"
	"os"
	"strconv"
	"strings"
)

func main() {
	switch args := os.Args[1:]; {
	case len(args) == 4 && args[0] == "worker":
		runWorker(args[1], args[2], args[3])
	case len(args) == 4 && args[0] == "ordered-worker":
		runOrderedWorker(args[1], args[2], args[3])
	case len(args) == 6 && args[0] == "bench" && args[1] == "group":
		serve(&groupQueue{shareQueue{args[2], args[3], number(args[5]), false}}, number(args[4]))
	case len(args) == 3 && args[0] == "lag":
		printLag(args[1], args[2])
	case len(args) == 6 && args[0] == "bench" && args[1] == "rabbitmq":
		serve(newQuorumQueue(args[2], args[3], number(args[5])), number(args[4]))
	case len(args) == 6 && args[0] == "bench" && (args[1] == "default" || args[1] == "eager"):
		serve(&shareQueue{args[2], args[3], number(args[5]), args[1] == "eager"}, number(args[4]))
	case len(args) == 6 && args[0] == "bench" && strings.HasPrefix(args[1], "http://"):
		queue := shareQueue{args[2], args[3], number(args[5]), false}
		serve(&httpQueue{queue, strings.TrimPrefix(args[1], "http://")}, number(args[4]))
	case len(args) == 6 && args[0] == "bench" && args[1] == "sqs":
		serve(newSentQueue(newSqsAPI(args[3], args[2]), args[2], number(args[4])), number(args[4]))
	case len(args) == 6 && args[0] == "bench" && (args[1] == "http-separate" || args[1] == "http-combined"):
		api := newOwnAPI(args[3], args[1] == "http-combined")
		serve(newSentQueue(api, args[2], number(args[4])), number(args[4]))
	default:
		check(fmt.Errorf("unknown command %q", args))
	}
}

func number(text string) int {
	return must(strconv.Atoi(text))
}

func must[T any](value T, err error) T {
	check(err)
	return value
}

func check(err error) {
	if err != nil {
		fmt.Println("fatal:", err)
		os.Exit(1)
	}
}
