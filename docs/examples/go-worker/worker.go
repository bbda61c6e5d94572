// SPDX-License-Identifier: Apache-2.0

package main

import (
	"context"
	"encoding/json/v2"
	"errors"
	"fmt"
	"log"
	"os"
	"strconv"
	"strings"
	"sync"
	"time"
)

const (
	// A receive is never aborted, because its response could be under way with a job. So a stop can take this long.
	pollTime       = 2 * time.Second
	requestTimeout = 30 * time.Second
	retryDelay     = time.Second
	// The longest time between two extensions, whose responses report a cancelled job.
	renewalMax = 2 * time.Second
	// A task has this long to return after its context is done.
	graceTime    = 5 * time.Second
	declineDelay = 30 * time.Second
	receiveMax   = 1000    // jobs
	resultMax    = 200_000 // bytes
	reasonMax    = 1024
)

// The causes for which a task's context is done.
var (
	errTimeout   = errors.New("the task has timed out")
	errStopping  = errors.New("the worker is stopping")
	errCancelled = errors.New("the job was cancelled")
	errLeaseLost = errors.New("the lease was lost")
)

// A Worker runs the jobs of one queue.
type Worker struct {
	Queue       *Queue
	Tasks       map[string]Task
	Concurrency int
	Lease       time.Duration
	StopTimeout time.Duration

	fail func(error) // stops the worker, and makes Run return the error
}

// Run runs jobs until ctx is done. Jobs that are still running after StopTimeout go back to the queue, and lose no attempt.
func (w *Worker) Run(ctx context.Context) error {
	if w.Concurrency < 1 {
		return errors.New("the concurrency must be at least 1")
	}
	receiving, stop := context.WithCancel(ctx)
	defer stop()
	running, interrupt := context.WithCancelCause(context.Background())
	defer interrupt(nil)
	context.AfterFunc(receiving, func() { time.AfterFunc(w.StopTimeout, func() { interrupt(errStopping) }) })

	var failure error
	var once sync.Once
	w.fail = func(err error) {
		once.Do(func() { failure = err })
		stop()
	}

	// One receive at a time fills the free slots, because DRMQ counts each waiting receive as a worker.
	var pool sync.WaitGroup
	slots := make(chan struct{}, w.Concurrency)
	for {
		slots <- struct{}{} // waits until one is free
		<-slots
		if receiving.Err() != nil {
			break
		}
		for _, job := range w.receive(cap(slots) - len(slots)) {
			slots <- struct{}{}
			pool.Go(func() {
				defer func() { <-slots }()
				if receiving.Err() != nil {
					w.report(job, request{route: "release", fields: fields{}})
				} else {
					w.process(running, job)
				}
			})
		}
	}
	pool.Wait()
	return failure
}

// receive returns at most n jobs.
func (w *Worker) receive(n int) []Job {
	host, _ := os.Hostname()
	reply, err := w.Queue.post(request{route: "receive", header: "Drmq-Tasks", fields: fields{
		"max_messages":   min(n, receiveMax),
		"wait_ms":        pollTime.Milliseconds(),
		"lease_ms":       w.Lease.Milliseconds(),
		"wait_for_topic": true,
		"consumer_id":    fmt.Sprintf("%s:%d", host, os.Getpid()),
	}}, requestTimeout)
	switch {
	case err != nil && isRetriable(err):
		log.Printf("Cannot receive jobs, and will try again: %v", err)
		time.Sleep(retryDelay)
	case err != nil:
		w.fail(fmt.Errorf("cannot receive jobs: %w", err))
	case reply.Warning != "":
		log.Print(reply.Warning)
	}
	return reply.Messages
}

func (w *Worker) process(running context.Context, job Job) {
	ctx, cancel := context.WithCancelCause(running)
	defer cancel(nil)
	reported := make(chan struct{})
	defer close(reported)

	go w.renew(job, reported, cancel)
	w.report(job, w.attempt(ctx, job))
}

// renew extends the lease until the job's outcome is reported, and cancels the job if it should no longer run.
func (w *Worker) renew(job Job, reported <-chan struct{}, cancel context.CancelCauseFunc) {
	extension := request{route: "extend", fields: fields{"lease": job.Lease, "lease_ms": w.Lease.Milliseconds()}}
	expiry := time.AfterFunc(w.Lease, func() { cancel(errLeaseLost) })
	defer expiry.Stop()
	for {
		select {
		case <-reported:
			return
		case <-time.After(min(w.Lease/3, renewalMax)):
		}
		sent := time.Now()
		reply, err := w.Queue.post(extension, w.Lease/3)
		switch {
		case isStale(err):
			cancel(errLeaseLost)
			return
		case err != nil:
			logJob(job, "cannot extend its lease: %v", err)
		default:
			expiry.Reset(w.Lease - time.Since(sent))
			if len(reply.Cancelled) > 0 {
				cancel(errCancelled)
			}
		}
	}
}

