// SPDX-License-Identifier: Apache-2.0

// This program uses the client that generated.bats has put in ./openapi. Main.java does the same in Java.
package main

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"net/http"
	"os"
	"reflect"
	"strconv"
	"strings"
	"time"

	api "drmq/generated/openapi"
)

const group = "workers"

var ctx = context.Background()

func must[T any](value T, _ *http.Response, err error) T {
	if problem, ok := errors.AsType[*api.GenericOpenAPIError](err); ok {
		panic(fmt.Sprintf("%v: %s", err, problem.Body()))
	} else if err != nil {
		panic(err)
	}
	return value
}

func runJobs(c *api.DefaultAPIService, topic string) {
	receive := func(count int64, ack []string) []api.ReceivedMessage {
		request := api.NewReceiveMessagesRequest()
		request.SetMaxMessages(count)
		request.SetWait("30s")
		request.Ack = ack
		return must(c.ReceiveMessages(ctx, group, topic).ReceiveMessagesRequest(*request).Execute()).Messages
	}
	job := func(id string) api.OutgoingMessage {
		return api.OutgoingMessage{Value: map[string]any{"task": "add"}, DedupId: id}
	}
	runs := func(m api.ReceivedMessage) []*[]any {
		return []*[]any{{"add", m.DueAt, time.Now().UnixMilli(), 1500}}
	}

	// The test has sent these, with each form of headers.
	var leases []string
	for _, m := range receive(4, nil) {
		leases = append(leases, m.Lease)
	}
	fmt.Println("received", len(leases))

	first, second := job("a"), job("b")
	first.Timestamp = &api.OutgoingMessageTimestamp{Int64: new(int64(1800000000123))}
	second.Headers = map[string]string{"drmq-keep-result-ms": "600000"}
	one := must(c.Produce(ctx, topic).ProduceRequest(api.OutgoingMessageAsProduceRequest(&first)).Execute())
	many := must(c.Produce(ctx, topic).ProduceRequest(
		api.ArrayOfOutgoingMessageAsProduceRequest(&[]api.OutgoingMessage{second, job("c")})).Execute())
	fmt.Println("sent", one.SentMessage.Offset, many.SentMessages.Count)

	jobs := receive(3, leases)
	a, b, rejected := jobs[0], jobs[1], jobs[2]
	fmt.Println("received", a.GetId(), b.GetId(), rejected.GetId(), a.GetValue(), a.Timestamp)

	extension := api.ExtendLeasesRequest{Leases: []string{a.Lease, b.Lease}, LeaseMs: new(int64(600000)), Progress: []*string{new("half"), nil}}
	fmt.Println("extended", must(c.ExtendLeases(ctx, group, topic).ExtendLeasesRequest(extension).Execute()).Count)
	fmt.Println("progress", must(c.GetResult(ctx, topic, a.Partition, a.Offset).Execute()).GetProgress())

	ack := api.AckMessagesRequest{Lease: &b.Lease, Runs: runs(b), Results: []api.ResultToStore{{Value: "3", KeepMs: 600000}}}
	must(c.AckMessages(ctx, group, topic).AckMessagesRequest(ack).Execute())
	fmt.Println("result", *must(c.GetResult(ctx, topic, b.Partition, b.Offset).Execute()).Value.String)

	for _, nack := range []api.NackMessagesRequest{
		{Lease: &a.Lease, Runs: runs(a), Reason: new("later"), DelayMs: new(int64(0))},
		{Lease: &rejected.Lease, Runs: runs(rejected), Reason: new("never"), Reject: new(true)},
	} {
		must(c.NackMessages(ctx, group, topic).NackMessagesRequest(nack).Execute())
	}
	again := receive(1, nil)[0]
	fmt.Println("again", again.GetId(), again.GetAttempt())
	must(c.AckMessages(ctx, group, topic).AckMessagesRequest(api.AckMessagesRequest{Lease: &again.Lease, Runs: runs(again)}).Execute())

	_, response, err := c.ExtendLeases(ctx, group, topic).ExtendLeasesRequest(api.ExtendLeasesRequest{Lease: &a.Lease}).Execute()
	fmt.Println("stale", response.StatusCode, len(err.(*api.GenericOpenAPIError).Model().(api.StaleLeases).Stale))

	batch := api.OutgoingBatch{Jobs: []api.OutgoingJob{{Value: "1"}, {Value: "2"}}}
	fmt.Println("batch", must(c.SendBatch(ctx, group, topic).IdempotencyKey("k").OutgoingBatch(batch).Execute()).Total)
}

// read calls the operations that standard input lists, one on each line: OPERATION [PARAMETER=VALUE]...
// The parameters of the path come first.
func read(c *api.DefaultAPIService) {
	capitalize := func(s string) string { return strings.ToUpper(s[:1]) + s[1:] }

	for lines := bufio.NewScanner(os.Stdin); lines.Scan(); {
		words := strings.Fields(lines.Text())
		method := reflect.ValueOf(c).MethodByName(capitalize(words[0]))
		arguments := []reflect.Value{reflect.ValueOf(ctx)}
		for i := 1; i < method.Type().NumIn(); i++ {
			_, text, _ := strings.Cut(words[i], "=")
			if number, err := strconv.ParseInt(text, 10, 64); err == nil {
				arguments = append(arguments, reflect.ValueOf(number))
			} else {
				arguments = append(arguments, reflect.ValueOf(text))
			}
		}
		request := method.Call(arguments)[0]
		for _, word := range words[len(arguments):] {
			name, value, _ := strings.Cut(word, "=")
			request = request.MethodByName(capitalize(name)).Call([]reflect.Value{reflect.ValueOf(value)})[0]
		}
		results := request.MethodByName("Execute").Call(nil)
		if err := results[len(results)-1]; err.IsNil() {
			fmt.Println(words[0])
		} else {
			fmt.Println(words[0], err)
		}
	}
}

func main() {
	configuration := api.NewConfiguration()
	configuration.Servers = api.ServerConfigurations{{URL: os.Args[1]}}
	if c := api.NewAPIClient(configuration).DefaultAPI; len(os.Args) > 2 {
		runJobs(c, os.Args[2])
	} else {
		read(c)
	}
}
