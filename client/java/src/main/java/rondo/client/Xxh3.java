package rondo.client;

import java.util.HexFormat;

/** The parts of XXH3 that routing and feed cursors need: seed 0, the default secret, and no very short inputs. */
final class Xxh3 {
    private static final long PRIME32_A = 0x9E3779B1L;
    private static final long PRIME32_B = 0x85EBCA77L;
    private static final long PRIME32_C = 0xC2B2AE3DL;
    private static final long PRIME_A = 0x9E3779B185EBCA87L;
    private static final long PRIME_B = 0xC2B2AE3D27D4EB4FL;
    private static final long PRIME_C = 0x165667B19E3779F9L;
    private static final long PRIME_D = 0x85EBCA77C2B2AE63L;
    private static final long PRIME_E = 0x27D4EB2F165667C5L;
    private static final long LOW = 0xFFFFFFFFL;
    private static final byte[] SECRET = HexFormat.of().parseHex(
            "b8fe6c3923a44bbe7c01812cf721ad1cded46de9839097db7240a4a4b7b3671fcb79e64eccc0e578825ad07dccff7221"
            + "b8084674f743248ee03590e6813a264c3c2852bb91c300cb88d0658b1b532ea371644897a20df94e3819ef46a9deacd8"
            + "a8fa763fe39c343ff9dcbbc7c70b4f1d8a51e04bcdb45931c89f7ec9d9787364eac5ac8334d3ebc3c581a0fffa1363eb"
            + "170ddd51b7f0da49d316552629d4689e2b16be587d47a1fc8ff8b8d17ad031ce45cb3a8f95160428afd7fbcabb4b407e");

    private Xxh3() {}

    /** Returns the upper half of the XXH3-128 of at least 4 bytes. */
    static long high128(byte[] in) {
        int n = in.length;
        if (n <= 8) {
            long word = (Decoder.number(in, 0, 4) | Decoder.number(in, n - 4, 4) << 32) ^ secret(16) ^ secret(24);
            long factor = PRIME_A + 4L * n;
            return avalanche(multiplyHigh(word, factor) + (word * factor << 1));
        }
        if (n <= 16) {
            long word = u64(in, 0) ^ u64(in, n - 8) ^ secret(32) ^ secret(40);
            long last = u64(in, n - 8) ^ secret(48) ^ secret(56);
            long high = multiplyHigh(word, PRIME_A) + last + (last & LOW) * (PRIME32_B - 1);
            long low = (word * PRIME_A + (n - 1L << 54)) ^ Long.reverseBytes(high);
            return avalanche(multiplyHigh(low, PRIME_B) + high * PRIME_B);
        }
        if (n > 240) {
            return hashLong(in, 117, ~(n * PRIME_B));
        }
        long[] halves = {n * PRIME_A, 0};
        if (n <= 128) {
            for (int i = (n - 1) / 32; i >= 0; i--) {
                round(halves, in, 16 * i, n - 16 * (i + 1), 32 * i);
            }
        } else {
            for (int i = 0; i < 4; i++) {
                round(halves, in, 32 * i, 32 * i + 16, 32 * i);
            }
            halves[0] = avalanche(halves[0]);
            halves[1] = avalanche(halves[1]);
            for (int i = 4; i < n / 32; i++) {
                round(halves, in, 32 * i, 32 * i + 16, 32 * (i - 4) + 3);
            }
            round(halves, in, n - 16, n - 32, 103);
        }
        return -avalanche(halves[0] * PRIME_A + halves[1] * PRIME_D + n * PRIME_B);
    }

    /** Returns the XXH3-64 of at least 17 bytes. */
    static long sum64(byte[] in) {
        int n = in.length;
        long sum = n * PRIME_A;
        if (n > 240) {
            return hashLong(in, 11, sum);
        }
        if (n <= 128) {
            for (int i = 0; i <= (n - 1) / 32; i++) {
                sum += mix(in, 16 * i, 32 * i) + mix(in, n - 16 * (i + 1), 32 * i + 16);
            }
            return avalanche(sum);
        }
        for (int i = 0; i < 8; i++) {
            sum += mix(in, 16 * i, 16 * i);
        }
        sum = avalanche(sum) + mix(in, n - 16, 119);
        for (int i = 8; i < n / 16; i++) {
            sum += mix(in, 16 * i, 16 * (i - 8) + 3);
        }
        return avalanche(sum);
    }

    /** Hashes more than 240 bytes, and merges the accumulators into {@code sum} with the secret at {@code key}. */
    private static long hashLong(byte[] in, int key, long sum) {
        long[] lanes = {PRIME32_C, PRIME_A, PRIME_B, PRIME_C, PRIME_D, PRIME32_B, PRIME_E, PRIME32_A};
        for (int stripe = 0; stripe < (in.length - 1) / 64; stripe++) {
            accumulate(lanes, in, 64 * stripe, 8 * (stripe % 16));
            for (int i = 0; i < 8 && stripe % 16 == 15; i++) {
                lanes[i] = (lanes[i] ^ lanes[i] >>> 47 ^ secret(128 + 8 * i)) * PRIME32_A;
            }
        }
        accumulate(lanes, in, in.length - 64, 121);
        for (int i = 0; i < 8; i += 2) {
            sum += fold(lanes[i] ^ secret(key + 8 * i), lanes[i + 1] ^ secret(key + 8 * i + 8));
        }
        return avalanche(sum);
    }

    private static void accumulate(long[] lanes, byte[] in, int at, int key) {
        for (int i = 0; i < 8; i++) {
            long word = u64(in, at + 8 * i);
            long keyed = word ^ secret(key + 8 * i);
            lanes[i ^ 1] += word;
            lanes[i] += (keyed & LOW) * (keyed >>> 32);
        }
    }

    private static void round(long[] halves, byte[] in, int a, int b, int key) {
        halves[0] = (halves[0] + mix(in, a, key)) ^ (u64(in, b) + u64(in, b + 8));
        halves[1] = (halves[1] + mix(in, b, key + 16)) ^ (u64(in, a) + u64(in, a + 8));
    }

    private static long mix(byte[] in, int at, int key) {
        return fold(u64(in, at) ^ secret(key), u64(in, at + 8) ^ secret(key + 8));
    }

    private static long fold(long a, long b) {
        return multiplyHigh(a, b) ^ a * b;
    }

    /** The upper half of the unsigned product. */
    private static long multiplyHigh(long a, long b) {
        return Math.multiplyHigh(a, b) + (a >> 63 & b) + (b >> 63 & a);
    }

    private static long avalanche(long x) {
        long mixed = (x ^ x >>> 37) * 0x165667919E3779F9L;
        return mixed ^ mixed >>> 32;
    }

    private static long secret(int at) {
        return u64(SECRET, at);
    }

    private static long u64(byte[] in, int at) {
        return Decoder.number(in, at, 8);
    }
}
