// SPDX-License-Identifier: Apache-2.0
// This program uses the client that generated.bats has generated. main.go does the same in Go.

import org.openapitools.client.ApiClient;
import org.openapitools.client.ApiException;
import org.openapitools.client.api.DefaultApi;
import org.openapitools.client.model.*;

static final String GROUP = "workers";

DefaultApi api;
String topic;

Method method(String name) {
    return Arrays.stream(DefaultApi.class.getMethods()).filter(m -> m.getName().equals(name)).findAny().orElseThrow();
}

/** Calls an operation, with null for each parameter that the next argument does not fit. */
Object call(String name, Object... arguments) throws ReflectiveOperationException {
    var rest = new ArrayDeque<>(List.of(arguments));
    var values = Arrays.stream(method(name).getParameterTypes()).map(type -> type.isInstance(rest.peek()) ? rest.pop() : null);
    return method(name).invoke(api, values.toArray());
}

void print(Object... words) {
    IO.println(Arrays.stream(words).map(String::valueOf).collect(Collectors.joining(" ")));
}

List<ReceivedMessage> receive(long count, List<String> ack) throws Exception {
    var request = new ReceiveMessagesRequest().maxMessages(count).wait("30s").ack(ack);
    return ((ReceiveMessages200Response) call("receiveMessages", GROUP, topic, request)).getMessages();
}

OutgoingMessage job(String id) {
    return new OutgoingMessage().value(Map.of("task", "add")).dedupId(id);
}

List<List<Object>> runs(ReceivedMessage m) {
    return List.of(List.of("add", m.getDueAt(), System.currentTimeMillis(), 1500));
}

void runJobs() throws Exception {
    // The test has sent these, with each form of headers.
    var leases = receive(4, null).stream().map(ReceivedMessage::getLease).toList();
    print("received", leases.size());

    var first = job("a").timestamp(new OutgoingMessageTimestamp(1800000000123L));
    var second = job("b").headers(Map.of("drmq-keep-result-ms", "600000"));
    var one = (Produce200Response) call("produce", topic, new ProduceRequest(first));
    var many = (Produce200Response) call("produce", topic, new ProduceRequest(List.of(second, job("c"))));
    print("sent", one.getSentMessage().getOffset(), many.getSentMessages().getCount());

    var jobs = receive(3, leases);
    ReceivedMessage a = jobs.get(0), b = jobs.get(1), rejected = jobs.get(2);
    print("received", a.getId(), b.getId(), rejected.getId(), a.getValue(), a.getTimestamp());

    var extension = new ExtendLeasesRequest().leases(List.of(a.getLease(), b.getLease())).leaseMs(600000L);
    print("extended", api.extendLeases(GROUP, topic, extension.progress(Arrays.asList("half", null))).getCount());
    print("progress", ((JobOutcome) call("getResult", topic, a.getPartition(), a.getOffset())).getProgress());

    var ack = new AckMessagesRequest().lease(b.getLease()).runs(runs(b));
    api.ackMessages(GROUP, topic, ack.addResultsItem(new ResultToStore().value("3").keepMs(600000L)));
    print("result", ((JobOutcome) call("getResult", topic, b.getPartition(), b.getOffset())).getValue().getString());

    call("nackMessages", GROUP, topic, new NackMessagesRequest().lease(a.getLease()).runs(runs(a)).reason("later").delayMs(0L));
    call("nackMessages", GROUP, topic,
        new NackMessagesRequest().lease(rejected.getLease()).runs(runs(rejected)).reason("never").reject(true));
    var again = receive(1, null).getFirst();
    print("again", again.getId(), again.getAttempt());
    api.ackMessages(GROUP, topic, new AckMessagesRequest().lease(again.getLease()).runs(runs(again)));

    try {
        api.extendLeases(GROUP, topic, new ExtendLeasesRequest().lease(a.getLease()));
    } catch (ApiException e) {
        print("stale", e.getCode(), StaleLeases.fromJson(e.getResponseBody()).getStale().size());
    }

    var batch = new OutgoingBatch().jobs(List.of(new OutgoingJob().value("1"), new OutgoingJob().value("2")));
    print("batch", api.sendBatch(GROUP, topic, "k", batch).getTotal());
}

/** Calls the operations that standard input lists, one on each line: OPERATION [PARAMETER=VALUE]... */
void read() throws ReflectiveOperationException {
    for (String line; (line = IO.readln()) != null;) {
        var words = line.split(" ");
        var given = Arrays.stream(words).skip(1).map(word -> word.split("="))
            .collect(Collectors.toMap(pair -> pair[0].replace("_", ""), pair -> pair[1]));
        var values = Arrays.stream(method(words[0]).getParameters()).map(parameter -> {
            var text = given.get(parameter.getName().toLowerCase());
            return text != null && parameter.getType() == Long.class ? (Object) Long.valueOf(text) : text;
        });
        try {
            method(words[0]).invoke(api, values.toArray());
            print(words[0]);
        } catch (InvocationTargetException e) {
            print(words[0], e.getCause());
        }
    }
}

void main(String[] arguments) throws Exception {
    api = new DefaultApi(new ApiClient().setBasePath(arguments[0]).setReadTimeout(60_000));
    if (arguments.length > 1) {
        topic = arguments[1];
        runJobs();
    } else {
        read();
    }
}
