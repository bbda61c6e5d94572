/* SPDX-License-Identifier: Apache-2.0 */

/*
 * CRC-32C, by the SSE4.2 or ARMv8 instructions or by tables. Not for other polynomials.
 *
 * In the text below a checksum register is a polynomial over GF(2) of degree < 32 (bit 31 holds
 * x^0: reflected), and P is Castagnoli's. Bytes are worked into a register without the inversion at
 * both ends; crc32c() adds that.
 *
 * I1: the register after bytes A and B is (register after A, moved past B: times x^(8|B|) mod P)
 *     xor (register of B alone, begun at 0). So several stretches can be worked at the same time
 *     and joined at the end.
 * I2: both ways give the same for all input (tests/unit/base/test-crc32c.c).
 */

#include "base/crc32c.h"

#include <threads.h>

#if defined(__x86_64__)
#include <immintrin.h>
#elif defined(__aarch64__)
#include <sys/auxv.h>
#endif

#include "base/bytes.h"

#define POLYNOMIAL_REFLECTED UINT32_C(0x82f63b78)

/* tables[k][b]: the register of byte b followed by k zero bytes. */
static uint32_t tables[8][256];
static once_flag tables_made = ONCE_FLAG_INIT;

static void make_tables(void) {
        for (uint32_t b = 0; b < 256; b++) {
                uint32_t c = b;

                for (unsigned bit = 0; bit < 8; bit++)
                        c = c & 1 ? c >> 1 ^ POLYNOMIAL_REFLECTED : c >> 1;
                tables[0][b] = c;
        }

        for (unsigned k = 1; k < 8; k++)
                for (uint32_t b = 0; b < 256; b++) {
                        uint32_t before = tables[k - 1][b];

                        tables[k][b] = before >> 8 ^ tables[0][before & 0xff];
                }
}

uint32_t crc32c_portable(uint32_t crc, const void *p, size_t n) {
        const uint8_t *bytes = p;
        uint32_t c = ~crc;

        assert(p || n == 0);

        call_once(&tables_made, make_tables);

        for (; n >= 8; n -= 8, bytes += 8) {
                uint64_t w = le64_load(bytes) ^ c;

                c = tables[7][w & 0xff] ^ tables[6][w >> 8 & 0xff] ^ tables[5][w >> 16 & 0xff] ^
                    tables[4][w >> 24 & 0xff] ^ tables[3][w >> 32 & 0xff] ^
                    tables[2][w >> 40 & 0xff] ^ tables[1][w >> 48 & 0xff] ^ tables[0][w >> 56];
        }
        for (; n > 0; n--, bytes++)
                c = c >> 8 ^ tables[0][(c ^ *bytes) & 0xff];

        return ~c;
}

#if defined(__x86_64__)

#define _hardware_ __attribute__((target("sse4.2,pclmul")))

/*
 * The instruction has a latency of three cycles and can begin every cycle: three stretches are
 * worked in turn, and joined by I1. To move a register past n bytes, the carry-less product with
 * x^(8n-33) mod P is worked into an empty register: reflection makes the product one x short, the
 * instruction multiplies by x^32.
 *
 * Long stretches spread the cost of joining, short ones serve what is left, and small batches.
 */
#define LONG_BYTES 2048u
#define SHORT_BYTES 128u

static const uint32_t past_long = 0xa51b6135;      /* x^(8 * 2048 - 33) mod P, reflected */
static const uint32_t past_two_long = 0x82f89c77;  /* x^(16 * 2048 - 33) */
static const uint32_t past_short = 0x0d3b6092;     /* x^(8 * 128 - 33) */
static const uint32_t past_two_short = 0xb9e02b86; /* x^(16 * 128 - 33) */

static inline _hardware_ uint64_t carryless_product(uint32_t a, uint32_t b) {
        return (uint64_t) _mm_cvtsi128_si64(
                _mm_clmulepi64_si128(_mm_cvtsi32_si128((int) a), _mm_cvtsi32_si128((int) b), 0));
}

