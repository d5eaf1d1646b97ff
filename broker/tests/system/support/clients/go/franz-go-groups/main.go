// The commands of "Groups" in ../../README.md with franz-go: franz-go-groups BOOTSTRAP
package main

import (
	"bufio"
	"context"
	"fmt"
	"log"
	"os"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl/scram"
)

type member struct {
	name, group, topic string
	options            map[string]string
	resumed, running   context.Context
	resume, stop       context.CancelFunc
	ended              chan struct{}
}

func newMember(words []string) *member {
	m := &member{name: words[1], group: words[2], topic: words[3], options: map[string]string{}}
	for _, word := range words[4:] {
		name, value, _ := strings.Cut(word, "=")
		m.options[name] = value
	}
	m.resumed, m.resume = context.WithCancel(context.Background())
	m.running, m.stop = context.WithCancel(context.Background())
	m.ended = make(chan struct{})
	return m
}

func (m *member) event(kind string, words ...string) {
	fmt.Printf("event: %s %s %s\n", m.name, kind, strings.Join(words, " "))
}

func (m *member) OnBrokerThrottle(_ kgo.BrokerMetadata, pause time.Duration, _ bool) {
	m.event("throttled", pause.String())
}

func (m *member) client(options ...kgo.Opt) *kgo.Client {
	options = append(options,
		kgo.SeedBrokers(strings.Split(os.Args[1], ",")...),
		kgo.ClientID(m.name),
		kgo.WithHooks(m),
		kgo.ConsumeTopics(m.topic),
		kgo.FetchMaxWait(500*time.Millisecond),
		kgo.MetadataMinAge(100*time.Millisecond),
		kgo.WithLogger(kgo.BasicLogger(os.Stderr, kgo.LogLevelWarn, nil)),
	)
	if user := m.options["user"]; user != "" {
		options = append(options, kgo.SASL(scram.Auth{User: user, Pass: m.options["password"]}.AsSha512Mechanism()))
	}
	client, err := kgo.NewClient(options...)
	if err != nil {
		log.Fatal(err)
	}
	return client
}

func (m *member) poll(client *kgo.Client) []*kgo.Record {
	fetches := client.PollFetches(m.running)
	if err := fetches.Err(); err != nil && m.running.Err() == nil {
		m.event("error", err.Error())
	}
	return fetches.Records()
}

func (m *member) reports(kind string) func(context.Context, *kgo.Client, map[string][]int32) {
	return func(_ context.Context, _ *kgo.Client, topics map[string][]int32) {
		var words []string
		for topic, partitions := range topics {
			for _, partition := range partitions {
				words = append(words, fmt.Sprintf("%s:%d", topic, partition))
			}
		}
		m.event(kind, words...)
	}
}

func (m *member) consume() {
	defer close(m.ended)
	options := []kgo.Opt{
		kgo.ConsumerGroup(m.group),
		kgo.DisableAutoCommit(),
		kgo.BlockRebalanceOnPoll(),
		kgo.OnPartitionsAssigned(m.reports("assigned")),
		kgo.OnPartitionsRevoked(m.reports("revoked")),
		kgo.OnPartitionsLost(m.reports("revoked")),
	}
	if m.options["protocol"] == "consumer" {
		options = append(options, kgo.ServerSideBalancer())
	}
	if m.options["assignor"] == "range" {
		options = append(options, kgo.Balancers(kgo.RangeBalancer()))
	}
	if instance := m.options["instance"]; instance != "" {
		options = append(options, kgo.InstanceID(instance))
	}
	if strings.HasPrefix(m.topic, "^") {
		options = append(options, kgo.ConsumeRegex(), kgo.MetadataMaxAge(time.Second))
	}
	client := m.client(options...)
	defer client.CloseAllowingRebalance()
	for m.running.Err() == nil {
		var read []string
		for _, record := range m.poll(client) {
			read = append(read, fmt.Sprintf("%s:%d:%d", record.Topic, record.Partition, record.Offset))
		}
		if len(read) > 0 {
			m.event("read", read...)
			if err := client.CommitUncommittedOffsets(context.Background()); err != nil {
				m.event("error", err.Error())
			}
		}
		client.AllowRebalance()
	}
}

func (m *member) work() {
	defer close(m.ended)
	failures := make(chan error, 1000)
	client := m.client(kgo.ShareGroup(m.group), kgo.ShareAckCallback(func(_ *kgo.Client, results kgo.ShareAckResults) {
		if err := results.Error(); err != nil {
			failures <- err
		}
	}))
	defer client.Close()
	flush := func(verdicts ...string) {
		if err := client.FlushAcks(context.Background()); err != nil {
			log.Fatal(err)
		}
		if len(failures) == 0 {
			m.event("confirmed", verdicts...)
		}
		for len(failures) > 0 {
			m.event("error", (<-failures).Error())
		}
	}
	for m.running.Err() == nil {
		records := m.poll(client)
		if len(records) == 0 {
			continue
		}
		var got, verdicts []string
		for _, record := range records {
			got = append(got, fmt.Sprintf("%d:%d", record.Offset, record.DeliveryCount()))
		}
		m.event("got", got...)
		for _, record := range records {
			verdict := m.verdict(record)
			for ; verdict == kgo.AckRenew; verdict = m.verdict(record) {
				record.Ack(verdict)
				flush(fmt.Sprintf("%d:%s", record.Offset, verdict))
			}
			record.Ack(verdict)
			verdicts = append(verdicts, fmt.Sprintf("%d:%s", record.Offset, verdict))
		}
		flush(verdicts...)
	}
}

func (m *member) verdict(record *kgo.Record) kgo.AckStatus {
	switch job := string(record.Value); {
	case job == "hold":
		<-m.resumed.Done()
	case job == "renew":
		select {
		case <-m.resumed.Done():
		case <-time.After(200 * time.Millisecond):
			return kgo.AckRenew
		}
	case job == "release", job == "retry" && record.DeliveryCount() == 1:
		return kgo.AckRelease
	case job == "reject":
		return kgo.AckReject
	}
	return kgo.AckAccept
}

func main() {
	members := map[string]*member{}
	for input := bufio.NewScanner(os.Stdin); input.Scan(); {
		words := strings.Fields(input.Text())
		switch name := words[1]; words[0] {
		case "consume":
			members[name] = newMember(words)
			go members[name].consume()
		case "work":
			members[name] = newMember(words)
			go members[name].work()
		case "resume":
			members[name].resume()
		case "leave":
			members[name].resume()
			members[name].stop()
			<-members[name].ended
		}
		fmt.Println("answer: ok")
	}
}
