// The producers of franz-go, Sarama and kafka-go. See run.sh.
package main

import (
	"context"
	"fmt"
	"log"
	"os"
	"strings"
	"time"

	"github.com/IBM/sarama"
	"github.com/segmentio/kafka-go"
	"github.com/twmb/franz-go/pkg/kgo"
)

func main() {
	brokers := strings.Split(os.Args[1], ",")
	hasShortTimeouts := os.Args[2] == "short"

	go runFranzGo(brokers, hasShortTimeouts)
	go runSarama(brokers, hasShortTimeouts)
	runKafkaGo(brokers, hasShortTimeouts)
}

func runFranzGo(brokers []string, hasShortTimeouts bool) {
	const name = "franz-go"
	options := []kgo.Opt{kgo.SeedBrokers(brokers...), kgo.RecordPartitioner(kgo.ManualPartitioner())}
	if hasShortTimeouts {
		options = append(options, kgo.ProduceRequestTimeout(2*time.Second), kgo.RequestTimeoutOverhead(time.Second))
	}
	client, err := kgo.NewClient(options...)
	if err != nil {
		log.Fatal(err)
	}

	writeSteadily(func(partition int32) {
		record := &kgo.Record{Topic: name, Partition: partition, Value: []byte("x")}
		client.Produce(context.Background(), record, func(_ *kgo.Record, err error) { report(name, partition, err) })
	})
}

func runSarama(brokers []string, hasShortTimeouts bool) {
	const name = "sarama"
	config := sarama.NewConfig()
	config.Producer.RequiredAcks = sarama.WaitForAll
	config.Producer.Return.Successes = true
	config.Producer.Partitioner = sarama.NewManualPartitioner
	if hasShortTimeouts {
		config.Net.ReadTimeout = 3 * time.Second
	}
	producer, err := sarama.NewAsyncProducer(brokers, config)
	if err != nil {
		log.Fatal(err)
	}

	go writeSteadily(func(partition int32) {
		producer.Input() <- &sarama.ProducerMessage{Topic: name, Partition: partition, Value: sarama.StringEncoder("x")}
	})
	for {
		select {
		case message := <-producer.Successes():
			report(name, message.Partition, nil)
		case failure := <-producer.Errors():
			report(name, failure.Msg.Partition, failure.Err)
		}
	}
}

func runKafkaGo(brokers []string, hasShortTimeouts bool) {
	const name = "kafka-go"
	writer := &kafka.Writer{
		Addr:         kafka.TCP(brokers...),
		Topic:        name,
		RequiredAcks: kafka.RequireAll,
		Async:        true,
		// The default of 1 s would hide short pauses.
		BatchTimeout: 10 * time.Millisecond,
		Balancer:     kafka.BalancerFunc(func(message kafka.Message, _ ...int) int { return int(message.Key[0]) }),
		Completion: func(messages []kafka.Message, err error) {
			for _, message := range messages {
				report(name, int32(message.Key[0]), err)
			}
		},
	}
	if hasShortTimeouts {
		writer.WriteTimeout = 3 * time.Second
	}

	writeSteadily(func(partition int32) {
		message := kafka.Message{Key: []byte{byte(partition)}, Value: []byte("x")}
		if err := writer.WriteMessages(context.Background(), message); err != nil {
			report(name, partition, err)
		}
	})
}

func writeSteadily(send func(partition int32)) {
	for range time.Tick(250 * time.Millisecond) {
		for partition := range int32(6) {
			send(partition)
		}
	}
}

func report(name string, partition int32, err error) {
	if err != nil {
		fmt.Println(name, "failed")
	} else {
		fmt.Println(name, partition, time.Now().UnixMilli())
	}
}
