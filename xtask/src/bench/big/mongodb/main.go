// The program of `cargo xtask bench --only big --rows mongodb`. mod.rs describes input and output.
package main

import (
	"bufio"
	"bytes"
	"context"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"log"
	"math/rand"
	"os"
	"sort"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"
)

const (
	valueBytes = 1024
	batchKeys  = 256
	batchers   = 2
	// callTimeout is the default of rondo's clients.
	callTimeout  = 5 * time.Second
	batchTimeout = time.Minute
)

// A store returns nil for an absent key.
type store interface {
	get(ctx context.Context, key string) ([]byte, error)
	put(ctx context.Context, key string, value []byte) error
	getAll(ctx context.Context, keys []string) ([][]byte, error)
	insertAll(ctx context.Context, keys []string, values [][]byte) error
}

// history tells which values a key may have.
type history struct {
	acknowledged atomic.Uint32
	// isOpen is true during a put, and for good after one has failed, because that may still take effect. No other put
	// begins meanwhile.
	isOpen atomic.Bool
}

type bench struct {
	store store
	keys  []history
}

func main() {
	count, err := strconv.Atoi(os.Args[2])
	check(err)
	b, commands := bench{keys: make([]history, count)}, map[string]func() any{}
	if os.Args[1] == "mongodb" {
		set := initiate(os.Args[3:])
		b.store, commands["bytes"], commands["primary"] = set, set.bytes, set.primary
	} else {
		b.store = connect(os.Args[3:])
	}
	commands["load"], commands["verify"] = b.load, b.verify
	for lines, out := bufio.NewScanner(os.Stdin), json.NewEncoder(os.Stdout); lines.Scan(); {
		command := commands[lines.Text()]
		if strings.HasPrefix(lines.Text(), "mix") {
			var rate, seconds int
			_, err := fmt.Sscanf(lines.Text(), "mix %d %d", &rate, &seconds)
			check(err)
			command = func() any { return b.mix(rate, seconds) }
		}
		check(out.Encode(command()))
	}
}

func keyOf(number int) string { return fmt.Sprintf("key-%012d", number) }

// valueOf returns the value that a key has after that many puts. It does not compress.
func valueOf(number int, puts uint32) []byte {
	value, state := make([]byte, valueBytes), uint64(number)<<32|uint64(puts)
	for at := 0; at < valueBytes; at += 8 {
		state = state*6364136223846793005 + 1442695040888963407
		binary.LittleEndian.PutUint64(value[at:], state^state>>29)
	}
	binary.LittleEndian.PutUint32(value, puts)
	return value
}

// putsOf returns the number of puts after which a key has this value, and false if it never has it.
func putsOf(number int, value []byte) (uint32, bool) {
	if len(value) != valueBytes {
		return 0, false
	}
	puts := binary.LittleEndian.Uint32(value)
	return puts, bytes.Equal(value, valueOf(number, puts))
}

// inBatches calls work for all keys, with the number of the first one of each batch.
func (b *bench) inBatches(work func(ctx context.Context, first int, keys []string) error) {
	var next atomic.Int64
	var wg sync.WaitGroup
	for i := 0; i < batchers; i++ {
		wg.Add(1)
		go func() {
			defer wg.Done()
			for {
				first, keys := int(next.Add(batchKeys))-batchKeys, []string(nil)
				for number := first; number < first+batchKeys && number < len(b.keys); number++ {
					keys = append(keys, keyOf(number))
				}
				if keys == nil {
					return
				}
				ctx, cancel := context.WithTimeout(context.Background(), batchTimeout)
				check(work(ctx, first, keys))
				cancel()
			}
		}()
	}
	wg.Wait()
}

func (b *bench) load() any {
	b.inBatches(func(ctx context.Context, first int, keys []string) error {
		values := make([][]byte, len(keys))
		for i := range keys {
			values[i] = valueOf(first+i, 0)
		}
		return b.store.insertAll(ctx, keys, values)
	})
	return len(b.keys)
}

func (b *bench) verify() any {
	var wrong atomic.Int64
	b.inBatches(func(ctx context.Context, first int, keys []string) error {
		values, err := b.store.getAll(ctx, keys)
		for i, value := range values {
			key := &b.keys[first+i]
			puts, isIntact := putsOf(first+i, value)
			if last := key.acknowledged.Load(); !isIntact || puts != last && !(key.isOpen.Load() && puts == last+1) {
				wrong.Add(1)
			}
		}
		return err
	})
	return wrong.Load()
}

// mix sends requests at random times, whether earlier ones have been answered or not.
func (b *bench) mix(rate, seconds int) any {
	var mutex sync.Mutex
	var wg sync.WaitGroup
	latencies, failed := map[bool][]time.Duration{}, 0
	due := time.Now()
	lastPut, putGap := due, time.Duration(0)
	for i := 0; i < rate*seconds; i++ {
		due = due.Add(time.Duration(rand.ExpFloat64() * float64(time.Second) / float64(rate)))
		time.Sleep(time.Until(due))
		wg.Add(1)
		go func(due time.Time) {
			defer wg.Done()
			isPut, err := b.request(due.Add(callTimeout))
			mutex.Lock()
			defer mutex.Unlock()
			if err != nil {
				failed++
				return
			}
			latencies[isPut] = append(latencies[isPut], time.Since(due))
			if isPut {
				putGap, lastPut = max(putGap, time.Since(lastPut)), time.Now()
			}
		}(due)
	}
	wg.Wait()
	return map[string]any{
		"done":           rate*seconds - failed,
		"failed":         failed,
		"get_p99_millis": p99Millis(latencies[false]),
		"put_p99_millis": p99Millis(latencies[true]),
		"put_gap_millis": max(putGap, time.Since(lastPut)).Seconds() * 1e3,
	}
}

// request makes a get, or one time in ten a put. A damaged value ends the program.
func (b *bench) request(deadline time.Time) (isPut bool, err error) {
	ctx, cancel := context.WithDeadline(context.Background(), deadline)
	defer cancel()
	number := rand.Intn(len(b.keys))
	if key := &b.keys[number]; rand.Intn(10) == 0 && key.isOpen.CompareAndSwap(false, true) {
		if err = b.store.put(ctx, keyOf(number), valueOf(number, key.acknowledged.Load()+1)); err == nil {
			key.acknowledged.Add(1)
			key.isOpen.Store(false)
		}
		return true, err
	}
	value, err := b.store.get(ctx, keyOf(number))
	if _, isIntact := putsOf(number, value); err == nil && !isIntact {
		log.Fatalf("%s is missing or damaged", keyOf(number))
	}
	return false, err
}

func p99Millis(latencies []time.Duration) float64 {
	if len(latencies) == 0 {
		log.Fatal("no request of a kind has succeeded")
	}
	sort.Slice(latencies, func(i, j int) bool { return latencies[i] < latencies[j] })
	return latencies[len(latencies)*99/100].Seconds() * 1e3
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
