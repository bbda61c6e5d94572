# SPDX-License-Identifier: Apache-2.0
"""share_consumer.py LIBRARY BROKERS GROUP TOPIC implicit|explicit

Runs librdkafka's share consumer, and prints "VALUE DELIVERY_COUNT" for each message until SIGTERM. In the explicit
mode, it releases or rejects a message whose value is "release" or "reject".
"""
import signal
import sys
from ctypes import CDLL, Structure, byref, c_char_p, c_int, c_int16, c_size_t, c_void_p, create_string_buffer, string_at

ACCEPT, RELEASE, REJECT = 1, 2, 3
library = CDLL(sys.argv[1])
brokers, group, topic, mode = (argument.encode() for argument in sys.argv[2:])


class Pointer(c_void_p):
    """Unlike c_void_p, ctypes does not turn it into an integer."""


class Message(Structure):
    _fields_ = [("error", c_int), ("topic", c_void_p), ("partition", c_int), ("value", c_void_p), ("size", c_size_t)]


def call(name, *arguments, returns=Pointer):
    function = getattr(library, "rd_kafka_" + name)
    function.restype = returns
    return function(*arguments)


def process(consumer, pointer):
    message = Message.from_address(pointer.value)
    assert message.error == 0, message.error
    value = string_at(message.value, message.size).decode()
    print(value, call("message_delivery_count", pointer, returns=c_int16))
    if mode == b"explicit":
        outcome = {"release": RELEASE, "reject": REJECT}.get(value, ACCEPT)
        assert call("share_acknowledge_type", consumer, pointer, outcome, returns=c_int) == 0


def main():
    signals, text = [], create_string_buffer(512)
    signal.signal(signal.SIGTERM, lambda number, _: signals.append(number))
    conf, topics = call("conf_new"), call("topic_partition_list_new", 1)
    for key, value in (b"bootstrap.servers", brokers), (b"group.id", group), (b"share.acknowledgement.mode", mode):
        assert call("conf_set", conf, key, value, text, c_size_t(len(text)), returns=c_int) == 0, text.value
    consumer = call("share_consumer_new", conf, text, c_size_t(len(text)))
    assert consumer, text.value
    call("topic_partition_list_add", topics, topic, -1)
    assert call("share_subscribe", consumer, topics, returns=c_int) == 0

    while not signals:
        batch = Pointer()
        error = call("share_poll", consumer, 100, byref(batch))
        if error:
            print(call("error_string", error, returns=c_char_p).decode(), file=sys.stderr)
            assert not call("error_is_fatal", error, returns=c_int)
            call("error_destroy", error, returns=None)
        for i in range(call("messages_count", batch, returns=c_size_t) if batch else 0):
            process(consumer, call("messages_get", batch, c_size_t(i)))
        sys.stdout.flush()
        call("messages_destroy", batch, returns=None)
    assert not call("share_consumer_close", consumer)
    assert not call("share_destroy", consumer)


main()
