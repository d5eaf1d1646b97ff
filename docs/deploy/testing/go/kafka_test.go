// Starts Flotilla with Testcontainers' Kafka module. Run it with: go test
package example

import (
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/testcontainers/testcontainers-go"
	"github.com/testcontainers/testcontainers-go/modules/kafka"
	"github.com/twmb/franz-go/pkg/kgo"
)

func TestAGroupReadsARecord(t *testing.T) {
	ctx := t.Context()
	container, err := kafka.Run(ctx, "flotilla:0.1.0-dev")
	testcontainers.CleanupContainer(t, container)
	require.NoError(t, err)

	brokers, err := container.Brokers(ctx)
	require.NoError(t, err)

	client, err := kgo.NewClient(
		kgo.SeedBrokers(brokers...),
		kgo.AllowAutoTopicCreation(),
		kgo.ConsumerGroup("billing"),
		kgo.ConsumeTopics("orders"),
	)
	require.NoError(t, err)
	defer client.Close()

	sent := client.ProduceSync(ctx, &kgo.Record{Topic: "orders", Value: []byte("paid")})
	require.NoError(t, sent.FirstErr())

	fetched := client.PollFetches(ctx)
	require.NoError(t, fetched.Err())
	require.Equal(t, "paid", string(fetched.Records()[0].Value))
}
