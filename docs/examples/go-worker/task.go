// SPDX-License-Identifier: Apache-2.0

package main

import (
	"context"
	"encoding/json/jsontext"
	"encoding/json/v2"
	"errors"
	"fmt"
	"runtime"
	"strings"
	"time"
)

// A call is the value of a job, as the Python and Node libraries write it.
type call struct {
	Task   string           `json:"task"`
	Args   []jsontext.Value `json:"args"`
	Kwargs jsontext.Value   `json:"kwargs"`
}

// A Task is a function that jobs can call by its name.
type Task struct {
	timeout time.Duration
	run     func(context.Context, Job, call) (any, error)
}

// NewTask makes a task of a function, which must return soon after its context is done. The function gets the job's only
// argument, or Python's keyword arguments as a struct.
func NewTask[Argument, Result any](timeout time.Duration, f func(context.Context, Job, Argument) (Result, error)) Task {
	return Task{timeout, func(ctx context.Context, job Job, c call) (any, error) {
		if len(c.Kwargs) > 0 && string(c.Kwargs) != "{}" {
			c.Args = append(c.Args, c.Kwargs)
		}
		if len(c.Args) > 1 {
			return nil, fmt.Errorf("task %s takes one argument, and got %d", c.Task, len(c.Args))
		}
		var argument Argument
		if len(c.Args) == 1 {
			if err := json.Unmarshal(c.Args[0], &argument, json.RejectUnknownMembers(true)); err != nil {
				return nil, fmt.Errorf("invalid argument: %w", err)
			}
		}
		return f(ctx, job, argument)
	}}
}

type permanentError struct{ error }

// Permanent marks an error that another attempt cannot cure. The job becomes a dead letter at once.
func Permanent(err error) error { return permanentError{err} }

type outcome struct {
	result any
	err    error
}

// start runs the task in a goroutine. A panic becomes an error.
func (t Task) start(ctx context.Context, job Job, c call) <-chan outcome {
	done := make(chan outcome, 1)
	go func() {
		o := outcome{err: errors.New("the task has called runtime.Goexit")}
		defer func() {
			if value := recover(); value != nil {
				o.err = fmt.Errorf("panic: %v%s", value, panicFrames())
			}
			done <- o
		}()
		o.result, o.err = t.run(ctx, job, c)
	}()
	return done
}

// panicFrames formats the stack so that DRMQ can group failures by their innermost frame.
func panicFrames() string {
	var text strings.Builder
	callers := make([]uintptr, 32)
	frames := runtime.CallersFrames(callers[:runtime.Callers(3, callers)])
	for frame, more := frames.Next(); more; frame, more = frames.Next() {
		if !strings.HasPrefix(frame.Function, "runtime.") {
			fmt.Fprintf(&text, "\n  at %s (%s:%d)", frame.Function, frame.File, frame.Line)
		}
	}
	return text.String()
}
