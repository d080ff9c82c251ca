package main

import (
	"context"
	"errors"
	"slices"

	"go.mongodb.org/mongo-driver/bson"
	"go.mongodb.org/mongo-driver/mongo"
	"go.mongodb.org/mongo-driver/mongo/options"
	"go.mongodb.org/mongo-driver/mongo/readconcern"
	"go.mongodb.org/mongo-driver/mongo/writeconcern"
)

const (
	setName        = "bench"
	collectionName = "values"
)

// replicaSet reads from the primary at majority level, and waits until a majority has journalled a write. The driver
// repeats a read or write once after an election, as by default.
type replicaSet struct {
	addresses  []string
	collection *mongo.Collection
}

type document struct {
	Key   string `bson:"_id"`
	Value []byte `bson:"v"`
}

// initiate makes a replica set of running servers. Its collection is clustered, so that a get needs no separate index.
func initiate(addresses []string) replicaSet {
	ctx, members := context.Background(), bson.A{}
	for id, address := range addresses {
		members = append(members, bson.M{"_id": id, "host": address})
	}
	first, err := mongo.Connect(ctx, options.Client().SetHosts(addresses[:1]).SetDirect(true))
	check(err)
	configuration := bson.M{"_id": setName, "members": members}
	check(first.Database("admin").RunCommand(ctx, bson.M{"replSetInitiate": configuration}).Err())
	check(first.Disconnect(ctx))

	settings := options.Client().SetHosts(addresses).SetReplicaSet(setName).SetReadConcern(readconcern.Majority())
	settings.SetWriteConcern(writeconcern.New(writeconcern.WMajority(), writeconcern.J(true)))
	client, err := mongo.Connect(ctx, settings)
	check(err)
	database, index := client.Database(setName), bson.M{"key": bson.M{"_id": 1}, "unique": true}
	create := bson.D{{Key: "create", Value: collectionName}, {Key: "clusteredIndex", Value: index}}
	check(database.RunCommand(ctx, create).Err())
	return replicaSet{addresses, database.Collection(collectionName)}
}

func (s replicaSet) get(ctx context.Context, key string) ([]byte, error) {
	var found document
	err := s.collection.FindOne(ctx, bson.M{"_id": key}).Decode(&found)
	if errors.Is(err, mongo.ErrNoDocuments) {
		return nil, nil
	}
	return found.Value, err
}

func (s replicaSet) put(ctx context.Context, key string, value []byte) error {
	_, err := s.collection.ReplaceOne(ctx, bson.M{"_id": key}, document{key, value}, options.Replace().SetUpsert(true))
	return err
}

// getAll reads a range, because the keys of a batch are consecutive.
func (s replicaSet) getAll(ctx context.Context, keys []string) ([][]byte, error) {
	cursor, err := s.collection.Find(ctx, bson.M{"_id": bson.M{"$gte": keys[0], "$lte": keys[len(keys)-1]}})
	if err != nil {
		return nil, err
	}
	var found []document
	err, values := cursor.All(ctx, &found), make([][]byte, len(keys))
	for _, one := range found {
		if index, isThere := slices.BinarySearch(keys, one.Key); isThere {
			values[index] = one.Value
		}
	}
	return values, err
}

func (s replicaSet) insertAll(ctx context.Context, keys []string, values [][]byte) error {
	documents := make([]any, len(keys))
	for i, key := range keys {
		documents[i] = document{key, values[i]}
	}
	_, err := s.collection.InsertMany(ctx, documents)
	return err
}

// bytes returns the size of the collection's file, after a checkpoint.
func (s replicaSet) bytes() any {
	var stats struct {
		TotalSize float64 `bson:"totalSize"`
	}
	ctx, database := context.Background(), s.collection.Database()
	check(database.Client().Database("admin").RunCommand(ctx, bson.M{"fsync": 1}).Err())
	check(database.RunCommand(ctx, bson.M{"collStats": collectionName}).Decode(&stats))
	return stats.TotalSize
}

func (s replicaSet) primary() any {
	var hello struct{ Primary string }
	check(s.collection.Database().RunCommand(context.Background(), bson.M{"hello": 1}).Decode(&hello))
	return slices.Index(s.addresses, hello.Primary)
}
