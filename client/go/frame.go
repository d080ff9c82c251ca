package rondo

import (
	"bufio"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
)

// Frames and their fields, as in sections 2 and 3 of docs/spec/wire.md.

type opcode byte

const (
	opHello    opcode = 0x01
	opPing     opcode = 0x02
	opTopology opcode = 0x03
	opGet      opcode = 0x10
	opPut      opcode = 0x11
	opDelete   opcode = 0x12
	opChange   opcode = 0x13
	opKeys     opcode = 0x14
	opChanges  opcode = 0x15
	opWatchGet opcode = 0x16
	opBatch    opcode = 0x08 // added to the opcode of a single request

	opDataReply     opcode = 0x50
	opKeysReply     opcode = 0x51
	opChangesReply  opcode = 0x52
	opWatchGetReply opcode = 0x53
	opBatchReply    opcode = 0x58
	opError         opcode = 0x7f
)

const (
	headerBytes = 20
	frameStart  = "RD\x01"
)

var (
	le         = binary.LittleEndian
	castagnoli = crc32.MakeTable(crc32.Castagnoli)
	errInvalid = errors.New("invalid reply")
)

// reply returns the opcode of the successful reply to a request.
func (o opcode) reply() opcode {
	switch {
	case o < opGet:
		return o + 0x40
	case o < opKeys:
		return opDataReply
	case o <= opWatchGet:
		return opKeysReply + (o - opKeys)
	}
	return opBatchReply
}

func (o opcode) isWrite() bool { return opPut <= o&^opBatch && o&^opBatch <= opChange }

// hasOptions reports whether the body begins with options, and so has a deadline at offset 4.
func (o opcode) hasOptions() bool { return o >= opGet && o != opChanges }

// appendFrame appends a frame. The deadline is stored only in requests with options.
func appendFrame(out []byte, op opcode, id, deadline uint32, body []byte) []byte {
	start := len(out)
	out = append(append(out, frameStart...), byte(op))
	out = le.AppendUint32(le.AppendUint32(out, uint32(len(body))), id)
	out = append(le.AppendUint64(out, 0), body...)
	frame := out[start:]
	if op.hasOptions() {
		le.PutUint32(frame[headerBytes+4:], deadline)
	}
	le.PutUint32(frame[16:], frameChecksum(frame))
	return out
}

func frameChecksum(frame []byte) uint32 {
	return crc32.Update(crc32.Checksum(frame[:16], castagnoli), castagnoli, frame[headerBytes:])
}

// readFrame returns the next frame, with a body of its own. A violation of the protocol wraps errInvalid.
func readFrame(in *bufio.Reader, bytesMax int) (op opcode, id uint32, body []byte, err error) {
	header, err := in.Peek(headerBytes)
	if err != nil {
		return 0, 0, nil, err
	}
	op, id = opcode(header[3]), le.Uint32(header[8:])
	length, expected, sum := le.Uint32(header[4:]), le.Uint32(header[16:]), crc32.Checksum(header[:16], castagnoli)
	if string(header[:3]) != frameStart || le.Uint32(header[12:]) != 0 {
		return 0, 0, nil, fmt.Errorf("%w: %q is not a frame header; is this rondo's client port?", errInvalid, header)
	}
	if length > uint32(bytesMax) {
		return 0, 0, nil, fmt.Errorf("%w: %d bytes exceed the limit of %d", errInvalid, length, bytesMax)
	}
	_, _ = in.Discard(headerBytes) // cannot fail after Peek
	body = make([]byte, length)
	if _, err := io.ReadFull(in, body); err != nil {
		return 0, 0, nil, err
	}
	if crc32.Update(sum, castagnoli, body) != expected {
		return 0, 0, nil, fmt.Errorf("%w: wrong checksum", errInvalid)
	}
	return op, id, body, nil
}

// appendSized appends a u32 length and the bytes.
func appendSized[T string | []byte](out []byte, field T) []byte {
	return append(le.AppendUint32(out, uint32(len(field))), field...)
}

// decoder reads fields. After the first violation it returns zeros, so callers check only once, at the end.
type decoder struct {
	rest    []byte
	invalid bool
}

func (d *decoder) require(condition bool) {
	if !condition {
		d.rest, d.invalid = nil, true
	}
}

// take returns the next bytes without spare capacity, so that an append cannot overwrite the following field.
func (d *decoder) take(n int) []byte {
	if d.require(0 <= n && n <= len(d.rest)); d.invalid {
		return nil
	}
	field := d.rest[:n:n]
	d.rest = d.rest[n:]
	return field
}

func (d *decoder) number(n int) uint64 {
	var word [8]byte
	copy(word[:], d.take(n))
	return binary.LittleEndian.Uint64(word[:])
}

func (d *decoder) u8() byte      { return byte(d.number(1)) }
func (d *decoder) u16() uint16   { return uint16(d.number(2)) }
func (d *decoder) u32() uint32   { return uint32(d.number(4)) }
func (d *decoder) u64() uint64   { return d.number(8) }
func (d *decoder) sized() []byte { return d.take(int(d.u32())) }
func (d *decoder) text() string  { return string(d.take(int(d.u8()))) }

// count reads the length of a list whose elements have at least elementBytes each.
func (d *decoder) count(elementBytes int) int {
	n := d.u32()
	if d.require(uint64(n) <= uint64(len(d.rest)/elementBytes)); d.invalid {
		return 0
	}
	return int(n)
}

// complete reports whether all fields were valid and nothing follows them.
func (d *decoder) complete() bool { return !d.invalid && len(d.rest) == 0 }
