// The gets of the Go clients for `cargo xtask bench --only clients`. mod.rs describes input and output.
package main

import (
	"context"
	"fmt"
	"log"
	"os"
	"sync"
	"sync/atomic"
	"time"

	redigo "github.com/gomodule/redigo/redis"
	goredis "gopkg.in/redis.v5"
	rondo "rondo.example/rondo.git/client/go"
)

const (
	keyCount   = 100
	valueBytes = 1024
	poolSize   = 64
)

type getter func(key string) ([]byte, error)

func main() {
	ctx := context.Background()
	pool := &redigo.Pool{MaxIdle: poolSize, Dial: func() (redigo.Conn, error) { return redigo.Dial("tcp", os.Args[2]) }}
	other := goredis.NewClient(&goredis.Options{Addr: os.Args[2], PoolSize: poolSize})
	var keys []string
	for i := 0; i < keyCount; i++ {
		keys = append(keys, fmt.Sprint("key-", i))
		check(other.Set(keys[i], make([]byte, valueBytes), 0).Err())
	}
	client, err := rondo.Connect(ctx, os.Args[1:2])
	check(err)
	database := client.Keyspace("db0")
	clients := map[string]getter{
		"rondo": func(key string) ([]byte, error) {
			entry, err := database.Get(ctx, key)
			return entry.Value(), err
		},
		"redigo": func(key string) ([]byte, error) {
			conn := pool.Get()
			defer conn.Close()
			return redigo.Bytes(conn.Do("GET", key))
		},
		"go-redis": func(key string) ([]byte, error) { return other.Get(key).Bytes() },
	}
	for {
		var name string
		var callers, millis int
		if _, err := fmt.Scanln(&name, &callers, &millis); err != nil {
			return
		}
		fmt.Println(repeat(clients[name], keys, callers, time.Duration(millis)*time.Millisecond))
	}
}

// repeat returns the number of gets that the callers complete in the given time.
func repeat(get getter, keys []string, callers int, duration time.Duration) int64 {
	var total atomic.Int64
	var isOver atomic.Bool
	var wg sync.WaitGroup
	time.AfterFunc(duration, func() { isOver.Store(true) })
	for caller := 0; caller < callers; caller++ {
		wg.Add(1)
		go func(first int) {
			defer wg.Done()
			count := 0
			for ; !isOver.Load(); count++ {
				value, err := get(keys[(first+count)%len(keys)])
				if check(err); len(value) != valueBytes {
					log.Fatalf("a value has %d bytes", len(value))
				}
			}
			total.Add(int64(count))
		}(caller)
	}
	wg.Wait()
	return total.Load()
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