// attempt runs the job, and returns the request that reports its outcome.
func (w *Worker) attempt(ctx context.Context, job Job) request {
	var c call
	if err := json.Unmarshal([]byte(job.Value), &c); err != nil || c.Task == "" {
		return nack(job, Permanent(errors.New("the message is not a task")))
	}
	task, isKnown := w.Tasks[c.Task]
	if !isKnown { // a newer worker may know it, so this uses no attempt
		r := nack(job, fmt.Errorf("unknown task %q", c.Task))
		r.header, r.fields["delay_ms"] = "Drmq-Decline", declineDelay.Milliseconds()
		return r
	}

	ctx, cancel := context.WithTimeoutCause(ctx, task.timeout, errTimeout)
	defer cancel()
	started := time.Now()
	o := w.await(ctx, c.Task, task.start(ctx, job, c))

	var r request
	switch cause := context.Cause(ctx); {
	case o.err == nil:
		r = ack(job, o.result)
	case cause == nil:
		r = nack(job, o.err)
	case cause == errTimeout:
		r = nack(job, fmt.Errorf("%w after %v: %w", cause, task.timeout, o.err))
	case cause == errCancelled: // it is not retried, and the history gets the attempt
		r = nack(job, cause)
	default:
		logJob(job, "was interrupted, because %v", cause)
		return request{route: "release", fields: fields{}}
	}
	r.fields["runs"] = [][]any{{c.Task, job.DueAt, started.UnixMilli(), time.Since(started).Microseconds()}}
	return r
}

// await stops the worker if a task ignores its context, because only the end of the process can end a goroutine.
func (w *Worker) await(ctx context.Context, name string, done <-chan outcome) outcome {
	select {
	case o := <-done:
		return o
	case <-ctx.Done():
	}
	select {
	case o := <-done:
		return o
	case <-time.After(graceTime):
		err := fmt.Errorf("task %s ignores its context", name)
		w.fail(err)
		return outcome{err: err}
	}
}

// ack stores the result if the sender has asked for it. The work is done, so a result that cannot be stored is no failure.
func ack(job Job, result any) request {
	r := request{route: "ack", fields: fields{}}
	keep, err := strconv.ParseInt(job.Header("drmq-keep-result-ms"), 10, 64)
	if err != nil || keep < 1 {
		return r
	}
	value, err := json.Marshal(result)
	if len(value) > resultMax {
		err = fmt.Errorf("the result has %d bytes, and the limit is %d", len(value), resultMax)
	}
	if err != nil {
		logJob(job, "has succeeded, but has no result: %v", err)
		value, _ = json.Marshal(fields{"$type": "drmq.unstored", "value": reasonOf(err)})
	}
	r.fields["results"] = []fields{{"value": string(value), "keep_ms": keep}}
	return r
}

func nack(job Job, err error) request {
	logJob(job, "has failed in attempt %d: %v", job.Attempt, err)
	_, isPermanent := errors.AsType[permanentError](err)
	return request{route: "nack", fields: fields{"reason": reasonOf(err), "reject": isPermanent}}
}

// The gateway accepts only UTF-8 without NUL.
func reasonOf(err error) string {
	text := strings.ReplaceAll(err.Error(), "\x00", " ")
	return strings.ToValidUTF8(text[:min(len(text), reasonMax)], "?")
}

// report repeats the request for as long as a lease lasts. If it never succeeds, the job runs again.
func (w *Worker) report(job Job, r request) {
	r.fields["lease"] = job.Lease
	for deadline := time.Now().Add(w.Lease); ; time.Sleep(retryDelay) {
		_, err := w.Queue.post(r, requestTimeout)
		if err == nil {
			return
		}
		if !isRetriable(err) || time.Now().After(deadline) {
			logJob(job, "may run again, because its %s has failed: %v", r.route, err)
			return
		}
	}
}

func logJob(job Job, format string, args ...any) {
	log.Printf("Job %d:%d %s", job.Partition, job.Offset, fmt.Sprintf(format, args...))
}
