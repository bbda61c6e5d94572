#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
#
# CRC-32C on arm64: test-crc32c is cross-compiled and runs under qemu-user. QEMU logs each function when it first
# executes it, which shows whether the CRC instructions were used.

bats_require_minimum_version 1.5.0

setup_file() {
        cd "$BATS_FILE_TMPDIR" || return
        local root=$BATS_TEST_DIRNAME/../.. cross=(clang-22 --target=aarch64-linux-gnu)

        "${cross[@]}" -std=gnu23 -O2 -fno-inline-functions -Wall -Wextra -Werror -D_GNU_SOURCE -I"$root/lib" -I"$root" -c \
                "$root"/lib/base/{alloc,crc32c,fs,random}.c "$root/tests/lib/test.c" "$root/tests/unit/base/test-crc32c.c"
        "${cross[@]}" -static -o with-crc ./*.o

        # Every processor that QEMU emulates has the instructions, so this build hides them.
        echo 'unsigned long __wrap_getauxval(unsigned long type) { return 0; }' >hide.c
        "${cross[@]}" -static -Wl,--wrap=getauxval -o without-crc ./*.o hide.c
}

setup() {
        cd "$BATS_FILE_TMPDIR" || return
}

# uses_crc_instructions PROGRAM TEST: runs one test, which must pass. Prints "yes" or "no".
uses_crc_instructions() {
        qemu-aarch64 -d in_asm "$1" "$2" 2>executed | grep -qx "ok 1 - $2" || return
        grep -q '^IN: crc32c' executed || return
        if grep -qx 'IN: crc32c_hardware' executed; then echo yes; else echo no; fi
}

@test "arm64: the instructions and the tables compute the right checksums" {
        run -0 qemu-aarch64 with-crc
        grep -qx 'ok [0-9]* - hardware_is_right' <<<"$output"
        aarch64-linux-gnu-objdump --disassemble=crc32c_hardware with-crc | grep -q crc32cx
}

@test "arm64: crc32c() uses the instructions only if the processor has them" {
        [ "$(uses_crc_instructions with-crc chosen_way_is_right)" = yes ]
        [ "$(uses_crc_instructions without-crc chosen_way_is_right)" = no ]
}

@test "a 32-bit build fails with a clear message" {
        run ! clang-22 --target=i686-linux-gnu -std=gnu23 -fsyntax-only -I"$BATS_TEST_DIRNAME/../../lib" \
                "$BATS_TEST_DIRNAME/../../lib/base/crc32c.c"
        [[ $(grep -m 1 error <<<"$output") == *"DRMQ does not support 32-bit systems"* ]]
}
