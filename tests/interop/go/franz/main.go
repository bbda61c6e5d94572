// SPDX-License-Identifier: Apache-2.0

// franz-go for scenario.py. Its producer is idempotent by default.
package main

import (
	"bufio"
	"context"
	"fmt"
	"log"
	"os"
	"strings"

	"github.com/twmb/franz-go/pkg/kgo"
)

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func connect(options ...kgo.Opt) *kgo.Client {
	brokers := kgo.SeedBrokers(strings.Split(os.Getenv("KAFKA"), ",")...)
	client, err := kgo.NewClient(append(options, brokers, kgo.DisableClientMetrics())...)
	check(err)
	return client
}

func produce(topic string) {
	client := connect(kgo.DefaultProduceTopic(topic))
	for lines := bufio.NewScanner(os.Stdin); lines.Scan(); {
		client.Produce(context.Background(), kgo.StringRecord(lines.Text()), func(_ *kgo.Record, err error) { check(err) })
	}
	check(client.Flush(context.Background()))
}

func consume(name string) {
	client := connect(kgo.ConsumerGroup(name), kgo.ConsumeTopics(name))
	for {
		fetches := client.PollFetches(context.Background())
		fetches.EachError(func(_ string, _ int32, err error) { log.Print(err) })
		fetches.EachRecord(func(record *kgo.Record) { fmt.Println(string(record.Value)) })
	}
}

func main() {
	if os.Args[1] == "produce" {
		produce(os.Args[2])
	} else {
		consume(os.Args[2])
	}
}
