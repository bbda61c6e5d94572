// SPDX-License-Identifier: Apache-2.0

// A worker for DRMQ's tasks. Replace the tasks in this file with your own; the other files need no changes.
package main

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"log"
	"os"
	"os/signal"
	"strings"
	"syscall"
	"time"
)

var tasks = map[string]Task{
	"count_words": NewTask(time.Minute, countWords),
	"sleep":       NewTask(time.Hour, sleep),
}

type Document struct {
	Text string `json:"text"`
}

type Count struct {
	Words int `json:"words"`
}

func countWords(_ context.Context, _ Job, document Document) (Count, error) {
	if document.Text == "" {
		return Count{}, Permanent(errors.New("the document is empty"))
	}
	return Count{Words: len(strings.Fields(document.Text))}, nil
}

func sleep(ctx context.Context, _ Job, seconds float64) (any, error) {
	select {
	case <-time.After(time.Duration(seconds * float64(time.Second))):
		return nil, nil
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

func main() {
	queue := Queue{URL: cmp.Or(os.Getenv("DRMQ_URL"), "http://127.0.0.1:8080"), Token: os.Getenv("DRMQ_TOKEN")}
	worker := Worker{Queue: &queue, Tasks: tasks}
	flag.StringVar(&queue.Topic, "queue", "documents", "the queue")
	flag.StringVar(&queue.Group, "group", "workers", "the group of its workers")
	flag.IntVar(&worker.Concurrency, "concurrency", 4, "the number of jobs that run at once")
	flag.DurationVar(&worker.Lease, "lease", 30*time.Second, "if the worker dies, its jobs run again after this time")
	flag.DurationVar(&worker.StopTimeout, "stop-timeout", 20*time.Second, "how long a stop waits for running jobs")
	flag.Parse()

	ctx, resetSignals := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	context.AfterFunc(ctx, resetSignals) // a second signal ends the process at once
	if err := worker.Run(ctx); err != nil {
		log.Fatal(err)
	}
}
