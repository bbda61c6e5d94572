#!/usr/bin/env perl
# SPDX-License-Identifier: Apache-2.0
#
# send-batch.pl SOCKET PARTITION-ID CODEC COUNT — stores standard input as the records of a batch that claims to have COUNT
# messages, like a faulty producer. CODEC is a number: 0 is none, 4 is zstd. The checksum is valid. Prints the batch.
use strict;
use warnings;
use IO::Socket::UNIX;

use constant { PRODUCE => 2, GREETING => "DRMQ\x01\x01\x00\x00", PRELUDE => 32, RESULT => 32 };

my @steps = 0 .. 255;
for my $c (@steps) {
        $c = $c & 1 ? ($c >> 1) ^ 0x82f63b78 : $c >> 1 for 1 .. 8;
}

sub crc32c {
        my $c = 0xffffffff;

        for my $chunk (unpack '(a65536)*', shift) {
                $c = $steps[($c ^ $_) & 255] ^ ($c >> 8) for unpack 'C*', $chunk;
        }
        return $c ^ 0xffffffff;
}

sub take {
        my ($socket, $n) = @_;

        read($socket, my $bytes, $n) == $n or die "The connection ended\n";
        return $bytes;
}

my ($path, $partition, $codec, $count) = @ARGV;
my $records = do { local $/; <STDIN> };
my $checked = pack('n N q> q> q> s> l> N', $codec, $count - 1, 1, 1, -1, -1, -1, $count) . $records;
my $batch = pack('q> N l> C N', 0, 9 + length $checked, 0, 2, crc32c($checked)) . $checked;
my $table = pack 'Q< Q< Q< V V', $partition, 0, 0, length $batch, 0;
my $prelude = pack 'V V V v v Q< V', PRELUDE + length($table . $batch), 0, length $table, PRODUCE, 0, 1, 0;

alarm 20;
my $socket = IO::Socket::UNIX->new(Peer => $path) or die "Cannot connect: $!\n";
print $socket GREETING, $prelude, pack('V', crc32c($prelude . $table)), $table, $batch;
take($socket, length GREETING);
my ($length, undef, $table_bytes) = unpack 'V V V', take($socket, PRELUDE);
my $response = take($socket, $length - PRELUDE);
$table_bytes == RESULT && unpack('x24 V', substr $response, -RESULT) == 0 or die "The batch was rejected\n";
print $batch;
