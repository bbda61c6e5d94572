#!/usr/bin/env perl
# SPDX-License-Identifier: Apache-2.0
#
# mock-mirror.pl SOCKET TOPIC STEP... — acts as drmq-mirror for a topic with one partition. The steps are:
#
#     create    creates the topic, and copies "a" at offset 100, "b" at 103, a gap up to 105, and two groups at 103
#     empty=N   creates the empty topics TOPIC-1 to TOPIC-N
#     config=MS sets Kafka's lock duration for the group named TOPIC; without MS, removes it
#     exit=LAG  reports that lag, as a mirror that exits
#     mixed     creates a topic that is no mirror, as two simultaneous changes left it in 0.6.0: it is compacted, and has a
#               retention of 1 s that was meant for a topic that is not
#     run=LAG   reports that lag until the topic is promoted
#     fail      reports that the source is unreachable
#     stall=MS  reports that it has a lag, and has made no progress for that long
use strict;
use warnings;
use IO::Socket::UNIX;

use constant { CREATE => 5, CONFIG => 72, MIRRORS => 82, REPORT => 83, APPEND => 86, SYNC => 88, MIRRORING => 1 };

my ($path, $topic, @steps) = @ARGV;
my $socket = IO::Socket::UNIX->new(Peer => $path) or die "Cannot connect: $!\n";

sub crc32c {
        my $c = 0xffffffff;

        for my $byte (unpack 'C*', shift) {
                $c ^= $byte;
                $c = $c & 1 ? ($c >> 1) ^ 0x82f63b78 : $c >> 1 for 1 .. 8;
        }
        return $c ^ 0xffffffff;
}

sub take {
        my ($n) = @_;

        read($socket, my $bytes, $n) == $n or die "The connection ended\n";
        return $bytes;
}

sub frame {
        my ($type, $flags, $id, $header, $table, $body) = (@_, '', '');
        my $prelude = pack 'V V V v v Q< V', 32 + length($header . $table . $body), length $header, length $table, $type, $flags, $id, 0;

        return $prelude . pack('V', crc32c($prelude . $header . $table)) . $header . $table . $body;
}

sub varint { my ($n) = @_; return $n < 128 ? chr $n : chr($n & 127 | 128) . varint($n >> 7) }
sub number { my ($tag, $n) = @_; return chr($tag << 3) . varint($n) }
sub string { my ($tag, $s) = @_; return chr($tag << 3 | 2) . varint(length $s) . $s }

# Returns the fields of a protobuf message by tag. A fixed64 stays 8 bytes.
sub decode {
        my ($bytes) = @_;
        my %fields;

        while ($bytes =~ s/^(.)//s) {
                my ($tag, $kind, $n) = (ord($1) >> 3, ord($1) & 7, 8);

                if ($kind != 1) {
                        $bytes =~ s/^([\x80-\xff]*.)//s;
                        $n = 0;
                        $n = $n << 7 | $_ & 127 for reverse unpack 'C*', $1;
                }
                $fields{$tag} = $kind == 0 ? $n : substr $bytes, 0, $n, '';
        }
        return \%fields;
}

sub call {
        my ($type, @parts) = @_;

        print $socket frame($type, 0, 1, @parts);
        my ($length, $header_bytes, undef, $answered) = unpack 'V V V v', take(32);
        my $response = take($length - 32);
        $answered == $type or die "Request $type failed: $response\n";
        return decode(substr $response, 0, $header_bytes);
}

sub append {
        my ($id, $is_start, $expected, $base, $letter) = @_;
        my $checked = pack('n N q> q> q> s> l> N', 0, 0, 1, 1, -1, -1, -1, 1) . "\x0e\0\0\0\x01\x02$letter\0";
        my $batch = $letter ? pack('q> N l> C N', 0, 9 + length $checked, 0, 2, crc32c($checked)) . $checked : '';

        call(APPEND, number(1, $is_start), pack('(Q<)5 V V x8', $id, $expected, $base, 0, 0, length $batch, 1), $batch);
        return;
}

sub create_topics {
        my @names = @_;
        my $source = string(8, string(1, 'far:9092') . string(2, 'c') . string(3, 't'));

        call(CREATE, join '', map { string(1, string(1, $_) . number(2, 1) . $source) } splice @names, 0, 500) while @names;
        return;
}

# The settings that Kafka's retention.ms=1000 gives a topic that is not compacted.
sub shorten { my ($tag) = @_; return string($tag, number(2, 1000)) . string($tag, string(3, 'retention.ms=1000')) }

sub create {
        create_topics($topic);
        my $id = decode(call(MIRRORS, string(1, $topic))->{2})->{7};

        append($id, @$_) for [ 1, 0, 100, '' ], [ 0, 100, 100, 'a' ], [ 0, 101, 103, 'b' ], [ 0, 104, 105, '' ];
        my @groups = (string(1, 'reader') . number(2, 103), string(1, 'workers') . number(2, 103) . number(3, 1));
        call(SYNC, string(1, number(1, $id) . number(2, 1) . join '', map { string(3, $_) } @groups));
        return;
}

sub report {
        my ($lag, $is_last, $check) = @_;
        my $report = string(1, $topic) . number(2, 1) . number(3, 105 + $lag) . number(4, $lag) . number(8, $is_last);

        $report .= number(9, 1); # the lag of the progress
        return decode(call(REPORT, string(1, $report . ($check ? chr(7 << 3 | 1) . $check : '')))->{2});
}

alarm 120;
print $socket "DRMQ\x01\x01\x00\x00";
take(8);
for (@steps) {
        my ($step, $n) = split /=/;

        create() if $step eq 'create';
        call(CREATE, string(1, string(1, $topic) . number(2, 1) . string(5, number(1, 2) . number(2, 1)) . shorten(5))) if $step eq 'mixed';
        create_topics(map { "$topic-$_" } 1 .. $n) if $step eq 'empty';
        report($n, 1) if $step eq 'exit';
        call(CONFIG, string(1, $topic) . string(2, string(1, 'share.record.lock.duration.ms') . string(2, $n))) if $step eq 'config';
        call(REPORT, string(1, string(1, $topic) . number(2, 1) . string(6, 'no source'))) if $step eq 'fail';
        call(REPORT, string(1, string(1, $topic) . number(2, 1) . number(4, 1) . number(10, $n))) if $step eq 'stall';
        next if $step ne 'run';
        for (my $mirror = report($n, 0); $mirror->{2} == MIRRORING; $mirror = report($n, 0, $mirror->{10})) {
                select undef, undef, undef, 0.2;
        }
}
