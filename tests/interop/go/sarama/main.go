// SPDX-License-Identifier: Apache-2.0

// sarama for scenario.py.
package main

import (
	"bufio"
	"context"
	"fmt"
	"log"
	"os"
	"strings"
	"time"

	"github.com/IBM/sarama"
)

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func produce(brokers []string, topic string, config *sarama.Config) {
	producer, err := sarama.NewAsyncProducer(brokers, config)
	check(err)
	go func() {
		for lines := bufio.NewScanner(os.Stdin); lines.Scan(); {
			producer.Input() <- &sarama.ProducerMessage{Topic: topic, Value: sarama.StringEncoder(lines.Text())}
		}
		producer.AsyncClose()
	}()
	for failure := range producer.Errors() {
		log.Print(failure)
		fmt.Println(failure.Msg.Value)
	}
}

type printer struct{}

func (printer) Setup(sarama.ConsumerGroupSession) error   { return nil }
func (printer) Cleanup(sarama.ConsumerGroupSession) error { return nil }
func (printer) ConsumeClaim(session sarama.ConsumerGroupSession, claim sarama.ConsumerGroupClaim) error {
	for message := range claim.Messages() {
		fmt.Println(string(message.Value))
		session.MarkMessage(message, "")
	}
	return nil
}

// Consume returns at the end of each session, and has to be called again.
func consume(brokers []string, name string, config *sarama.Config) {
	group, err := sarama.NewConsumerGroup(brokers, name, config)
	check(err)
	for {
		if err := group.Consume(context.Background(), []string{name}, printer{}); err != nil {
			log.Print(err)
			time.Sleep(100 * time.Millisecond)
		}
	}
}

func main() {
	brokers := strings.Split(os.Getenv("KAFKA"), ",")
	config := sarama.NewConfig()
	if os.Getenv("IDEMPOTENT") != "" {
		config.Producer.Idempotent = true
		config.Producer.RequiredAcks = sarama.WaitForAll
		config.Producer.Retry.Max = 600
		config.Net.MaxOpenRequests = 1
	}
	if os.Args[1] == "produce" {
		produce(brokers, os.Args[2], config)
	} else {
		consume(brokers, os.Args[2], config)
	}
}
