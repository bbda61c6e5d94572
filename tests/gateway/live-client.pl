#!/usr/bin/perl
# SPDX-License-Identifier: Apache-2.0
#
# live-client.pl URL [MODE]: prints each message of the live feed on a line, and "closed CODE" at the end.
# In mode "deaf" it ignores pings. In mode "large" it sends a message that is too large.
# $AUTHORIZATION is the value of that header.
use strict;
use warnings;
use IO::Socket::INET;

my ($url, $mode) = (@ARGV, '');
my ($address) = $url =~ m{//([^/]+)};
my $socket = IO::Socket::INET->new($address) or die "Cannot connect: $!";
$| = 1;

sub take {
        my ($n, $data) = (@_, '');
        if (read($socket, $data, $n) != $n) {
                print "closed none\n";
                exit;
        }
        return $data;
}

# The key and its response are the example in RFC 6455.
print $socket "GET /live HTTP/1.1\r\nHost: $address\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n",
        $ENV{AUTHORIZATION} ? "Authorization: $ENV{AUTHORIZATION}\r\n" : '',
        "Sec-WebSocket-Version: 13\r\nSec-WebSocket-Key: dGhlIHNhbXBsZSBub25jZQ==\r\n\r\n";
my $head = do { local $/ = "\r\n\r\n"; <$socket> };
$head =~ m{^HTTP/1.1 101 .*Sec-WebSocket-Accept: s3pPLMBiTxaQ9kYGzzhZRbK\+xOo=}s or die "Bad handshake: $head";
print $socket pack('CCnN', 0x81, 0xfe, 2000, 0) if $mode eq 'large';

while (1) {
        my ($first, $n) = unpack 'CC', take(2);
        $n = $n == 126 ? unpack('n', take(2)) : $n == 127 ? unpack('Q>', take(8)) : $n;
        my ($opcode, $data) = ($first & 15, take($n));

        print "$data\n" if $opcode == 1;
        print $socket pack('CCN', 0x8a, 0x80, 0) if $opcode == 9 && $mode ne 'deaf';
        if ($opcode == 8) {
                print 'closed ', unpack('n', $data), "\n";
                exit;
        }
}