/* Three stretches of @n_stretch bytes (a multiple of 16) at @p. */
static inline __attribute__((always_inline)) _hardware_ uint32_t three_stretches(
        uint32_t crc, const uint8_t *p, size_t n_stretch, uint32_t past_one, uint32_t past_two) {

        uint64_t c0 = crc, c1 = 0, c2 = 0;

        for (const uint8_t *end = p + n_stretch; p < end; p += 16) {
                c0 = _mm_crc32_u64(c0, le64_load(p));
                c1 = _mm_crc32_u64(c1, le64_load(p + n_stretch));
                c2 = _mm_crc32_u64(c2, le64_load(p + 2 * n_stretch));
                c0 = _mm_crc32_u64(c0, le64_load(p + 8));
                c1 = _mm_crc32_u64(c1, le64_load(p + n_stretch + 8));
                c2 = _mm_crc32_u64(c2, le64_load(p + 2 * n_stretch + 8));
        }

        return (uint32_t) (_mm_crc32_u64(0,
                                         carryless_product((uint32_t) c0, past_two) ^
                                                 carryless_product((uint32_t) c1, past_one)) ^
                           c2);
}

/*
 * The CRC instruction and the carry-less multiplier are separate units of about the same speed. If
 * the multiplier takes 256-bit vectors, a block is split between them: three stretches for the
 * instruction, followed by a part that is folded. Each round multiplies 128 bytes by x^1024 mod P and
 * adds them to the next 128 bytes, which does not change the checksum.
 */
#define _vector_ __attribute__((target("sse4.2,pclmul,avx2,vpclmulqdq")))

#define BLOCK_ROUNDS ((size_t) 32)
#define ROUND_STRETCH_BYTES 40u
#define ROUND_FOLD_BYTES 128u
#define BLOCK_STRETCH_BYTES (BLOCK_ROUNDS * ROUND_STRETCH_BYTES)
#define BLOCK_BYTES (3 * BLOCK_STRETCH_BYTES + BLOCK_ROUNDS * ROUND_FOLD_BYTES)

/* x^(8n - 33) mod P, for n = 136 and 128: the two halves of a 16-byte lane. */
static const uint32_t fold_low = 0x6992cea2, fold_high = 0x0d3b6092;
/* The same for the bytes that follow each stretch in a block: n = 6656, 5376 and 4096. */
static const uint32_t past_block[3] = { 0x51c0477e, 0x0e0126b2, 0x82f89c77 };

static inline _vector_ __m256i fold(__m256i x, const uint8_t *next) {
        const __m256i k = _mm256_set_epi64x(fold_high, fold_low, fold_high, fold_low);

        return _mm256_clmulepi64_epi128(x, k, 0x00) ^ _mm256_clmulepi64_epi128(x, k, 0x11) ^
               _mm256_loadu_si256((const void *) next);
}

static _vector_ uint32_t one_block(uint32_t crc, const uint8_t *p) {
        const uint8_t *q = p + 3 * BLOCK_STRETCH_BYTES;
        uint64_t c0 = crc, c1 = 0, c2 = 0, words[ROUND_FOLD_BYTES / 8], c = 0;
        __m256i x0 = {}, x1 = {}, x2 = {}, x3 = {};

        for (size_t i = 0; i < BLOCK_ROUNDS; i++, q += ROUND_FOLD_BYTES) {
                x0 = fold(x0, q);
                x1 = fold(x1, q + 32);
                x2 = fold(x2, q + 64);
                x3 = fold(x3, q + 96);
#pragma GCC unroll 5
                for (unsigned k = 0; k < ROUND_STRETCH_BYTES / 8; k++, p += 8) {
                        c0 = _mm_crc32_u64(c0, le64_load(p));
                        c1 = _mm_crc32_u64(c1, le64_load(p + BLOCK_STRETCH_BYTES));
                        c2 = _mm_crc32_u64(c2, le64_load(p + 2 * BLOCK_STRETCH_BYTES));
                }
        }

        _mm256_storeu_si256((void *) words, x0);
        _mm256_storeu_si256((void *) (words + 4), x1);
        _mm256_storeu_si256((void *) (words + 8), x2);
        _mm256_storeu_si256((void *) (words + 12), x3);
        for (size_t i = 0; i < ELEMENTSOF(words); i++)
                c = _mm_crc32_u64(c, words[i]);
        return (uint32_t) (c ^
                           _mm_crc32_u64(0,
                                         carryless_product((uint32_t) c0, past_block[0]) ^
                                                 carryless_product((uint32_t) c1, past_block[1]) ^
                                                 carryless_product((uint32_t) c2, past_block[2])));
}

