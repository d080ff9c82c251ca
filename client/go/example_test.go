package rondo_test

import (
	"context"
	"errors"
	"fmt"
	"log"
	"os"
	"slices"
	"strings"
	"time"

	rondo "rondo.example/rondo.git/client/go"
)

var ctx = context.Background()

func connect() *rondo.Client {
	client, err := rondo.Connect(ctx, strings.Split(os.Getenv("RONDO_ADDR"), ","))
	if err != nil {
		log.Fatal(err)
	}
	return client
}

func ExampleKeyspace_Put() {
	client := connect()
	defer client.Close()

	sessions := client.Keyspace("default", rondo.Timeout(30*time.Second))
	_, err := sessions.Put(ctx, "session:1", []byte("ada"), rondo.TTL(time.Hour), rondo.W(rondo.All))
	switch {
	case errors.Is(err, rondo.ErrOutcomeUnknown):
		fmt.Println("perhaps stored")
	case err != nil:
		fmt.Println("not stored")
	default:
		fmt.Println("stored")
	}
	// Output: stored
}

func ExampleKeyspace_Update() {
	client := connect()
	defer client.Close()

	carts := client.Keyspace("carts", rondo.Timeout(30*time.Second))
	cart, err := carts.Update(ctx, "cart:1", func(siblings [][]byte) ([]byte, error) {
		items := []string{"pears", "apples"}
		for _, sibling := range siblings {
			items = append(items, strings.Fields(string(sibling))...)
		}
		slices.Sort(items)
		return []byte(strings.Join(slices.Compact(items), " ")), nil
	})
	fmt.Println(string(cart), err)
	// Output: apples pears <nil>
}

func ExampleKeyspace_Lock() {
	client := connect()
	defer client.Close()

	lock, err := client.Keyspace("registers").Lock(ctx, "invoices", time.Minute)
	if err != nil {
		log.Fatal(err)
	}
	// Do the work under lock.Context(), and pass lock.Fence() to the protected resource.
	fmt.Println(lock.Held(), lock.Release(ctx), lock.Held())
	// Output: true <nil> false
}

func ExampleKeyspace_Watch() {
	client := connect()
	defer client.Close()

	for state, err := range client.Keyspace("registers").Watch(ctx, []string{"leader"}) {
		if rondo.IsRetryable(err) {
			continue // changes are delayed, and none is lost
		} else if err != nil {
			log.Fatal(err)
		}
		fmt.Println(state.Key, state.Found())
		break
	}
	// Output: leader false
}
