// SPDX-License-Identifier: Apache-2.0

// go-worker.bats adds these tasks to its copy of docs/examples/go-worker.
package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strings"
	"time"
)

// gate creates NAME.ATTEMPT, and waits until NAME.open exists.
func gate(ctx context.Context, job Job, name string) (string, error) {
	if err := os.WriteFile(fmt.Sprintf("%s.%d", name, job.Attempt), nil, 0o644); err != nil {
		return "", err
	}
	for ; ctx.Err() == nil; time.Sleep(20 * time.Millisecond) {
		if _, err := os.Stat(name + ".open"); err == nil {
			return job.ID, nil
		}
	}
	return "", ctx.Err()
}

func explode(_ context.Context, _ Job, index int) (int, error) { return []int{}[index], nil }

func init() {
	tasks["gate"] = NewTask(time.Hour, gate)
	tasks["late"] = NewTask(100*time.Millisecond, gate)
	tasks["explode"] = NewTask(time.Minute, explode)
	tasks["stuck"] = NewTask(100*time.Millisecond, func(context.Context, Job, any) (any, error) { select {} })
	tasks["large"] = NewTask(time.Minute, func(_ context.Context, _ Job, n int) (string, error) { return strings.Repeat("x", n), nil })
	tasks["flaky"] = NewTask(time.Minute, func(_ context.Context, job Job, _ any) (int64, error) {
		if job.Attempt == 1 {
			return 0, errors.New("bad\x00bytes\xff")
		}
		return job.Attempt, nil
	})
}
