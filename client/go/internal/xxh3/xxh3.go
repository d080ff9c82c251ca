// Package xxh3 implements the parts of XXH3 that routing and feed cursors need: seed 0, the default secret, and no
// very short inputs.
package xxh3

import (
	"encoding/binary"
	"math/bits"
)

const (
	prime32a = 0x9E3779B1
	prime32b = 0x85EBCA77
	prime32c = 0xC2B2AE3D
	prime64a = 0x9E3779B185EBCA87
	prime64b = 0xC2B2AE3D27D4EB4F
	prime64c = 0x165667B19E3779F9
	prime64d = 0x85EBCA77C2B2AE63
	prime64e = 0x27D4EB2F165667C5
)

var secret = []byte("" +
	"\xb8\xfe\x6c\x39\x23\xa4\x4b\xbe\x7c\x01\x81\x2c\xf7\x21\xad\x1c\xde\xd4\x6d\xe9\x83\x90\x97\xdb" +
	"\x72\x40\xa4\xa4\xb7\xb3\x67\x1f\xcb\x79\xe6\x4e\xcc\xc0\xe5\x78\x82\x5a\xd0\x7d\xcc\xff\x72\x21" +
	"\xb8\x08\x46\x74\xf7\x43\x24\x8e\xe0\x35\x90\xe6\x81\x3a\x26\x4c\x3c\x28\x52\xbb\x91\xc3\x00\xcb" +
	"\x88\xd0\x65\x8b\x1b\x53\x2e\xa3\x71\x64\x48\x97\xa2\x0d\xf9\x4e\x38\x19\xef\x46\xa9\xde\xac\xd8" +
	"\xa8\xfa\x76\x3f\xe3\x9c\x34\x3f\xf9\xdc\xbb\xc7\xc7\x0b\x4f\x1d\x8a\x51\xe0\x4b\xcd\xb4\x59\x31" +
	"\xc8\x9f\x7e\xc9\xd9\x78\x73\x64\xea\xc5\xac\x83\x34\xd3\xeb\xc3\xc5\x81\xa0\xff\xfa\x13\x63\xeb" +
	"\x17\x0d\xdd\x51\xb7\xf0\xda\x49\xd3\x16\x55\x26\x29\xd4\x68\x9e\x2b\x16\xbe\x58\x7d\x47\xa1\xfc" +
	"\x8f\xf8\xb8\xd1\x7a\xd0\x31\xce\x45\xcb\x3a\x8f\x95\x16\x04\x28\xaf\xd7\xfb\xca\xbb\x4b\x40\x7e")

// High128 returns the upper half of the XXH3-128 of at least 4 bytes.
func High128(in []byte) uint64 {
	n, size := len(in), uint64(len(in))
	switch {
	case n <= 8:
		word := uint64(binary.LittleEndian.Uint32(in)) | uint64(binary.LittleEndian.Uint32(in[n-4:]))<<32
		high, low := bits.Mul64(word^u64(secret, 16)^u64(secret, 24), prime64a+size<<2)
		return avalanche(high + low<<1)
	case n <= 16:
		last := u64(in, n-8)
		high, low := bits.Mul64(u64(in, 0)^last^u64(secret, 32)^u64(secret, 40), prime64a)
		last ^= u64(secret, 48) ^ u64(secret, 56)
		high += last + uint64(uint32(last))*(prime32b-1)
		carry, _ := bits.Mul64((low+(size-1)<<54)^bits.ReverseBytes64(high), prime64b)
		return avalanche(carry + high*prime64b)
	case n > 240:
		return long(in, 117, ^(size * prime64b))
	}
	low, high := size*prime64a, uint64(0)
	round := func(a, b, key int) {
		low = (low + mix(in, a, key)) ^ (u64(in, b) + u64(in, b+8))
		high = (high + mix(in, b, key+16)) ^ (u64(in, a) + u64(in, a+8))
	}
	if n <= 128 {
		for i := (n - 1) / 32; i >= 0; i-- {
			round(16*i, n-16*(i+1), 32*i)
		}
	} else {
		for i := range 4 {
			round(32*i, 32*i+16, 32*i)
		}
		low, high = avalanche(low), avalanche(high)
		for i := 4; i < n/32; i++ {
			round(32*i, 32*i+16, 32*(i-4)+3)
		}
		round(n-16, n-32, 103)
	}
	return -avalanche(low*prime64a + high*prime64d + size*prime64b)
}

// Sum64 returns the XXH3-64 of at least 17 bytes.
func Sum64(in []byte) uint64 {
	n := len(in)
	sum := uint64(n) * prime64a
	switch {
	case n <= 128:
		for i := range (n-1)/32 + 1 {
			sum += mix(in, 16*i, 32*i) + mix(in, n-16*(i+1), 32*i+16)
		}
	case n <= 240:
		for i := range 8 {
			sum += mix(in, 16*i, 16*i)
		}
		sum = avalanche(sum) + mix(in, n-16, 119)
		for i := 8; i < n/16; i++ {
			sum += mix(in, 16*i, 16*(i-8)+3)
		}
	default:
		return long(in, 11, sum)
	}
	return avalanche(sum)
}

// long hashes more than 240 bytes, and merges the accumulators into sum with the secret at offset key.
func long(in []byte, key int, sum uint64) uint64 {
	lanes := [8]uint64{prime32c, prime64a, prime64b, prime64c, prime64d, prime32b, prime64e, prime32a}
	accumulate := func(at, key int) {
		for i := range lanes {
			word := u64(in, at+8*i)
			keyed := word ^ u64(secret, key+8*i)
			lanes[i^1] += word
			lanes[i] += uint64(uint32(keyed)) * (keyed >> 32)
		}
	}
	for stripe := range (len(in) - 1) / 64 {
		accumulate(64*stripe, 8*(stripe%16))
		if stripe%16 == 15 {
			for i, lane := range lanes {
				lanes[i] = (lane ^ lane>>47 ^ u64(secret, 128+8*i)) * prime32a
			}
		}
	}
	accumulate(len(in)-64, 121)
	for i := 0; i < 8; i += 2 {
		sum += fold(lanes[i]^u64(secret, key+8*i), lanes[i+1]^u64(secret, key+8*i+8))
	}
	return avalanche(sum)
}

func mix(in []byte, at, key int) uint64 {
	return fold(u64(in, at)^u64(secret, key), u64(in, at+8)^u64(secret, key+8))
}

func fold(a, b uint64) uint64 {
	high, low := bits.Mul64(a, b)
	return high ^ low
}

func avalanche(x uint64) uint64 {
	x = (x ^ x>>37) * 0x165667919E3779F9
	return x ^ x>>32
}

func u64(in []byte, at int) uint64 {
	return binary.LittleEndian.Uint64(in[at:])
}
