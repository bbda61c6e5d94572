# SPDX-License-Identifier: Apache-2.0
#
# count.pl RATE - prints 1, 2, 3 and so on, about RATE lines a second, until the reader closes the pipe. With
# `seq | drmq-send --rate`, the sender would read far ahead, and send all of that at once when it is stopped.
use strict;

$| = 1;
for (my ($n, $step) = (1, $ARGV[0] / 100); ; $n += $step) {
        print join('', map { "$_\n" } $n .. $n + $step - 1) or exit;
        select undef, undef, undef, 0.01;
}
