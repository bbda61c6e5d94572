// SPDX-License-Identifier: Apache-2.0

package main

import (
	"bytes"
	"context"
	"encoding/json/v2"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"time"
)

// A Queue is a topic, as one group of workers sees it through the gateway at URL.
type Queue struct {
	URL, Token   string
	Group, Topic string
}

// A Job is a message that the worker has leased.
type Job struct {
	ID        string `json:"id"` // empty if it was sent without one
	Partition int64  `json:"partition"`
	Offset    int64  `json:"offset"`
	Attempt   int64  `json:"attempt"`
	DueAt     int64  `json:"due_at"`
	Value     string `json:"value"`
	Headers   any    `json:"headers"`
	Lease     string `json:"lease"`
}

// Header returns the text of a header, or "" if it is absent, repeated or binary.
func (j Job) Header(name string) string {
	headers, _ := j.Headers.(map[string]any)
	text, _ := headers[name].(string)
	return text
}

// A Problem is an error that the gateway has reported.
type Problem struct {
	Status    int      `json:"status"`
	Detail    string   `json:"detail"`
	Retriable bool     `json:"retriable"`
	Stale     []string `json:"stale"`
}

func (p *Problem) Error() string { return fmt.Sprintf("status %d: %s", p.Status, p.Detail) }

func isRetriable(err error) bool {
	problem, ok := errors.AsType[*Problem](err)
	return !ok || problem.Retriable
}

func isStale(err error) bool {
	problem, ok := errors.AsType[*Problem](err)
	return ok && len(problem.Stale) > 0
}

type fields map[string]any

type request struct {
	route  string
	fields fields
	header string // a header without a meaningful value; optional
}

type response struct {
	Messages  []Job    `json:"messages"`
	Cancelled []string `json:"cancelled"`
	Warning   string   `json:"warning"`
}

// By default, a client keeps only two idle connections.
var client = &http.Client{Transport: &http.Transport{Proxy: http.ProxyFromEnvironment, MaxIdleConnsPerHost: 1000}}

func (q *Queue) post(r request, timeout time.Duration) (response, error) {
	var reply response

	body, err := json.Marshal(r.fields)
	if err != nil {
		return reply, err
	}
	address, err := url.JoinPath(q.URL, "consumer-groups", q.Group, "topics", q.Topic, r.route)
	if err != nil {
		return reply, err
	}
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	call, err := http.NewRequestWithContext(ctx, http.MethodPost, address, bytes.NewReader(body))
	if err != nil {
		return reply, err
	}
	if q.Token != "" {
		call.Header.Set("Authorization", "Bearer "+q.Token)
	}
	if r.header != "" {
		call.Header.Set(r.header, "1")
	}
	result, err := client.Do(call)
	if err != nil {
		return reply, err
	}
	defer result.Body.Close()
	if result.StatusCode != http.StatusOK {
		// These values stay if the response is from a proxy.
		problem := Problem{Status: result.StatusCode, Detail: result.Status, Retriable: result.StatusCode >= 500}
		_ = json.UnmarshalRead(result.Body, &problem)
		return reply, &problem
	}
	err = json.UnmarshalRead(result.Body, &reply)
	return reply, err
}
