// SPDX-License-Identifier: Apache-2.0

// The consumer of segmentio/kafka-go for ends.py. The arguments are the isolation level, the role and the name.
package main

import (
	"context"
	"fmt"
	"log"
	"os"
	"strings"

	"github.com/segmentio/kafka-go"
)

func main() {
	config := kafka.ReaderConfig{Brokers: strings.Split(os.Getenv("KAFKA"), ","), GroupID: os.Args[3], Topic: os.Args[3]}
	if os.Args[1] == "committed" {
		config.IsolationLevel = kafka.ReadCommitted
	}
	reader := kafka.NewReader(config)
	for {
		message, err := reader.ReadMessage(context.Background())
		if err != nil {
			log.Fatal(err)
		}
		fmt.Println(string(message.Value))
	}
}