/* Takes the raw CRC register @c, and returns the finished checksum. It is a separate function, so
 * that the path for short input needs no stack frame. */
static __attribute__((noinline)) _hardware_ uint32_t crc32c_long(uint32_t c,
                                                                 const uint8_t *bytes,
                                                                 size_t n) {
        if (n >= BLOCK_BYTES && __builtin_cpu_supports("avx2") &&
            __builtin_cpu_supports("vpclmulqdq"))
                for (; n >= BLOCK_BYTES; n -= BLOCK_BYTES, bytes += BLOCK_BYTES)
                        c = one_block(c, bytes);
        for (; n >= 3 * LONG_BYTES; n -= 3 * LONG_BYTES, bytes += 3 * LONG_BYTES)
                c = three_stretches(c, bytes, LONG_BYTES, past_long, past_two_long);
        for (; n >= 3 * SHORT_BYTES; n -= 3 * SHORT_BYTES, bytes += 3 * SHORT_BYTES)
                c = three_stretches(c, bytes, SHORT_BYTES, past_short, past_two_short);
        return crc32c_hardware(~c, bytes, n);
}

_hardware_ uint32_t crc32c_hardware(uint32_t crc, const void *p, size_t n) {
        const uint8_t *bytes = p;
        uint32_t c = ~crc;
        uint64_t wide;

        assert(p || n == 0);

        if (n >= 3 * SHORT_BYTES)
                return crc32c_long(c, bytes, n);

        /* Headers are all of this, and more of them are checked than of anything else. */
        wide = c;
        for (; n >= 32; n -= 32, bytes += 32) {
                wide = _mm_crc32_u64(wide, le64_load(bytes));
                wide = _mm_crc32_u64(wide, le64_load(bytes + 8));
                wide = _mm_crc32_u64(wide, le64_load(bytes + 16));
                wide = _mm_crc32_u64(wide, le64_load(bytes + 24));
        }
        for (; n >= 8; n -= 8, bytes += 8)
                wide = _mm_crc32_u64(wide, le64_load(bytes));
        c = (uint32_t) wide;
        if (n >= 4) {
                c = _mm_crc32_u32(c, le32_load(bytes));
                n -= 4;
                bytes += 4;
        }
        for (; n > 0; n--, bytes++)
                c = _mm_crc32_u8(c, *bytes);

        return ~c;
}

bool crc32c_has_hardware(void) {
        return __builtin_cpu_supports("sse4.2") && __builtin_cpu_supports("pclmul");
}

#elif defined(__aarch64__)

/* The instructions are optional in ARMv8.0. Inline assembly enables them without a compiler flag;
 * GCC and Clang disagree on the target attribute that the intrinsics need. */
uint32_t crc32c_hardware(uint32_t crc, const void *p, size_t n) {
        const uint8_t *bytes = p;
        uint32_t c = ~crc;

        assert(p || n == 0);

#pragma GCC unroll 4
        for (; n >= 8; n -= 8, bytes += 8)
                __asm__(".arch_extension crc\n\tcrc32cx %w0, %w0, %x1"
                        : "+r"(c)
                        : "r"(le64_load(bytes)));
        for (; n > 0; n--, bytes++)
                __asm__(".arch_extension crc\n\tcrc32cb %w0, %w0, %w1"
                        : "+r"(c)
                        : "r"((uint32_t) *bytes));

        return ~c;
}

static bool has_instructions;

/* Runs once at load time, because getauxval() is too slow to call for every checksum. */
__attribute__((constructor)) static void detect_instructions(void) {
        has_instructions = getauxval(AT_HWCAP) & HWCAP_CRC32;
}

bool crc32c_has_hardware(void) {
        return has_instructions;
}

#else

uint32_t crc32c_hardware(uint32_t crc, const void *p, size_t n) {
        return crc32c_portable(crc, p, n);
}

bool crc32c_has_hardware(void) {
        return false;
}

#endif

uint32_t crc32c(uint32_t crc, const void *p, size_t n) {
        return crc32c_has_hardware() ? crc32c_hardware(crc, p, n) : crc32c_portable(crc, p, n);
}
