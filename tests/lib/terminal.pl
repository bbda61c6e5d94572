#!/usr/bin/env perl
# SPDX-License-Identifier: Apache-2.0
#
# terminal.pl COMMAND [ARGUMENT]... — runs it on a terminal of its own, $lines (24) of 80 columns, and does what the lines
# of stdin say:
#     see PATTERN      wait until it stands behind what was seen last; colours and movements of the cursor do not count
#     type TEXT        as keys; \r \t \e \xHH as in a string; "type FILE <" types a file
#     signal NAME      to the command
#     hang up          close the terminal
#     touch FILE       for who writes these lines, and waits for something to have been seen
#     end STATUS       wait for its end
# Each waits a minute at most, times $DRMQ_TIME_FACTOR. The screen is printed after a failure, or if $TRANSCRIPT is set.
# Nothing but perl's own modules: the ioctls are those of Linux.
use strict;
use warnings;
use Fcntl qw(O_RDWR O_NONBLOCK O_NOCTTY F_SETFL);
use POSIX qw(setsid :sys_wait_h);
use Time::HiRes qw(time);

use constant { TIOCGPTN => 0x80045430, TIOCSPTLCK => 0x40045431, TIOCSWINSZ => 0x5414, TIOCSCTTY => 0x540e };
use constant MISSED_DEADLINE => 124; # see tests/runner/README.md

my $patience = 60 * ($ENV{DRMQ_TIME_FACTOR} // 1);
my ($shown, $seen, $pending) = ('', 0, '');

sysopen(my $master, '/dev/ptmx', O_RDWR | O_NOCTTY) or die "/dev/ptmx: $!\n";
my ($unlocked, $number, $size) = (pack('i', 0), pack('i', 0), pack('S4', $ENV{lines} // 24, 80, 0, 0));
ioctl($master, TIOCSPTLCK, $unlocked) && ioctl($master, TIOCGPTN, $number) && ioctl($master, TIOCSWINSZ, $size)
        or die "A new terminal: $!\n";

my $pid = fork() // die "fork: $!\n";
if (!$pid) {
        setsid();
        sysopen(my $slave, '/dev/pts/' . unpack('i', $number), O_RDWR) or die "terminal: $!\n";
        ioctl($slave, TIOCSCTTY, 0);
        POSIX::dup2(fileno($slave), $_) for 0 .. 2;
        close $_ for $slave, $master;
        $ENV{TERM} = 'xterm';
        exec @ARGV or die "$ARGV[0]: $!\n";
}
fcntl($master, F_SETFL, O_NONBLOCK) or die "fcntl: $!\n";

# Return: whether the terminal is still there.
sub take {
        my $n = sysread($master, my $bytes, 65536);
        return $!{EAGAIN} || $!{EINTR} if !defined $n;
        return 0 if $n == 0;
        $pending .= $bytes;
        # What may be half a sequence waits for the rest.
        my $rest = $pending =~ s/(\e(?:[\[(][0-9;?]*)?)\z// ? $1 : '';
        $pending =~ s/\e\[[0-9;?]*[\@-~]|\e[()][0-9A-Z]|\e[=>78M]|[\r\a]//g;
        $shown .= $pending;
        $pending = $rest;
        return 1;
}

sub wait_for {
        my ($wants_room, $deadline) = @_;
        my ($in, $out) = ('', '');
        vec($in, fileno($master), 1) = 1;
        vec($out, fileno($master), 1) = 1 if $wants_room;
        my $left = $deadline - time;
        fail('time is up', MISSED_DEADLINE) if $left <= 0;
        select($in, $out, undef, $left);
        return vec($in, fileno($master), 1) ? take() : 1;
}

my $line = '';
sub fail {
        print STDERR "$line: $_[0]\nThe terminal shows:\n", length $shown > 4000 ? '...' . substr($shown, -4000) : $shown, "\n";
        kill KILL => $pid;
        exit($_[1] // 1);
}

while (defined($line = <STDIN>)) {
        chomp $line;
        $line =~ s/^\s+//;
        next if $line eq '' || $line =~ /^#/;
        my ($what, $text) = split / /, $line, 2;
        my $deadline = time + $patience;
        if ($what eq 'see') {
                pos($shown) = $seen;
                until ($shown =~ /$text/g) {
                        wait_for(0, $deadline) or fail('the terminal was closed');
                        pos($shown) = $seen;
                }
                $seen = pos $shown;
        } elsif ($what eq 'type') {
                if ($text =~ s/ <$//) {
                        open(my $file, '<', $text) or fail("$text: $!");
                        local $/;
                        $text = <$file>;
                } else {
                        my %keys = (r => "\r", t => "\t", e => "\e", n => "\n", '\\' => '\\');
                        $text =~ s/\\(?:x([0-9a-f]{2})|([rten\\]))/$1 ? chr hex $1 : $keys{$2}/ge;
                }
                while (length $text) {
                        my $n = syswrite($master, $text, 1024);
                        substr($text, 0, $n) = '' if $n;
                        wait_for(1, $deadline) or fail('the terminal was closed') if length $text;
                }
        } elsif ($what eq 'signal') {
                kill $text => $pid or fail($!);
        } elsif ($what eq 'hang') {
                close $master;
        } elsif ($what eq 'touch') {
                open(my $file, '>', $text) or fail("$text: $!");
        } elsif ($what eq 'end') {
                1 while fileno($master) && wait_for(0, $deadline);
                until (waitpid($pid, WNOHANG) == $pid) {
                        fail('it does not end', MISSED_DEADLINE) if time >= $deadline;
                        select(undef, undef, undef, 0.01);
                }
                my $status = $? & 127 ? 128 + ($? & 127) : $? >> 8;
                fail("its status is $status") if $status != $text;
                print "$shown\n" if $ENV{TRANSCRIPT};
                exit 0;
        } else {
                fail('that is no step');
        }
}
$line = 'The last step';
fail('is to be "end"');
