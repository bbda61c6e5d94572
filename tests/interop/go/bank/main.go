// SPDX-License-Identifier: Apache-2.0

// A worker of bank.bats on franz-go. The argument is its transactional id. It exits after any error of a transaction.
package main

import (
	"context"
	"fmt"
	"log"
	"os"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func entry(topic string, account, amount int) *kgo.Record {
	return &kgo.Record{Topic: topic, Key: fmt.Append(nil, account), Value: fmt.Append(nil, account, amount)}
}

func main() {
	ctx := context.Background()
	session, err := kgo.NewGroupTransactSession(
		kgo.SeedBrokers(strings.Split(os.Getenv("KAFKA"), ",")...), kgo.DisableClientMetrics(),
		kgo.TransactionalID(os.Args[1]), kgo.FetchIsolationLevel(kgo.ReadCommitted()),
		kgo.ConsumerGroup("bank"), kgo.ConsumeTopics("transfers"),
		kgo.SessionTimeout(10*time.Second), kgo.HeartbeatInterval(time.Second))
	check(err)
	// This aborts the transaction of the previous run, whose offsets would otherwise block the group until it times out.
	_, _, err = session.Client().ProducerID(ctx)
	check(err)

	for count := 1; ; count++ {
		var entries []*kgo.Record
		fetches := session.PollFetches(ctx)
		fetches.EachError(func(_ string, _ int32, err error) { log.Print(err) })
		fetches.EachRecord(func(transfer *kgo.Record) {
			var account, amount int
			_, err := fmt.Sscan(string(transfer.Value), &account, &amount)
			check(err)
			entries = append(entries, entry("debits", account, -amount), entry("credits", account+1, amount))
		})

		check(session.Begin())
		check(session.ProduceSync(ctx, entries...).FirstErr())
		_, err := session.End(ctx, count%5 != 0)
		check(err)
	}
}
