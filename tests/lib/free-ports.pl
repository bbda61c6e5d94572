#!/usr/bin/perl
# SPDX-License-Identifier: Apache-2.0
#
# free-ports.pl COUNT: prints that many consecutive ports, for servers that must know their ports before they start.
#
# The kernel assigns no port below 32768 by itself, so neither a client nor a server on port 0 can take one of these. All
# files of one run share the counter in $DRMQ_PORT_COUNTER, so they get different ports even without network namespaces.
use strict;
use warnings;
use Fcntl qw(LOCK_EX O_CREAT O_RDWR);
use Socket;

use constant { FIRST => 20000, LIMIT => 32768 };

sub is_free {
        socket(my $socket, AF_INET, SOCK_STREAM, 0) or die "socket: $!\n";
        return bind($socket, pack_sockaddr_in(shift, INADDR_ANY));
}

my $count = shift // die "usage: free-ports.pl COUNT\n";
my $path = $ENV{DRMQ_PORT_COUNTER} // ($ENV{BATS_FILE_TMPDIR} // die "DRMQ_PORT_COUNTER is not set\n") . '/port-counter';
sysopen(my $counter, $path, O_RDWR | O_CREAT) or die "$path: $!\n";
flock($counter, LOCK_EX) or die "$path: $!\n";

my $next = <$counter> // FIRST + int(rand(LIMIT - FIRST));
my @ports;
for (my $n_tries = 0; @ports < $count; $next++) {
        $n_tries++ < LIMIT - FIRST or die "There are no $count consecutive free ports.\n";
        ($next, @ports) = (FIRST) if $next >= LIMIT;
        @ports = is_free($next) ? (@ports, $next) : ();
}
seek($counter, 0, 0);
print $counter $next;
print "$_\n" for @ports;
