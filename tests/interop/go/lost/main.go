// SPDX-License-Identifier: Apache-2.0

// Makes concurrent requests that franz-go may send to any node, and exits after the first error. The argument is a topic.
package main

import (
	"context"
	"log"
	"os"
	"strings"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

func main() {
	client, err := kgo.NewClient(kgo.SeedBrokers(strings.Split(os.Getenv("KAFKA"), ",")...), kgo.DisableClientMetrics(),
		kgo.RetryBackoffFn(func(int) time.Duration { return time.Millisecond }))
	if err != nil {
		log.Fatal(err)
	}
	var all sync.WaitGroup
	for range 4 {
		all.Go(func() {
			for range 250 {
				request := kmsg.NewPtrMetadataRequest()
				request.Topics = []kmsg.MetadataRequestTopic{{Topic: &os.Args[1]}}
				if _, err := request.RequestWith(context.Background(), client); err != nil {
					log.Fatal(err)
				}
			}
		})
	}
	all.Wait()
}
