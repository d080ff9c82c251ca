package rondo

import (
	"context"
	"encoding/hex"
	"errors"
	"net"
	"os"
	"reflect"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
)

const golden = "../../protocol/tests/golden/"

func goldenBody(name string) []byte {
	text := regexp.MustCompile(`#.*|\s`).ReplaceAll(must(os.ReadFile(golden+"wire/"+name+".hex")), nil)
	return must(hex.DecodeString(string(text)))[headerBytes:]
}

func TestTokensAreThoseOfTheNodes(t *testing.T) {
	text := string(must(os.ReadFile(golden + "token.txt")))
	vectors := regexp.MustCompile(`(?m)^(\S+), (\w+)\*?(\d*): (\w{16})`).FindAllStringSubmatch(text, -1)
	if len(vectors) < 17 {
		t.Fatalf("only %d vectors", len(vectors))
	}
	// The vector of the wire page covers 65 to 96 bytes.
	digits := hex.EncodeToString([]byte("0123456789abcdef"))
	vectors = append(vectors, []string{"", "default", digits, "4", "6d6a81fa046e6cf0"})
	for _, vector := range vectors {
		times, _ := strconv.Atoi(vector[3])
		key := strings.Repeat(string(must(hex.DecodeString(vector[2]))), max(times, 1))
		if token := tokenOf(vector[1], key); token != must(strconv.ParseUint(vector[4], 16, 64)) {
			t.Errorf("%v: got %016x", vector[1:], token)
		}
	}
}

func TestCutOrChangedRepliesNeverPanic(t *testing.T) {
	for name, decode := range map[string]func(*decoder){
		"found_siblings": func(d *decoder) { d.answer(opGet, "") },
		"refused":        func(d *decoder) { d.answer(opPut, "") },
		"changed":        func(d *decoder) { d.answer(opChange, "") },
		"error":          func(d *decoder) { d.errorReply() },
		"topology_reply": func(d *decoder) {
			if t := d.topology(); !d.invalid {
				t.preferenceList(t.vnode(1 << 63))
			}
		},
	} {
		body := goldenBody(name)
		for length := range len(body) + 1 {
			d := decoder{rest: body[:length]}
			if decode(&d); d.complete() != (length == len(body)) {
				t.Errorf("%s with %d of %d bytes: complete is %v", name, length, len(body), d.complete())
			}
		}
		for i := range 8 * len(body) {
			changed := slices.Clone(body)
			changed[i/8] ^= 1 << (i % 8)
			decode(&decoder{rest: changed})
		}
	}
}

func TestADamagedCursorIsRefused(t *testing.T) {
	cursor := feedCursor{clusterID: 7, floor: watermark{3, 1}, latest: 8, listed: 9, isListing: true}
	cursor.setTimes([]memberTime{{1, 9 * cursorLag}, {2, 5}, {3, 9*cursorLag + 1}})
	text := cursor.String()
	parsed, err := parseCursor(text + "\r\n")
	if err != nil || parsed.watermarkOf(2) != (watermark{3, 5}) ||
		parsed.watermarkOf(3) != (watermark{3, 9 * cursorLag}) {
		t.Fatal(parsed, err)
	}
	if !reflect.DeepEqual(*parsed, cursor) {
		t.Fatal(parsed)
	}
	for i := range text {
		for _, wrong := range []string{text[:i], text[:i] + string("01"[^text[i]&1]) + text[i+1:]} {
			if _, err := parseCursor(wrong); err == nil {
				t.Errorf("%s was accepted", wrong)
			}
		}
	}
}

func TestInvalidSettingsAreRefused(t *testing.T) {
	for address, expected := range map[string]string{
		"n1": "n1:7600", " n1:1 ": "n1:1", "::1": "[::1]:7600", "[::1]": "[::1]:7600",
		"": "", "http://n1:7600": "", "n1:1,n2:2": "", "n1:http": "", "n1:70000": "",
	} {
		if got, _ := withPort(address); got != expected {
			t.Errorf("%q became %q", address, got)
		}
	}
	for _, option := range []ClientOption{WithLogin("a:b", ""), WithCAFile("go.mod"), WithTLS(nil), WithAttempts(0)} {
		if err := option(&settings{}); err == nil || err.Kind != ErrBadInput {
			t.Error(err)
		}
	}
	if _, err := Connect(context.Background(), nil); !errors.Is(err, ErrBadInput) {
		t.Error(err)
	}
}

func TestOnlyThisMachineGetsAPlainPassword(t *testing.T) {
	at := func(ip string) net.Addr { return &net.TCPAddr{IP: net.ParseIP(ip)} }
	own := at("192.0.2.1")
	if !isSameMachine(own, at("127.0.0.2")) || !isSameMachine(own, own) || isSameMachine(own, at("192.0.2.2")) {
		t.Fail()
	}
}
