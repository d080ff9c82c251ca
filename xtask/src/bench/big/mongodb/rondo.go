package main

import (
	"context"

	rondo "rondo.example/rondo.git/client/go"
)

// cluster is rondo's default keyspace, with strict quorums: a majority of a key's own replicas answers each request.
type cluster struct{ keyspace *rondo.Keyspace }

func connect(addresses []string) cluster {
	client, err := rondo.Connect(context.Background(), addresses)
	check(err)
	return cluster{client.Keyspace("default", rondo.Strict())}
}

func (c cluster) get(ctx context.Context, key string) ([]byte, error) {
	entry, err := c.keyspace.Get(ctx, key)
	return entry.Value(), err
}

func (c cluster) put(ctx context.Context, key string, value []byte) error {
	_, err := c.keyspace.Put(ctx, key, value)
	return err
}

func (c cluster) getAll(ctx context.Context, keys []string) ([][]byte, error) {
	ops, values := make([]rondo.Op, len(keys)), make([][]byte, len(keys))
	for i, key := range keys {
		ops[i] = rondo.GetOp(key)
	}
	results, err := c.keyspace.Batch(ctx, ops)
	for i, result := range results {
		values[i] = result.Entry.Value()
	}
	return values, err
}

func (c cluster) insertAll(ctx context.Context, keys []string, values [][]byte) error {
	ops := make([]rondo.Op, len(keys))
	for i, key := range keys {
		ops[i] = rondo.PutOp(key, values[i], nil)
	}
	_, err := c.keyspace.Batch(ctx, ops, rondo.W(rondo.All))
	return err
}
