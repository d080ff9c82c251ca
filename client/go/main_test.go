package rondo

import (
	"context"
	"flag"
	"fmt"
	"os"
	"testing"
	"time"
)

// TestMain skips the examples unless RONDO_ADDR names a cluster with the keyspaces of `rondo dev`.
func TestMain(m *testing.M) {
	flag.Parse()
	if os.Getenv("RONDO_ADDR") == "" {
		fmt.Println("RONDO_ADDR is not set: examples and tests that need a node are skipped")
		if err := flag.Set("test.skip", "^Example|^TestNode"); err != nil {
			panic(err)
		}
	}
	os.Exit(m.Run())
}

func connect(t *testing.T, options ...ClientOption) *Client {
	t.Helper()
	var client *Client
	eventually(t, "connected", func() bool {
		client, _ = Connect(context.Background(), []string{os.Getenv("RONDO_ADDR")}, options...)
		return client != nil
	})
	t.Cleanup(func() { client.Close() })
	return client
}

func eventually(t *testing.T, what string, holds func() bool) {
	t.Helper()
	for deadline := time.Now().Add(time.Minute); !holds(); time.Sleep(5 * time.Millisecond) {
		if time.Now().After(deadline) {
			t.Fatalf("not %s within a minute", what)
		}
	}
}

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}
